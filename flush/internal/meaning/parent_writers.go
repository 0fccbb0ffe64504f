package meaning

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
)

// A ParentJob is another job that inserts rows into a table of this job's database.
type ParentJob struct {
	*job.Job
	Mappings  []string      // the names of the mappings that insert the rows
	ScanDelay time.Duration // the longest among those mappings
}

// IsRemoved reports whether the job's status shows that an operator has deleted its state from Redis.
func (ParentJob) IsRemoved(status *ledger.Status) bool { return isJobRemoved(status) }

// RefreshParentJobs makes ParentJobs include the jobs that had started by the given time. The registry may be on a
// primary that the job doesn't otherwise need, so a failure only suspends the refreshes. Reviews still read it.
func (rv *Reviewer) RefreshParentJobs(ctx context.Context, upTo time.Time) {
	const timeout, delayAfterFailure = time.Second, time.Minute
	reg := &rv.registry
	if !upTo.After(reg.refreshAfter) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	began := time.Now()
	texts, err := rv.job.Ledger.ReadRegistry(ctx)
	if err != nil {
		reg.refreshAfter = time.Now().Add(delayAfterFailure)
		return
	}
	reg.latest = texts
	reg.refreshAfter = began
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
