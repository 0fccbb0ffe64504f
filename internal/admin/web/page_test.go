package web

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestOwnFailureIsNotElsewhere(t *testing.T) {
	paused, missed := monitor.State{}, monitor.State{Fails: true}
	for name, tt := range map[string]struct {
		states []monitor.State
		want   int
	}{
		"no failure on this page": {states: []monitor.State{paused}, want: 1},
		"failure comes first":     {states: []monitor.State{missed, paused}, want: 0},
		"failure follows a pause": {states: []monitor.State{paused, missed}, want: 0},
	} {
		t.Run(name, func(t *testing.T) {
			p := &page{Urgent: 1, States: tt.states}

			assert.Equal(t, p.Elsewhere(), tt.want)
		})
	}
}
