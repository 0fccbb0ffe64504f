package configguard

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A take mapping without "merge: add" replaces a total of 1,000 with a delta of 3. The same config is right for
// absolute values, so only the data can reveal the mistake. The first entries of a column that has never been written
// are therefore compared with their rows before they are consumed.
//
// If the totals would collapse, the record is corrected to say that the Redis keys hold deltas. Every worker then treats
// the mapping as one that has lost its "merge: add", until the column gets a merge rule or an operator resumes it.

// A counterCheck ends at the first of these limits.
const (
	maxCheckedEntries = 100  // for each column
	maxCheckedKeys    = 1000 // because the entries may never have a column's field
	maxFailedReads    = 3    // because the user may not be allowed to read the table
)

const (
	collapseFactor = 10 // a total collapses if it falls to a tenth or less
	minCollapses   = 5  // an absolute value can collapse too, so fewer prove nothing
)

// A counterCheck compares the first entries of a mapping with their rows.
type counterCheck struct {
	columns     []*counterColumn
	keys        int
	failedReads int
}

// A counterColumn collects the evidence about one column.
type counterColumn struct {
	route.PossibleTotal
	source   string // as in Meaning.Replaced
	entries  int
	seenRows map[string]bool // once a row is overwritten, it is no longer evidence

	// These count only the rows whose number is large enough to collapse.
	compared, lowered, collapsed int

	example string
}

// startCounterChecks returns a check for each mapping with counter columns that no worker has written yet.
func (rv *Reviewer) startCounterChecks(c ledger.Control) map[*route.Route]*counterCheck {
	checks := make(map[*route.Route]*counterCheck)
	hasLostData := c.IsHalted() || c.Generation() > 0
	hasRunWithoutRecord := c.Meanings() == "" && (hasLostData || c.Mappings().ConfigHash != "")
	if rv.tables.Samples == nil || hasRunWithoutRecord {
		return checks
	}

	rec := readRecord(c, rv.job.Routes)
	for _, r := range rv.job.Routes {
		current := Of(r)
		var before Meaning
		if theirs, hasMoved := rv.registry.findFormerConsumer(&current); hasMoved {
			before = theirs
		} else if recorded, found := rec.lookup(&current); found {
			before = *recorded
		}
		if before.SQL != "" {
			continue // compareCustomSQL judges this edit
		}

		known := slices.Concat(before.Added, current.Added)
		if rv.hasConsumed(c, rec, r) {
			known = append(known, before.Replaced...)
		}
		if columns := listCounterColumns(r, known); len(columns) > 0 {
			checks[r] = &counterCheck{columns: columns}
		}
	}
	return checks
}

// HasConsumed reports whether a take mapping may have consumed entries before, even under another name or in another job.
func (rv *Reviewer) HasConsumed(ctx context.Context, c ledger.Control, r *route.Route) (bool, error) {
	if !rv.registry.wasRead() {
		if err := rv.registry.read(ctx, c); err != nil {
			return false, err
		}
	}
	if rv.decoded == nil || rv.decodedFrom != c.Meanings() {
		rv.decoded, rv.decodedFrom = readRecord(c, nil), c.Meanings()
	}
	return rv.hasConsumed(c, rv.decoded, r), nil
}

func (rv *Reviewer) hasConsumed(c ledger.Control, rec *indexedRecord, r *route.Route) bool {
	current := Of(r)
	_, hasMoved := rv.registry.findFormerConsumer(&current)
	hasLostData := c.IsHalted() || c.Generation() > 0

	reader := r.Reader()
	hasMatched := c.HasMatched(reader.Name, reader.Patterns) || c.HasMatched(rec.recordedName(reader), reader.Patterns)
	return hasMoved || hasLostData || hasMatched
}

// listCounterColumns returns the columns that a mapping overwrites with what may be consumed counters.
func listCounterColumns(r *route.Route, exceptSources []string) (columns []*counterColumn) {
	origins := r.Mapper.DescribeOrigins()
	for _, total := range r.PossibleTotals() {
		if source := origins[total.Column]; total.ConsumesCounter && !slices.Contains(exceptSources, source) {
			columns = append(columns, &counterColumn{PossibleTotal: total, source: source, seenRows: make(map[string]bool)})
		}
	}
	return columns
}

// admitsCounters reports whether the given Redis keys may be consumed. If not, a review has been requested.
func (rv *Reviewer) admitsCounters(ctx context.Context, r *route.Route, keys []string) bool {
	check := rv.counterChecks[r]
	if check == nil {
		return true
	}

	var err error
	if !check.hasFoundDeltas() {
		err = rv.tables.Samples.EachSampledEntry(ctx, r, keys, func(change *batch.Change, stored []any) {
			for _, column := range check.columns {
				column.compare(change, stored, rv.job.Log)
			}
		})
	}
	if err != nil {
		check.failedReads++
	} else {
		check.keys += len(keys)
	}

	needsRetry := err != nil && !check.isComplete()
	if check.hasFoundDeltas() || needsRetry {
		rv.forgetReviewedState()
		return false
	}
	if check.isComplete() {
		delete(rv.counterChecks, r)
	}
	return true
}

func (check *counterCheck) isComplete() bool {
	needsEntries := slices.ContainsFunc(check.columns, func(c *counterColumn) bool { return c.entries < maxCheckedEntries })
	return !needsEntries || check.keys >= maxCheckedKeys || check.failedReads >= maxFailedReads
}

// hasFoundDeltas reports whether the mapping must be paused. check may be nil.
func (check *counterCheck) hasFoundDeltas() bool {
	return check != nil && slices.ContainsFunc(check.columns, (*counterColumn).holdsDeltas)
}

// compare records how an entry would change its row. stored is nil if there is no row.
func (c *counterColumn) compare(change *batch.Change, stored []any, log *slog.Logger) {
	sentText := value.PlainText(change.Cells[c.CellIndex])
	sent, err := strconv.ParseFloat(sentText, 64)
	if err != nil {
		return // the entry lacks this field
	}
	c.entries++
	wasSeen := c.seenRows[change.Target()]
	c.seenRows[change.Target()] = true
	if wasSeen || stored == nil {
		return
	}
	totalText := value.PlainText(stored[c.CellIndex])
	total, err := strconv.ParseFloat(totalText, 64)
	if err != nil || total < collapseFactor {
		return
	}

	c.compared++
	if sent < total {
		c.lowered++
	}
	isReset := sent == 0 // for example, a product has sold out
	if isReset || math.Abs(sent)*collapseFactor > total {
		return
	}
	c.collapsed++
	c.example = fmt.Sprintf("%s with %s from %s", totalText, sentText, value.Show(change.Mark.Key))
	if c.collapsed < minCollapses { // the row may be overwritten, and the log lets an operator restore it
		log.Warn("a value in Redis is far below the stored one; if it is a delta, set merge: add",
			"key", change.Mark.Key, "row", change.DescribeKey(), "column", c.Column, "stored", totalText, "value", sentText)
	}
}

// holdsDeltas reports whether nine in ten totals would decrease, and most would collapse.
func (c *counterColumn) holdsDeltas() bool {
	return c.collapsed >= minCollapses && 2*c.collapsed > c.compared && 10*c.lowered >= 9*c.compared
}

// describe returns the reason for the pause.
func (check *counterCheck) describe() string {
	var findings []string
	for _, c := range check.columns {
		if c.holdsDeltas() {
			findings = append(findings, fmt.Sprintf(reasonCollapse, c.Column)+c.example)
		}
	}
	return strings.Join(findings, reasonSeparator) + "; set merge: add, or merge: replace if the values are absolute " +
		"(Column.Merge or Column.Overwrite in Go); for running totals, use follow: true or scan instead of take"
}

// recordFoundDeltas updates rec in place with what the checks have found.
func (rv *Reviewer) recordFoundDeltas(rec *indexedRecord) {
	for r, check := range rv.counterChecks {
		if check.hasFoundDeltas() {
			rec.assumeDeltas(r, check)
		}
	}
}

// assumeDeltas corrects the recorded meaning of a mapping whose check has found deltas. Its other new columns become
// unknown again, so that they may get "merge: add" in the same edit.
func (rec *indexedRecord) assumeDeltas(r *route.Route, check *counterCheck) {
	current := Of(r)
	recorded, found := rec.lookup(&current)
	if !found {
		return
	}
	for _, c := range check.columns {
		recorded.Replaced = without(recorded.Replaced, []string{c.source})
		if c.holdsDeltas() && !slices.Contains(recorded.Added, c.source) {
			recorded.Added = append(recorded.Added, c.source)
		}
	}
}

// dropAssumedDeltas undoes assumeDeltas for the columns that have since been given a rule such as "merge: replace".
// Only the pause tells an assumed delta from one that a worker has added to its totals.
func (rec *indexedRecord) dropAssumedDeltas(r *route.Route, pause ledger.Pause) {
	current := Of(r)
	recorded, found := rec.lookup(&current)
	if !found {
		return
	}
	origins := r.Mapper.DescribeOrigins()
	for i, column := range r.Table.Columns {
		if r.HasMergeRule(i) && strings.Contains(pause.Reason, fmt.Sprintf(reasonCollapse, column.Name)) {
			recorded.Added = without(recorded.Added, []string{origins[column.Name]})
		}
	}
}
