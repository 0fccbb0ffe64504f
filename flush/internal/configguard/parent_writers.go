package configguard

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// A ParentJob is another job that inserts rows into a table of this job's database.
type ParentJob struct {
	*job.Job
	Mappings  []string      // the names of the mappings that insert the rows
	ScanDelay time.Duration // the longest among those mappings

	patterns []*rows.Pattern // of their Redis keys
}

// HasKey reports whether a Redis key matches one of Mappings.
func (j ParentJob) HasKey(key string) bool {
	return slices.ContainsFunc(j.patterns, func(pattern *rows.Pattern) bool {
		_, matches := pattern.Match(key)
		return matches
	})
}

// MayHaveParentsIn reports whether any of some dirty keys may belong to one of Mappings.
func (j ParentJob) MayHaveParentsIn(old ledger.OldMarks) bool {
	return slices.ContainsFunc(old.Sets, func(set ledger.OldMarksOfSet) bool {
		return set.Unnamed > 0 || slices.ContainsFunc(slices.Collect(maps.Keys(set.Since)), j.HasKey)
	})
}

// IsRemoved reports whether the job's status shows that an operator has deleted its state from Redis.
func (ParentJob) IsRemoved(status *ledger.Status) bool { return isJobRemoved(status) }

// RefreshParentJobs makes ParentJobs include the jobs that had started by the given time, or returns why it can't. The
// registry may be on a primary that the job doesn't otherwise need, so a failure suspends the refreshes for a while.
//
// A Redis user that may not read the registry never sees other jobs. Reviews warn about that, and it isn't an error.
func (rv *Reviewer) RefreshParentJobs(ctx context.Context, upTo time.Time) error {
	const (
		timeout           = time.Second
		delayPerTimeSpent = 30
	)
	reg := &rv.registry
	if !upTo.After(reg.refreshAfter) {
		return reg.refreshErr
	}

	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	began := time.Now()
	texts, err := rv.job.Ledger.ReadRegistry(ctx)
	reg.refreshErr = nil
	switch {
	case err == nil:
		reg.latest = texts
		reg.refreshAfter = began
	case script.Denied(err.Error()):
		reg.refreshAfter = time.Now().Add(time.Minute)
	default:
		reg.refreshErr = fmt.Errorf("can't list the jobs that may insert them: %w", err)
		reg.refreshAfter = time.Now().Add(min(time.Second+delayPerTimeSpent*time.Since(began), time.Minute))
	}
	return reg.refreshErr
}

// ParentJobs returns the other jobs with a mapping for which suppliesParents is true, as of the last review or refresh.
// Like a refresh, it may run concurrently with HasQuestion, AdmitsKeys and AdmitsTaken, which check entries as they
// are consumed.
func (rv *Reviewer) ParentJobs(c ledger.Control, suppliesParents func(Meaning) bool) (jobs []ParentJob) {
	for name, text := range rv.registry.latest {
		if name == rv.job.Name {
			continue
		}
		other, ok := decodeRegistration(text)
		if !ok || other.Database != c.Database() {
			continue
		}
		var parent ParentJob
		for _, m := range other.Meanings {
			if suppliesParents(m) {
				parent.Mappings = append(parent.Mappings, m.Mapping)
				parent.patterns = append(parent.patterns, m.parseKeys())
				parent.ScanDelay = max(parent.ScanDelay, m.ScanDelay)
			}
		}
		if len(parent.Mappings) > 0 {
			parent.Job = rv.registry.open(name)
			jobs = append(jobs, parent)
		}
	}
	return jobs
}
