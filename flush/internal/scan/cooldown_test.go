package scan

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestCooldownFollowsTheUsualCostOfAScan(t *testing.T) {
	const interval = 2 * time.Second
	fast := mappingScan{}
	large := mappingScan{result: Result{Took: 20 * time.Second}}
	stalled := mappingScan{result: Result{Took: 10 * time.Minute}}
	failed := mappingScan{err: ErrFailed}
	incomplete := mappingScan{result: large.result, incomplete: true}
	polled := &route.Route{IsPolled: true}
	hourly := &route.Route{Scan: time.Hour}
	for name, tt := range map[string]struct {
		mapping *route.Route
		scans   []mappingScan
		want    time.Duration
	}{
		"a stall": {
			mapping: polled, scans: []mappingScan{fast, stalled}, want: interval,
		},
		"a stall with follow": {
			mapping: &route.Route{Follow: true}, scans: []mappingScan{fast, stalled}, want: interval,
		},
		"a stall in the first scan": {
			mapping: polled, scans: []mappingScan{stalled}, want: 27 * time.Second,
		},
		"a large keyspace": {
			mapping: polled, scans: []mappingScan{fast, large, large}, want: 3 * time.Minute,
		},
		"a large keyspace and a stall": {
			mapping: polled, scans: []mappingScan{large, stalled}, want: 3 * time.Minute,
		},
		"a large keyspace and a failure": {
			mapping: polled, scans: []mappingScan{large, failed, large}, want: 3 * time.Minute,
		},
		"a period": {
			mapping: hourly, scans: []mappingScan{incomplete, large}, want: time.Hour,
		},
		"a period and moving slots": {
			mapping: hourly, scans: []mappingScan{large, incomplete}, want: 3 * time.Minute,
		},
	} {
		t.Run(name, func(t *testing.T) {
			var state cooldown
			for i := range tt.scans {
				state = state.after(&tt.scans[i], time.Time{})
			}

			assert.Equal(t, state.length(tt.mapping, interval, 0), tt.want)
		})
	}
}
