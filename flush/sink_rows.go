package flush

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/sink"
	"github.com/lockkeeper/lockkeeper/flush/internal/worker"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// writerOf returns the write function for term. The built-in SQL term skips the conversion to public rows.
func writerOf(term Term, mappings []Mapping) worker.WriteFunc {
	if own, ok := term.(*sqlTerm); ok {
		return own.writer.Write
	}
	return func(ctx context.Context, number int64, changes []batch.Change) error {
		exported := make([]Row, len(changes))
		for i := range changes {
			exported[i] = exportRow(&changes[i], mappings)
		}
		return term.Write(ctx, number, exported)
	}
}

// exportRow converts an internal row to the Row that a Term receives, given the engine's mappings.
func exportRow(origin *batch.Change, mappings []Mapping) Row {
	r := origin.Route
	if r == route.Unmapped {
		return Row{Mapping: &Mapping{}, origin: origin}
	}
	parent := r.Table.ParentWidth // the number of leading cells that come from the Redis key's name
	row := Row{
		Mapping: &mappings[r.Rank], // Rank is the mapping's position in the job
		Key:     origin.Cells[:parent:parent],
		Delete:  origin.IsDelete,
		origin:  origin,
	}
	if row.Delete {
		return row
	}
	switch {
	case r.HasPath: // Each.Path yields complete table rows, one per JSON element
		row.Key = nil
		row.Children = origin.Set
	case parent == len(r.Table.Key): // the Redis key has a single row
		row.Values = origin.Cells[parent:]
	default:
		row.Children = lists.Map(origin.TableRows(), func(cells []any) []any { return cells[parent:] })
	}
	return row
}

// sqlTerm is the Term of a SQL sink.
type sqlTerm struct {
	*sqlfence.Claim
	writer sink.Writer
}

// Write implements Term for a sink that wraps this one, and may have edited the rows.
func (t *sqlTerm) Write(ctx context.Context, number int64, rows []Row) error {
	var edited []batch.Change
	var origins []*batch.Change // origins[i] is the engine's row that edited[i] came from
	for i := range rows {
		edited = rows[i].appendImported(edited)
		for len(origins) < len(edited) { // once for each row that was just appended
			origins = append(origins, rows[i].origin)
		}
	}
	err := t.writer.Write(ctx, number, edited)
	// Copy the results back. An original row may have become several rows, and it waits if any of them does.
	for _, origin := range origins {
		origin.TableResult = batch.Written // so that the next loop doesn't see a Waiting from an earlier attempt
	}
	for i, origin := range origins {
		if origin.TableResult != batch.Waiting {
			origin.TableResult = edited[i].TableResult
		}
	}
	return err
}

// appendImported is the inverse of exportRow. A Term may have edited a mirror's row, so it can yield any number of
// table rows, including none.
func (r *Row) appendImported(changes []batch.Change) []batch.Change {
	change := *r.origin
	change.Cells = r.Key
	change.Set = nil
	change.IsDelete = r.Delete
	tableRows := r.Children
	// Without Values and Children, a mirror has no table rows. Any other mapping has one, which consists of only its key.
	isSingleRow := r.Values != nil || (r.Children == nil && !change.Route.IsMirror)
	if isSingleRow {
		tableRows = [][]any{r.Values}
	}
	tableRows = lists.Map(tableRows, func(cells []any) []any { return slices.Concat(r.Key, cells) })
	switch {
	case change.IsDelete:
		return append(changes, change)
	case change.Route.HasPath:
		change.Cells = r.origin.Cells
		change.Set = append([][]any{}, r.Children...) // never nil, because a nil Set means that Cells is the only row
		return append(changes, change)
	case change.Route.ReplacesSet: // the table rows together replace all rows of the Redis key
		change.Set = tableRows
		return append(changes, change)
	}
	for _, cells := range tableRows {
		change.Cells = cells
		changes = append(changes, change)
	}
	return changes
}
