package replication

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// The primary has one announced and one unannounced replica. Each step is one write.
func TestWriteWaitsOnlyForAnUnannouncedReplicaThatHasJustLeft(t *testing.T) {
	type step struct {
		after           time.Duration
		connected       int
		isAnnouncedDown bool
		isViewMissing   bool
		wantWait        bool
	}
	for name, steps := range map[string][]step{
		"both are connected":        {{connected: 2, isViewMissing: true}},
		"the announced one is down": {{connected: 1, isAnnouncedDown: true, isViewMissing: true}},
		"all Sentinels respond":     {{connected: 2}, {connected: 1}},
		"it died earlier":           {{connected: 1}, {connected: 1, isViewMissing: true}},
		"the wait is limited": {
			{connected: 2},
			{connected: 1, isViewMissing: true, wantWait: true},
			{after: maxSilence - time.Second, connected: 1, isViewMissing: true, wantWait: true},
			{after: time.Second, connected: 1, isViewMissing: true},
		},
		"the missing Sentinel denies a failover": {
			{connected: 1, isViewMissing: true, wantWait: true},
			{connected: 1},
			{connected: 1, isViewMissing: true},
		},
		"it returns and leaves again": {
			{connected: 1},
			{connected: 2, isViewMissing: true},
			{connected: 1, isViewMissing: true, wantWait: true},
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var watch departureWatch
				for i, s := range steps {
					time.Sleep(s.after)
					view := View{Primary: Watched{"num-slaves": "2"}, Replicas: []Watched{{"flags": "slave"}}}
					if s.isAnnouncedDown {
						view.Replicas[0]["flags"] = "s_down,slave"
					}
					if s.isViewMissing {
						view.Peers = []Watched{{"flags": "sentinel"}}
					}

					waits := watch.mayBePromoted(Primary{Replicas: make([]Replica, s.connected)}, Views{view})

					assert.Equal(t, waits, s.wantWait, "step", i)
				}
			})
		})
	}
}
