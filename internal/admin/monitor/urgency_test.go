package monitor

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestMainStateOfFlushJob(t *testing.T) {
	parked := State{Name: StateParked, Fails: true}
	behind := State{Name: StateBehind}
	stalled := State{Name: StateBehind, Fails: true}
	halted := State{Name: StateEmptied, Fails: true, IsHalt: true}

	for _, tt := range []struct {
		name   string
		states []State
		want   string
	}{
		{name: "a stall outranks parked keys", states: []State{parked, stalled}, want: StateBehind},
		{name: "a routine delay does not", states: []State{parked, behind}, want: StateParked},
		{name: "a note outranks a routine delay", states: []State{behind, {Name: StateConfig}}, want: StateConfig},
		{name: "a routine delay alone", states: []State{behind}, want: StateOK},
		{name: "Redis outranks a halt", states: []State{{Name: StateNoWrites, Fails: true}, halted}, want: StateNoWrites},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := &Flush{States: tt.states}

			assert.Equal(t, f.mainState().Name, tt.want)
		})
	}
}
