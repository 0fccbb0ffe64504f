package diagnose

import (
	"context"
	"fmt"

	"github.com/lockkeeper/lockkeeper/flush/internal/reconcile"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// checkChangedSet reports a changed set that can't be the one in which the application lists its changes.
func (d *Diagnosis) checkChangedSet(ctx context.Context, r *route.Route, plan *reconcile.TablePlan) error {
	if !r.HasChangedSet() || r != r.Reader() {
		return nil
	}
	keyType, page, err := d.Job.PeekChangedSet(ctx, r.ChangedSet)
	if err != nil {
		return err
	}

	hasWorked := d.Control.HasAnyMatched(r.Patterns) && d.History.hasSameChangedSet(r)
	pattern := r.Mapper.Keys.Text
	wasListed := d.Control.WasListed(r.ChangedSet, pattern) || d.Job.Routes.Reads(r, page.Keys)
	listsOthers := d.Control.IsOmitted(r.ChangedSet, pattern) || !hasWorked && len(page.Members) >= manyEntries
	switch {
	case keyType != "" && keyType != rows.Set:
		d.add(r, flushstate.KindUnmarked, flushstate.Finding{
			Code:        flushstate.CodeChangedType,
			IsWarning:   true,
			Problem:     fmt.Sprintf("changed needs a set, but %q is a %s", r.ChangedSet, keyType),
			Consequence: "no changes are flushed",
			Remedy:      flushstate.ChangedTypeRemedy(keyType),
		})
	case d.Job.Routes.MayBeOmitted(r) && listsOthers && !wasListed && len(d.sampleOf(r)) > 0:
		d.reportOmitted(r, plan)
	case hasWorked: // the set is empty now, or holds leftovers
	case keyType == "":
		d.explainMissingSet(ctx, r)
	case len(page.Members) == 0 && len(page.Unknown) >= manyEntries:
		d.add(r, flushstate.KindUnmarked, flushstate.Finding{
			Code:        flushstate.CodeNothingFits,
			IsWarning:   true,
			Problem:     fmt.Sprintf("no examined member of the set %q is an ID or key of this mapping", r.ChangedSet),
			Consequence: "no changes are flushed",
			Remedy: "check the set's name and the key pattern; if the members belong to something else, " +
				adviseIgnoring(flushstate.CodeNothingFits, r, ""),
		})
	}
	return nil
}

// reportOmitted reports a mapping whose shared set lists only the keys of others. That is also true of an idle mapping,
// but its rows match Redis.
func (d *Diagnosis) reportOmitted(r *route.Route, plan *reconcile.TablePlan) {
	finding := flushstate.OmittedFinding(r.ChangedSet)
	if plan.Insert+plan.Update > 0 {
		finding.IsWarning = true
		finding.Consequence = "its changes aren't flushed, and its rows differ from Redis"
		finding.Remedy += "; to write the existing keys, run flush resync"
	}
	d.add(r, flushstate.KindUnmarked, finding)
}

// explainMissingSet reports a changed set that doesn't exist, and has never been seen. Redis has no empty sets, so that
// alone is no evidence of a mistake.
func (d *Diagnosis) explainMissingSet(ctx context.Context, r *route.Route) {
	prefixed := d.findPrefixedSet(ctx, r)
	if prefixed != "" {
		d.add(r, flushstate.KindUnmarked, flushstate.Finding{
			Code:        flushstate.CodeChangedSet,
			IsWarning:   true,
			Problem:     fmt.Sprintf("the set %q doesn't exist, but %q does", r.ChangedSet, prefixed),
			Consequence: "no changes are flushed",
			Remedy:      fmt.Sprintf("if that set is meant, write changed: %q in the mapping", prefixed),
		})
		return
	}
	if len(d.sampleOf(r)) == 0 {
		return // explainNoKeys covers an unused mapping
	}
	d.add(r, flushstate.KindUnmarked, flushstate.Finding{
		Code:    flushstate.CodeChangedSet,
		Problem: fmt.Sprintf("the set %q doesn't exist, and no worker has found a change in it", r.ChangedSet),
		Remedy:  "check its name, including the client's key prefix, unless the mapping is just idle",
	})
}

// findPrefixedSet returns the name under which the changed set exists with a prefix of the mapping's keys, or "".
func (d *Diagnosis) findPrefixedSet(ctx context.Context, r *route.Route) string {
	for _, prefix := range r.ClientPrefixes() {
		name := prefix + r.ChangedSet
		if d.Job.Routes.IsChangedSet(name) {
			continue
		}
		keyType, _, _ := d.Job.PeekChangedSet(ctx, name) // an ACL may allow only the configured name
		if keyType == rows.Set {
			return name
		}
	}
	return ""
}
