package schedulecmd

import (
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/config"
)

// minPingInterval is the shortest time between runs that stays within the rate limit of healthchecks.io. That is five
// pings a minute, and each run sends two, so a third run within a minute exceeds it.
const minPingInterval = 30 * time.Second

// findPingFlood points out a job that can exceed that limit, or returns nil. Self-hosted and compatible services may
// have none.
func findPingFlood(j *config.Command, now time.Time) *Finding {
	if j.Ping == nil {
		return nil
	}

	first := j.When.Next(now) // only an interval can be this short, so any two ticks will do
	second := j.When.Next(first)
	if first.IsZero() || second.IsZero() || max(second.Sub(first), j.MinHold) >= minPingInterval {
		return nil
	}

	return &Finding{
		Problem:     "the job can send more than 5 pings a minute (2 per run)",
		Consequence: "healthchecks.io may ignore some or block this host",
		Remedy:      "if your service has that limit, leave at least " + minPingInterval.String() + " between runs",
	}
}
