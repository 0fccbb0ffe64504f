package scan

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

func TestCooldownFollowsTheUsualCostOfAScan(t *testing.T) {
	const interval = 2 * time.Second
	fast := tableScan{}
	large := tableScan{result: Result{Took: 20 * time.Second}}
	stalled := tableScan{result: Result{Took: 10 * time.Minute}}
	failed := tableScan{err: ErrFailed}
	incomplete := tableScan{result: large.result, incomplete: true}
	polled := &route.Route{IsPolled: true}
	hourly := &route.Route{Scan: time.Hour}
	for name, c := range map[string]struct {
		mapping *route.Route
		scans   []tableScan
		want    time.Duration
	}{
		"a stall":                        {polled, []tableScan{fast, stalled}, interval},
		"a stall with follow":            {&route.Route{Follow: true}, []tableScan{fast, stalled}, interval},
		"a stall in the first scan":      {polled, []tableScan{stalled}, 27 * time.Second},
		"a large keyspace":               {polled, []tableScan{fast, large, large}, 3 * time.Minute},
		"a large keyspace and a stall":   {polled, []tableScan{large, stalled}, 3 * time.Minute},
		"a large keyspace and a failure": {polled, []tableScan{large, failed, large}, 3 * time.Minute},
		"a period":                       {hourly, []tableScan{incomplete, large}, time.Hour},
		"a period and moving slots":      {hourly, []tableScan{large, incomplete}, 3 * time.Minute},
	} {
		var r cooldown
		for i := range c.scans {
			r = r.after(&c.scans[i], time.Time{})
		}
		if got := r.length(c.mapping, interval, 0); got != c.want {
			t.Errorf("%s: the worker sleeps for %s, want %s", name, got, c.want)
		}
	}
}
