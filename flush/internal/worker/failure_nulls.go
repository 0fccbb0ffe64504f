package worker

import (
	"context"
	"regexp"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// After a bad deploy, thousands of entries can lack the value of a NOT NULL column. Isolating each would take three
// transactions, while valid entries wait. Once the database has rejected one, the others in its batch are therefore
// parked untried, unless a trigger or a custom sink could supply their values.

// A rejectedNull is a column in which the database has rejected a NULL.
type rejectedNull struct {
	route     *route.Route
	cell      int         // the column's index in a table row
	isCertain bool        // it rejects every NULL
	facts     retry.Facts // the explanation of the first rejection
}

func (n *rejectedNull) occursIn(change *batch.Change) bool {
	hasNull := func(row []any) bool { return row[n.cell] == nil }
	return change.Route == n.route && slices.ContainsFunc(change.TableRows(), hasNull)
}

// noteRejectedNull records the column that facts blames, if it was NULL in the consumed entry that has failed.
func (f *failure) noteRejectedNull(ctx context.Context, change *batch.Change, facts retry.Facts) {
	r, name := change.Route, facts.Bad.Column
	ignoresExistingRows := r.Table.Write == dialect.Insert && len(r.Table.Key) > 0
	if !change.IsConsumed() || !r.InsertsRows() || ignoresExistingRows || f.writer.sink.MayEditRows {
		return
	}
	if isInError := regexp.MustCompile(`\b` + regexp.QuoteMeta(name) + `\b`).MatchString(f.errorText()); !isInError {
		return
	}

	// With a merge rule, the result depends on the stored row.
	i := slices.IndexFunc(r.Table.Columns, func(c dialect.Column) bool { return c.Name == name && c.Merge == "" })
	null := rejectedNull{route: r, cell: len(r.Table.Key) + i, facts: facts}
	isKnown := func(known rejectedNull) bool { return known.route == r && known.cell == null.cell }
	if i < 0 || !null.occursIn(change) || slices.ContainsFunc(f.batch.rejectedNulls, isKnown) {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, job.WriteTimeout)
	defer cancel()
	db := f.writer.sink.SQL
	rules, err := db.Tables.ReadNullRules(ctx, db.DB, r.Table)
	null.isCertain = err == nil && rules[name].IsNotNull && !rules[name].MayBeFilled
	f.batch.rejectedNulls = append(f.batch.rejectedNulls, null)
}

// parkRejectedNulls parks the entries that the database is certain to reject. It leaves those whose row a later entry
// writes too, because the write combines them.
func (b *pendingBatch) parkRejectedNulls(changes []batch.Change) {
	for _, null := range b.rejectedNulls {
		if !null.isCertain {
			continue
		}
		isWrittenLater := make(map[string]bool)
		for i := range slices.Backward(changes) {
			change := &changes[i]
			if null.occursIn(change) && !isWrittenLater[change.Target()] {
				retry.Apply(change, retry.ValueInvalid, null.facts)
			} else if change.Route == null.route && len(change.Route.Table.Key) > 0 {
				isWrittenLater[change.Target()] = true
			}
		}
	}
}
