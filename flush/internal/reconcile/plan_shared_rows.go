package reconcile

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// Several entries can change the same row: two deltas for a new counter are an insert followed by an update.
// A plan writes nothing, so the database can't show the second entry what the first has done. The planner
// therefore caches the row that each change would leave behind, and compares the next change with that.

// entriesMayShareRow reports whether several entries of a mapping can write to one row. That can't happen in a
// mirror, where each row belongs to one Redis key.
func entriesMayShareRow(r *route.Route) bool {
	hasPrimaryKey := len(r.Table.Key) > 0
	return hasPrimaryKey && !r.IsMirror
}

// planSharedRow plans a change to a row that earlier and later changes may write too.
func (p *planner) planSharedRow(change *batch.Change, stored [][]any) {
	id := plannedRowID(change)
	if cached := p.planned[id]; cached != nil {
		stored = [][]any{cached}
	}

	switch {
	case len(stored) > 0:
		p.planSharedUpdate(change, id, stored)
	case isUpdateOnly(change.Route):
		p.countMissingRow(change)
	default:
		p.countInsert(change)
		p.cacheRow(id, slices.Clone(change.Cells))
	}
}

// plannedRowID identifies a change's row in the cache, by its mapping and primary key.
func plannedRowID(change *batch.Change) string {
	return fmt.Sprintf("%d %#v", change.Route.Rank, change.PrimaryKey())
}

// planSharedUpdate plans a change whose row exists, and caches the updated row under id.
func (p *planner) planSharedUpdate(change *batch.Change, id string, stored [][]any) {
	altersValues := flushWouldAlter(change, stored)

	before := stored[0]
	after, err := change.Route.Table.Predict(before, change.Cells)
	if err != nil {
		p.countRejected(change, err)
		return
	}

	// Unlike flushWouldAlter, IsSameRow also compares the columns that get the current time.
	workerIgnoresClock := change.WithoutClock != nil
	if !altersValues && (workerIgnoresClock || dialect.IsSameRow(before, after)) {
		p.tableOf(change).Same++
		return
	}
	p.cacheRow(id, after)
	p.countUpdate(change, stored)
}

// cacheRow replaces the cached values of a row. If the cache would exceed batch.MaxBytes, it forgets the row.
func (p *planner) cacheRow(id string, row []any) {
	if outdated, ok := p.planned[id]; ok {
		p.plannedBytes -= plannedSize(id, outdated)
		delete(p.planned, id)
	}

	size := plannedSize(id, row)
	if p.plannedBytes+size > batch.MaxBytes {
		return
	}
	detachStrings(row)
	p.planned[id] = row
	p.plannedBytes += size
}

// plannedSize roughly estimates the bytes that a row occupies in the cache.
func plannedSize(id string, row []any) int {
	const cellOverhead = 48
	size := 0
	for _, cell := range row {
		size += cellOverhead + len(id) + len(value.PlainText(cell))
	}
	return size
}

// detachStrings replaces a row's strings with copies, because a substring would keep a large value in memory.
func detachStrings(row []any) {
	for i, cell := range row {
		if text, ok := cell.(string); ok {
			row[i] = strings.Clone(text)
		}
	}
}
