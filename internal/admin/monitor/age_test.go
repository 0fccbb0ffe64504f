package monitor

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestObservedAgeOfFlushJob(t *testing.T) {
	const outage = ""
	for _, tt := range []struct {
		name   string
		states []string // one per minute
		want   string
	}{
		{name: "since the first overview", states: []string{StateOK, StateOK}, want: "for 1m+"},
		{name: "since a change", states: []string{StateOK, StateDatabase, StateDatabase}, want: "for 1m"},
		{name: "a routine delay is no change", states: []string{StateOK, StateScanning, StateOK}, want: "for 2m+"},
		{name: "an outage hides changes", states: []string{StateOK, outage, StateOK, StateOK}, want: "for 1m+"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			c := &Collector{record: record{tracks: make(map[string][]Sample)}}
			var f *Flush
			for minute, state := range tt.states {
				f = &Flush{Job: "players", States: []State{{Name: state}}}
				at := time.Unix(int64(60*minute), 0)
				c.record.update(&Overview{At: at, Redis: Redis{Answers: state != outage}, Flushes: []*Flush{f}})
			}

			assert.Equal(t, c.FlushStatus(f).Since, tt.want)
		})
	}
}
