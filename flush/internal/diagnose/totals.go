package diagnose

import (
	"context"
	"fmt"
	"strconv"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// checkLowering reports deltas that would overwrite running totals.
func (d *Diagnosis) checkLowering(ctx context.Context, r *route.Route) {
	for _, finding := range d.FindLowering(ctx, r, r.PossibleTotals()) {
		// Once the rows come from this mapping, lower values are just pending decreases, as of a stock level.
		if d.History.HasSameRows(r) {
			finding.IsWarning = false
		}
		d.add(r, flushstate.KindData, finding)
	}
}

// checkAddedTotals reports running totals that "merge: add" would add to their rows. It covers only a mapping that has
// never consumed anything, because a consumed counter restarts at 0, and equals its row only by chance.
func (d *Diagnosis) checkAddedTotals(ctx context.Context, r *route.Route, keys []string) error {
	var columns []*addedColumn
	for i, column := range r.Table.Columns {
		cell := len(r.Table.Key) + i
		if column.Merge == value.Add && r.Mapper.HasPlainValues() && r.Mapper.IsCounter(cell) {
			columns = append(columns, &addedColumn{name: column.Name, cell: cell})
		}
	}
	if len(columns) == 0 {
		return nil
	}
	if hasConsumed, err := d.Reviewer.HasConsumed(ctx, d.Control, r); err != nil || hasConsumed {
		return err
	}

	err := d.EachSampledEntry(ctx, r, keys, func(change *batch.Change, stored []any) {
		for _, column := range columns {
			column.compare(change, stored)
		}
	})
	for _, column := range columns {
		if 2*column.reached <= column.compared {
			continue
		}
		d.add(r, flushstate.KindData, flushstate.Finding{
			Code:      flushstate.CodeRunningTotals,
			Column:    column.name,
			IsWarning: column.isConvincing(),
			Problem: fmt.Sprintf("the values for the column %q look like running totals in %d of %d compared rows (%s)",
				column.name, column.reached, column.compared, column.example),
			Consequence: "adding them would count everything twice",
			Remedy:      adviseCopying(r),
		})
	}
	return err
}

// An addedColumn collects the evidence that the supposed deltas of a column are running totals.
type addedColumn struct {
	name string
	cell int

	// Row counts, with examples of the value in Redis for a row with 1,000.
	compared int // any
	reached  int // 1,000 or 5,000
	near     int // 1,000 or 1,003

	largestNear float64
	example     string
}

// compare records how an entry relates to its row. stored is nil if there is no row.
func (c *addedColumn) compare(change *batch.Change, stored []any) {
	const minTotal = 20 // a delta often reaches a smaller one
	const maxLead = 1.1 // of a total in Redis over its row

	if stored == nil {
		return
	}
	totalText, sentText := value.PlainText(stored[c.cell]), value.PlainText(change.Cells[c.cell])
	total, totalErr := strconv.ParseFloat(totalText, 64)
	sent, sentErr := strconv.ParseFloat(sentText, 64)
	if totalErr != nil || sentErr != nil || total < minTotal {
		return
	}

	c.compared++
	if sent < total {
		return
	}
	c.reached++
	c.example = fmt.Sprintf("%s holds %s, and its row %s", value.Show(change.Route.HideTokens(change.Mark.Key)), sentText, totalText)
	if sent <= total*maxLead {
		c.near++
		c.largestNear = max(c.largestNear, total)
	}
}

// isConvincing reports whether most values are near their rows, and too many or too large for a coincidence.
func (c *addedColumn) isConvincing() bool {
	const manyRows, largeTotal = 5, 100
	return 2*c.near > c.compared && (c.near >= manyRows || c.largestNear >= largeTotal)
}

// adviseCopying says how to turn a mapping that adds deltas into one that copies totals.
func adviseCopying(r *route.Route) string {
	advice := "if they are totals, remove take"
	if r.Mapper.KeepsKeys {
		advice += " and keep_keys"
	}
	if detectsChanges := r.Follow || r.Scan > 0 || r.HasChangedSet() || r.Mapper.Keys.IsFixed(); !detectsChanges {
		advice += ", add follow: true"
	}
	return advice + ", and set merge: max, which discards smaller values (or merge: replace if they can decrease)"
}
