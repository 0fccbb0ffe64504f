package diagnose

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// shortOutage is how long a worker may be down without anyone expecting to lose data.
const shortOutage = 10 * time.Minute

// checkExpiry reports what the expiry of the sampled Redis keys would do to their rows.
func (d *Diagnosis) checkExpiry(ctx context.Context, r *route.Route, keys []string) error {
	finding, hasEffect := describeExpiry(r)
	if !hasEffect {
		return nil
	}
	ttls, err := d.Job.Redis.ReadTTLs(ctx, keys)
	if err != nil || len(ttls) == 0 {
		return err
	}

	longest := slices.Max(ttls)
	if r.Take && longest > max(d.Job.Interval, r.ScanDelay())+shortOutage {
		return nil
	}
	finding.Problem = fmt.Sprintf("%d of %d sampled Redis keys expire within %s",
		len(ttls), len(keys), max(time.Second, longest.Round(time.Second)))
	d.add(r, flushstate.KindExpiry, finding)
	return nil
}

// describeExpiry returns the consequence and the remedy for a mapping whose Redis keys expire.
func describeExpiry(r *route.Route) (finding flushstate.Finding, hasEffect bool) {
	switch counters := listCopiedCounters(r); {
	case r.Take:
		finding.Consequence = "whatever isn't flushed by then is lost"
		finding.Remedy = "remove the TTL, or make it longer than the interval plus any outage"
	case r.ZeroesMissing:
		finding.Consequence = "their counts will become 0"
		finding.Remedy = "if the keys are only a cache, set missing: keep"
	case r.DeletesMissing || r.DeletesEntries:
		finding.Consequence = "their rows can be deleted with them"
		finding.Remedy = "if the keys are only a cache, remove missing: delete"
	case len(counters) > 0:
		// Rows that the application owns outlive the keys. Those that the mapping inserts may be as brief as a cart.
		finding.IsWarning = r.Table.Write == dialect.Update
		finding.Consequence = "a counter that then restarts at 1 overwrites the total in " + strings.Join(counters, ", ")
		finding.Remedy = "remove the TTL, or initialize a missing key from its row and set merge: max; " +
			"if the value isn't a counter, set merge: replace"
	default:
		return finding, false
	}
	return finding, true
}

// listCopiedCounters returns the quoted names of the columns without a merge rule that a restarted counter could reach.
func listCopiedCounters(r *route.Route) (names []string) {
	// Nothing increments a daily counter after its day.
	hasRowPerPeriod := slices.ContainsFunc(r.Table.Key, func(c dialect.Column) bool {
		return c.Type.Kind == value.Date || c.Type.Kind == value.Timestamp
	})
	if hasRowPerPeriod || !r.Mapper.HasPlainValues() || r.Mapper.Counted != "" {
		return nil
	}

	for _, total := range r.PossibleTotals() {
		if r.Mapper.IsCounter(total.CellIndex) && !value.IsNamedLikeLatestValue(total.Column) {
			names = append(names, strconv.Quote(total.Column))
		}
	}
	return names
}
