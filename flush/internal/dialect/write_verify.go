package dialect

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// An UPDATE can succeed without storing its values, for example if a trigger skips the row. A consumed entry would then
// be lost, because it is deleted from Redis after the commit. This file detects that, and returns ErrSkipped.
//
// The number of affected rows is usually proof enough. However, a BEFORE UPDATE trigger can discard values in a row
// that still counts as affected. plan.triggers records the two ways:
//
//   - usesOldRow: the trigger may keep the whole old row, as with RETURN OLD.
//   - restoredColumns: it may keep the old values of these columns, as with SET NEW.views = OLD.views.

// verifyUpdateCount checks that no update was lost. It reads the rows back unless the number of affected rows proves
// that. before[n] is what the table held for rows[n] before the update.
func (w *writer) verifyUpdateCount(ctx context.Context, rows, before [][]any, count updateCount) error {
	p := w.plan
	hasUniqueIndex := p.isUnique
	expected := count.sent
	countsOnlyChanges := p.server.facts().countsOnlyChanges
	if countsOnlyChanges && hasUniqueIndex {
		// MySQL doesn't count a row that keeps its values, so expect at least those that a merge must change. For
		// example, adding 5 changes a row, but adding 0 doesn't.
		expected = p.countChangedByMerge(rows, before)
	}

	// Without a unique index, a higher count could come from duplicates, and hide a skipped row.
	allCounted := count.affected == expected || (count.affected > expected && hasUniqueIndex)
	if allCounted && !p.triggers.mayDiscardValues() {
		return nil
	}

	// A low count only points to a skipped row if the database counts unchanged rows too.
	countIsShort := count.affected < expected && !countsOnlyChanges
	maySkipRows := p.triggers.usesOldRow || countIsShort
	return w.confirmUpdates(ctx, rows, before, maySkipRows)
}

// confirmUpdates reads updated rows back, and returns ErrSkipped if a column that should have changed did not.
// maySkipRows says that the database may have skipped whole rows. The non-key values in before are overwritten.
//
// An old value isn't proof by itself: sending 09:30 to a column that holds 09:30:00 changes nothing. The suspect
// columns are therefore collected in want and have, for confirmValues to compare. If a trigger restores views:
//
//	        id  title  views
//	before  7   "a"    1
//	sent    7   "b"    2
//	after   7   "b"    1
//	want    7   nil    2
//	have    7   nil    1
func (w *writer) confirmUpdates(ctx context.Context, sent, before [][]any, maySkipRows bool) error {
	p := w.plan
	after, err := w.lookUpRows(ctx, sent, updateLock)
	if err != nil {
		return err
	}

	want := make([][]any, len(sent))
	have := before[:len(sent)]
	for n := range sent {
		row := updatedRow{sent: sent[n], before: before[n], after: after[n]}
		row.seemsSkipped = maySkipRows && IsSameRow(row.before, row.after)

		want[n] = slices.Clone(row.before)
		for i := len(p.table.Key); i < len(row.sent); i++ {
			stale := p.isStale(&row, i)
			switch {
			case stale && p.columns[i].Merge.Accumulates(): // formatting can't explain a missing delta
				return fmt.Errorf("%w: %s was not added to the column %q of the row %s",
					ErrSkipped, value.Show(row.sent[i]), p.columns[i].Name, p.showKey(row.sent))
			case stale && p.mayHaveBeenDiscarded(&row, i):
				want[n][i] = row.sent[i]
			default:
				want[n][i] = nil
				have[n][i] = nil
			}
		}
	}
	return w.confirmValues(ctx, want, have)
}

// An updatedRow is a row that has been updated and read back.
type updatedRow struct {
	sent         []any
	before       []any
	after        []any // nil if the row wasn't found
	seemsSkipped bool  // the database may have skipped whole rows, and this one is the same as before
}

// isStale reports whether column i has kept its old value although the update should have changed it.
func (p *plan) isStale(row *updatedRow, i int) bool {
	keptOldValue := row.after != nil && isSameStored(row.before[i], row.after[i])
	return keptOldValue && p.columns[i].isChangedBy(row.before[i], row.sent[i])
}

// mayHaveBeenDiscarded reports whether a stale value in column i suggests a lost update. Usually it doesn't: if the
// row holds ann and we send Ann, a trigger may just have lowercased the new value.
func (p *plan) mayHaveBeenDiscarded(row *updatedRow, i int) bool {
	isComputed := p.columns[i].Merge.Computes() // as with max
	isRestoredByTrigger := slices.Contains(p.triggers.restoredColumns, i)
	return isComputed || isRestoredByTrigger || row.seemsSkipped
}

// confirmValues returns ErrSkipped unless want and have are equal apart from formatting.
func (w *writer) confirmValues(ctx context.Context, want, have [][]any) error {
	p := w.plan
	if err := w.db.IgnoreFormatDifferences(ctx, w.tx, p.table, want, have); err != nil {
		return err
	}

	// Values that differed only in formatting are identical now, so an exact comparison is enough.
	for n, row := range want {
		for i := len(p.table.Key); i < len(row); i++ {
			if !value.Equal(row[i], have[n][i]) {
				return fmt.Errorf("%w: the column %q of the row %s still has %s instead of %s",
					ErrSkipped, p.columns[i].Name, p.showKey(row), value.Show(have[n][i]), value.Show(row[i]))
			}
		}
	}
	return nil
}

// triggerEffects describe how a table's BEFORE UPDATE triggers can undo a write. With SET NEW.views = OLD.views, for
// example, the row can count as affected although a consumed delta was lost.
type triggerEffects struct {
	usesOldRow      bool  // a trigger uses the old row as a whole
	restoredColumns []int // the indexes of the columns that a trigger sets from their old values
}

// mayDiscardValues reports whether a trigger can discard a value although its row counts as affected.
func (e triggerEffects) mayDiscardValues() bool { return e.usesOldRow || len(e.restoredColumns) > 0 }

// analyzeUpdateTriggers scans the source of BEFORE UPDATE triggers for code that restores old values. A trigger
// whose source is hidden is assumed to restore the whole row.
func analyzeUpdateTriggers(t *Table, sources []string) triggerEffects {
	source := strings.Join(sources, ";")
	hasHiddenSource := slices.Contains(sources, "")
	effects := triggerEffects{usesOldRow: hasHiddenSource || wholeOldRow.MatchString(source)}
	for i, c := range t.Columns {
		if restoresColumn(source, c.Name) {
			effects.restoredColumns = append(effects.restoredColumns, len(t.Key)+i)
		}
	}
	return effects
}

// wholeOldRow matches the source of a trigger that uses the old row as a whole, as RETURN OLD does.
var wholeOldRow = regexp.MustCompile(`(?i)\bOLD[^.\w]`)

// restoresColumn reports whether a trigger assigns a column from its old value. Reading the row back can't show
// this, because a value also stays the same if a trigger merely normalizes it, for example to lowercase.
func restoresColumn(source, column string) bool {
	if source == "" {
		return false
	}

	// For the column views, the pattern matches SET NEW.views = OLD.views and THEN NEW."views" := OLD."views" + 1.
	// Requiring the start of a statement rules out a comparison such as IF NEW.views = OLD.views.
	const (
		optionalQuote  = "[\"`]?"
		statementStart = `(\b(SET|THEN|ELSE|BEGIN)\b|[;,\n])\s*`
	)
	name := optionalQuote + regexp.QuoteMeta(column)
	assignment := `(NEW\.)?` + name + optionalQuote + `\s*:?=`
	usesOldValue := `[^;]*\bOLD\.` + name + `(\W|$)`
	return regexp.MustCompile(`(?i)` + statementStart + assignment + usesOldValue).MatchString(source)
}
