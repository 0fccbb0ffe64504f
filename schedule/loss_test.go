package schedule

import (
	"context"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestLostRunAlertsIfRefreshOvertakesTheReply(t *testing.T) {
	withFakeClock(t, func(t *testing.T, server *fakeServer, _ *runLog) {
		s := newScenario(t, server, Job{})
		defer s.close()
		s.start()
		s.play(steps{65: killAll})

		survivor := newProcess(t, server, "survivor", noSkew)
		s.reload(survivor)
		survivor.conn.after = func(_ context.Context, script string) error {
			if script == "reportloss" {
				nudge(survivor.scheduler.heartbeatNow)
				time.Sleep(time.Second)
			}
			return nil
		}
		defer survivor.start().stop()
		sleepUntil(110 * time.Second)

		assert.Equal(t, s.String(), "run ALERT")
	})
}
