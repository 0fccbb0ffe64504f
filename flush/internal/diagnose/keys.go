package diagnose

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush/internal/configguard"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// explainNoKeys reports a mapping for which the survey has found no Redis key.
func (d *Diagnosis) explainNoKeys(ctx context.Context, r *route.Route) {
	reader := r.Reader()
	pattern := r.Mapper.Keys
	hasMatched := d.Control.HasAnyMatched(reader.Patterns)

	if similar, found := d.Survey.Similar[reader]; found {
		d.add(r, flushstate.KindNoKeys, flushstate.Finding{
			Code:      flushstate.CodeNoKeys,
			IsWarning: !hasMatched && d.isMeantFor(ctx, reader, similar),
			Problem:   similar.Describe(pattern.Text),
			Remedy:    similar.Remedy(pattern.Text),
		})
		return
	}

	gaveUp := errors.Is(d.Survey.Err, job.ErrGaveUp)
	hasFailed := d.Survey.Err != nil && !gaveUp
	mayHaveMissedKeys := gaveUp && !pattern.IsFixed()
	mayHaveConsumedAll := r.Take && hasMatched
	if mayHaveConsumedAll && mayHaveMissedKeys {
		d.add(r, flushstate.KindIncomplete, flushstate.Finding{Problem: "its data wasn't checked, because the search for its keys gave up"})
	}
	if hasFailed || mayHaveConsumedAll {
		return
	}

	problem := fmt.Sprintf("no key matches %q", pattern.Text)
	if mayHaveMissedKeys {
		problem += fmt.Sprintf(" among those scanned in %s", job.MaxSearch)
	}
	d.add(r, flushstate.KindNoKeys, flushstate.Finding{
		Problem: problem,
		Remedy:  "check the pattern and the database number in the Redis URL, unless the mapping is just idle",
	})
}

// isMeantFor reports whether a similar key is evidently the mapping's. An idle mapping of user:{id} can also have
// unrelated neighbors, such as ratelimit:user:7, another tenant's b:user:7, or a cached page in cache:user:7.
func (d *Diagnosis) isMeantFor(ctx context.Context, reader *route.Route, similar route.SimilarKey) bool {
	if !similar.IsFromFramework() || d.Survey.IsAmbiguous[reader] {
		return false
	}
	keyType := reader.Mapper.KeyType()
	found, err := d.Job.Redis.ReadSize(ctx, keyType, similar.Key)
	return err != nil || found.Type == keyType // an ACL may allow only the keys that match
}

// checkMarks reports the mappings that have Redis keys, but no change detection and no mark from the application.
func (d *Diagnosis) checkMarks(ctx context.Context) error {
	ctx, stop := job.LimitSearch(ctx, job.MaxSearch)
	defer stop()

	unmarked, err := d.Job.UnmarkedRoutes(ctx)
	for _, r := range unmarked {
		if len(d.Survey.Keys[r]) > 0 && d.Job.HasNoPendingMarks(ctx, r) {
			d.add(r, flushstate.KindUnmarked, flushstate.UnmarkedFinding())
		}
	}
	return cmp.Or(context.Cause(ctx), err)
}

// checkOtherPrefixes reports the running jobs under other prefixes that compete for the mappings' Redis keys.
func (d *Diagnosis) checkOtherPrefixes(ctx context.Context) {
	prefixes := d.Survey.Prefixes
	if d.Survey.Err != nil {
		prefixes = append(slices.Clip(prefixes), lockkeeper.DefaultPrefix)
	}

	// The read fails before the first migration, when no other job can be using the database.
	identity, _ := d.Sink.Fence.Current(ctx, flushstate.IdentityResource)
	for _, prefix := range lists.Distinct(prefixes) {
		findings, err := configguard.CompareWithPrefix(ctx, d.Job, identity.Owner, prefix, d.OpenJob)
		d.Findings = append(d.Findings, findings...)
		d.skip(fmt.Sprintf("the check of the jobs under the prefix %q", prefix), err)
	}
}
