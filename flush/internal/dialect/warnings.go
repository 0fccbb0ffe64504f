package dialect

import (
	"context"
	"fmt"
	"slices"
	"strings"
)

type warnings []string

func (w *warnings) addf(format string, args ...any) { *w = append(*w, fmt.Sprintf(format, args...)) }

// SideEffects returns warnings about effects of a write beyond the mapped columns, and about slow access paths.
func (db *DB) SideEffects(ctx context.Context, q Queryer, t *Table) ([]string, error) {
	p, err := db.refreshPlanWithIndexes(ctx, q, t)
	if err != nil {
		return nil, err
	}
	if !p.exists() {
		return nil, nil
	}
	var effects warnings
	warnOfUnmappedColumns(&effects, p)
	warnOfGeneratedIDs(&effects, p)
	warnOfRowPolicies(&effects, p)
	if err := warnOfKey(ctx, q, &effects, p); err != nil {
		return effects, err
	}
	if !t.deletesRows() {
		return effects, nil
	}
	cascadesQuery, _, args := p.server.warningQueries(p.tableInfo)
	children, err := queryColumn[string](ctx, q, cascadesQuery, args...)
	if err != nil {
		return effects, err
	}
	for _, child := range children {
		effects.addf("when the flush deletes a row of table %q, ON DELETE CASCADE also deletes rows of table %q", t.Name, strings.ReplaceAll(child, `"`, ""))
	}
	return effects, nil
}

// warnOfUnmappedColumns adds warnings about how writes and deletes affect the columns that the mapping omits.
func warnOfUnmappedColumns(effects *warnings, p *plan) {
	t := p.table
	var unmapped []string
	for _, c := range p.unmappedColumns() {
		if !slices.Contains(p.primary, c.name) { // a surrogate key is not data that could be lost
			unmapped = append(unmapped, c.name)
		}
		// A mirror's upsert generates a new ID even for an existing row, unless it can read the stored ID and send it.
		if slices.Contains(p.traits[inaccessibleID], c.name) && t.IsMirror() {
			effects.addf("each update of table %q wastes an auto-increment value of column %q: grant the database user SELECT and INSERT on that column", t.Name, c.name)
		}
	}
	if len(unmapped) > 0 && !t.KeepsRows {
		effects.addf("table %q has columns that are not mapped (%s), but the flush inserts and deletes whole rows, so new rows omit these columns and deleted rows lose their data: if the application owns these rows, set write: update",
			t.Name, list(unmapped))
	}
	if len(unmapped) > 0 && t.DeletesSingly {
		effects.addf("table %q has columns that are not mapped (%s): with missing: delete, removing an entry from Redis deletes its whole row, including these columns", t.Name, list(unmapped))
	}
}

// warnOfGeneratedIDs adds warnings about writes that bypass or waste the table's generated IDs.
func warnOfGeneratedIDs(effects *warnings, p *plan) {
	t := p.table
	insertsApplicationRows := t.KeepsRows && t.Write != Update
	autoIncrementKey := slices.ContainsFunc(p.traits[idColumn], func(name string) bool { return p.hasInKey(name) })
	if insertsApplicationRows && autoIncrementKey {
		effects.addf("table %q has an auto-increment key, but the flush inserts a row for each unknown ID: if the application owns these rows, set write: update", t.Name)
	}
	if t.IsMirror() {
		// A mirror updates rows with an upsert, which fires these BEFORE INSERT triggers even if the row exists.
		for _, name := range p.traits[idTrigger] {
			effects.addf("trigger %q on table %q also fires for updates, and can waste sequence values: call nextval in a column default instead", name, t.Name)
		}
	}
}

func warnOfRowPolicies(effects *warnings, p *plan) {
	t := p.table
	if !p.hasTrait(rowPolicy) {
		return
	}
	if t.KeepsRows {
		effects.addf("table %q has row-level security policies: an entry is parked if they reject its row, and a row hidden from SELECT counts as missing", t.Name)
	} else {
		effects.addf("table %q has row-level security policies: a Redis key is parked if they reject its row, and a row hidden from SELECT silently remains when its Redis key is deleted", t.Name)
	}
}

// warnOfKey adds warnings if the mapping's key has no suitable index.
func warnOfKey(ctx context.Context, q Queryer, effects *warnings, p *plan) error {
	t := p.table
	if len(t.Key) == 0 {
		return nil
	}
	if !t.IsMirror() && !p.hasKeyIndex() { // Probe rejects a mirror without the index
		return warnOfMissingIndex(ctx, q, effects, p)
	}
	if t.KeepsRows {
		return nil
	}
	if index := p.keyIndexColumns(); !t.IsMirror() && len(index) < len(t.Key) {
		effects.addf("table %q has a unique index on (%s), which is only part of the mapping's key: a second row with the same values there can't be inserted", t.Name, list(index))
	}
	warnOfIndexOrder(effects, p)
	return nil
}

// warnOfIndexOrder adds a warning if the unique index has the key's columns in a different order, because rows are
// read and deleted by a prefix of the key.
func warnOfIndexOrder(effects *warnings, p *plan) {
	t := p.table
	key := columnNames(t.Key)
	index := p.keyIndexColumns()
	isInOrder := func(index indexInfo) bool { return slices.EqualFunc(index.columns, key, p.server.isSameColumn) }
	hasOrderedIndex := isInOrder(indexInfo{columns: p.primary}) || slices.ContainsFunc(p.unique, isInOrder)
	if len(index) == len(key) && !hasOrderedIndex {
		effects.addf("table %q has a unique index on (%s), but the mapping's key is (%s): deletes, verify and load can be slow without an index in the key's order", t.Name, list(index), list(key))
	}
}

// warnOfMissingIndex adds a warning that the key has no unique index, and another if no index helps to find its rows.
func warnOfMissingIndex(ctx context.Context, q Queryer, effects *warnings, p *plan) error {
	t := p.table
	key := columnNames(t.Key)
	risk := "an entry that matches several rows is parked"
	if t.Write != Update {
		risk = "a concurrent insert by the application can create a duplicate row"
	}
	effects.addf("table %q has no unique index on (%s): each batch reads its rows before it writes them, and %s", t.Name, list(key), risk)
	_, leadingColumnsQuery, args := p.server.warningQueries(p.tableInfo)
	leadingColumns, err := queryColumn[string](ctx, q, leadingColumnsQuery, args...) // the first column of each index
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(leadingColumns, func(name string) bool { return p.hasInKey(name) }) {
		effects.addf("no index on table %q starts with a key column, so each batch scans the whole table: create an index on (%s)", t.Name, list(key))
	}
	return nil
}
