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
		want   Age
	}{
		{name: "since the first overview", states: []string{StateOK, StateOK}, want: Age{time.Minute, true}},
		{name: "since a change", states: []string{StateOK, StateDatabase, StateDatabase}, want: Age{time.Minute, false}},
		{name: "a routine delay is no change", states: []string{StateOK, StateScanning, StateOK}, want: Age{2 * time.Minute, true}},
		{name: "an outage hides changes", states: []string{StateOK, outage, StateOK, StateOK}, want: Age{time.Minute, true}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			c := &Collector{record: record{tracks: make(map[string][]Sample)}}
			var f *Flush
			for minute, state := range tt.states {
				f = &Flush{Job: "players", States: []State{{Name: state}}}
				at := time.Unix(int64(60*minute), 0)
				c.record.update(&Overview{At: at, Redis: Redis{Answers: state != outage}, Flushes: []*Flush{f}})
			}

			assert.Equal(t, c.FlushCondition(f).Age, tt.want)
		})
	}
}
