package flush

import (
	"cmp"
	"context"
	"crypto/rand"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush/internal/configguard"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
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

// literalPrefix returns the text that a job's own Redis keys start with, given its Config.Prefix.
func literalPrefix(prefix string) string {
	if prefix == lockkeeper.NoPrefix {
		return ""
	}
	return cmp.Or(prefix, lockkeeper.DefaultPrefix)
}

// newWorkerReviewer returns a reviewer that also keeps the job from consuming the keys of another deployment.
func (e *Engine) newWorkerReviewer() *configguard.Reviewer {
	reviewer := e.newReviewer(e.sink)
	if db := e.sink.tables; db != nil {
		reviewer.RespectOwners(literalPrefix(e.cfg.Prefix), e.jobUnder, db.Tables, db.DB)
	}
	return reviewer
}

// announcePrefix lets the jobs under other prefixes find this one, until ctx is canceled. They always look under the
// default prefix.
func (e *Engine) announcePrefix(ctx context.Context) {
	prefix := literalPrefix(e.cfg.Prefix)
	if prefix == lockkeeper.DefaultPrefix || !slices.ContainsFunc(e.job.Routes, configguard.Consumes) {
		return
	}

	id := rand.Text()
	for ctx.Err() == nil {
		// Any other failure is retried. A Redis user that is confined to its prefix still flushes.
		if err := e.job.Ledger.AnnouncePrefix(ctx, id, prefix); err != nil && script.Denied(err.Error()) {
			return
		}
		_ = sleep(ctx, job.CheckInterval)
	}

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	_ = e.job.Ledger.WithdrawPrefix(ctx, id) // otherwise, the announcement expires
}

// warnOfRivalJobs logs the running jobs under the default prefix that compete for this job's Redis keys, unless one of
// the two is paused for that. It ignores errors, because the Redis user needs no access to another prefix.
func (e *Engine) warnOfRivalJobs(ctx context.Context) {
	if literalPrefix(e.cfg.Prefix) == lockkeeper.DefaultPrefix {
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
	return newJob(e.conn, cfg.withDefaults(), nil, nil)
}
