package schedule

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// checkEviction warns if Redis may evict the jobs' locks. It retries until Redis responds or ctx is canceled.
func (s *Scheduler) checkEviction(ctx context.Context) {
	const firstDelay, maxDelay = time.Second, time.Hour

	for delay := firstDelay; s.warnOfEviction(ctx) != nil; delay = min(2*delay, maxDelay) {
		if sleep(ctx, delay) != nil {
			return
		}
	}
}

func (s *Scheduler) warnOfEviction(ctx context.Context) error {
	samples := 1
	if s.store.BatchingDisabled() { // each primary of a cluster has its own policy
		samples = 16
	}

	jobs := s.jobs()
	for _, job := range jobs[:min(samples, len(jobs))] {
		info, err := s.store.ReadMemoryInfo(ctx, job.Name)
		if err != nil || info == "" {
			return err
		}

		if eviction := flushstate.ParseEviction(info); eviction.MayLoseKeysWithTTL() {
			s.cfg.Logger.Warn(flushstate.EvictionWarning, "schedule", s.cfg.Name, "policy", eviction.Policy)
			break
		}
	}

	return nil
}
