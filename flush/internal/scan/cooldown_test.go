package scan

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/route"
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
	for name, c := range map[string]struct {
		mapping *route.Route
		scans   []mappingScan
		want    time.Duration
	}{
		"a stall":                        {polled, []mappingScan{fast, stalled}, interval},
		"a stall with follow":            {&route.Route{Follow: true}, []mappingScan{fast, stalled}, interval},
		"a stall in the first scan":      {polled, []mappingScan{stalled}, 27 * time.Second},
		"a large keyspace":               {polled, []mappingScan{fast, large, large}, 3 * time.Minute},
		"a large keyspace and a stall":   {polled, []mappingScan{large, stalled}, 3 * time.Minute},
		"a large keyspace and a failure": {polled, []mappingScan{large, failed, large}, 3 * time.Minute},
		"a period":                       {hourly, []mappingScan{incomplete, large}, time.Hour},
		"a period and moving slots":      {hourly, []mappingScan{large, incomplete}, 3 * time.Minute},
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
