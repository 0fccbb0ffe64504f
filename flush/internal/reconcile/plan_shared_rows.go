package reconcile

import (
	"fmt"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// needsCaching reports whether a later entry may change the same table row, and must see this entry's result. That
// can't happen in a mirror, where each row belongs to one Redis key.
func needsCaching(change *batch.Change) bool {
	hasPrimaryKey := len(change.Route.Table.Key) > 0
	return hasPrimaryKey && !change.Route.IsMirror && !change.IsDelete
}

// plannedRowID returns a row's key in planner.planned.
func plannedRowID(change *batch.Change) string {
	return fmt.Sprintf("%d %#v", change.Route.Rank, change.PrimaryKey())
}

// remember caches a row's planned values, so that later entries for the same row build on them. The cache is limited
// to batch.MaxBytes.
func (p *planner) remember(id string, row []any) {
	p.plannedBytes -= plannedSize(id, p.planned[id])
	delete(p.planned, id)
	size := plannedSize(id, row)
	if p.plannedBytes+size > batch.MaxBytes {
		return
	}
	for i, cell := range row {
		if text, ok := cell.(string); ok {
			row[i] = strings.Clone(text) // a substring would keep a large value in memory
		}
	}
	p.planned[id] = row
	p.plannedBytes += size
}

// plannedSize roughly estimates the bytes that a row occupies in planner.planned. It is 0 for a nil row, which remember
// relies on when the row isn't cached yet.
func plannedSize(id string, row []any) int {
	const cellOverhead = 48
	size := 0
	for _, cell := range row {
		size += cellOverhead + len(id) + len(value.PlainText(cell))
	}
	return size
}
