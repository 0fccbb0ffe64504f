package flush

import (
	"cmp"
	"context"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush/internal/configguard"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
)

// warnOfOtherPrefix warns if the job's lock and its state have different prefixes. This isn't an error, because such a
// job still flushes, and changing Config.Prefix would leave its existing state behind.
func (e *Engine) warnOfOtherPrefix(locks *lockkeeper.Client) {
	statePrefix := cmp.Or(e.cfg.Prefix, lockkeeper.DefaultPrefix)
	lockPrefix := cmp.Or(locks.Prefix(), lockkeeper.NoPrefix)
	if statePrefix == lockPrefix {
		return
	}
	e.job.Log.Warn("flush.Config.Prefix differs from the lock client's prefix, so the job's status is wrong under both. "+
		"Changing it does not migrate the job's state, so keep it and pass Run a lock client with the same prefix. "+
		"See docs/reference/library.md#a-flush-with-two-prefixes",
		"flush_prefix", describePrefix(statePrefix), "lock_prefix", describePrefix(lockPrefix))
}

func describePrefix(prefix string) string {
	if prefix == lockkeeper.NoPrefix {
		return "lockkeeper.NoPrefix"
	}
	return prefix
}

// warnOfRivalJobs logs the running jobs under the default prefix that compete for this job's Redis keys. Finding other
// prefixes would take a scan. It ignores errors, because the Redis user needs no access to another prefix.
func (e *Engine) warnOfRivalJobs(ctx context.Context) {
	if cmp.Or(e.cfg.Prefix, lockkeeper.DefaultPrefix) == lockkeeper.DefaultPrefix {
		return
	}
	control, err := e.job.Ledger.ReadControl(ctx)
	if err != nil {
		return
	}

	findings, _ := configguard.CompareWithPrefix(ctx, e.job, control.Database(), lockkeeper.DefaultPrefix, e.jobUnder)
	for _, finding := range findings {
		if finding.IsWarning {
			e.job.WarnOnce(finding.Mapping, finding.String(), "mapping", finding.Mapping)
		}
	}
}

// jobUnder implements configguard.OpenJob.
func (e *Engine) jobUnder(prefix, name string) *job.Job {
	cfg := Config{Job: name, Prefix: cmp.Or(prefix, lockkeeper.NoPrefix), Logger: e.cfg.Logger}
	return newJob(e.conn, cfg.withDefaults(), nil)
}
