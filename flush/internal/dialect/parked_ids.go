package dialect

import (
	"context"
)

// ListParkedIDs returns the IDs of a job's oldest parked and waiting entries, except those stored under the given
// mapping names, of which there must be at least one.
func (db *DB) ListParkedIDs(ctx context.Context, q Queryer, job string, except []string, limit int) ([]int64, error) {
	text := "SELECT id FROM lockkeeper_parked WHERE job = ? AND part = 0 " +
		"AND mapping NOT IN (" + repeated("?", len(except)) + ") ORDER BY id LIMIT ?"
	args := []any{db.server.encodeBytes(job)}
	for _, name := range except {
		args = append(args, db.server.encodeBytes(name))
	}
	ids, err := queryColumn[int64](ctx, q, db.server.rewritePlaceholders(text), append(args, limit)...)
	return ids, wrapError("read lockkeeper_parked", err)
}
