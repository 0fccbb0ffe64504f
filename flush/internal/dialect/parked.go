package dialect

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
)

// A parked entry is normally one row of lockkeeper_parked, with part = 0. It can be larger than a statement may be, so
// a field longer than maxPartBytes continues in the same column of further rows. For a value of 100 KiB:
//
//	id  part  redis_key  value
//	7   0     events     <the first 64 KiB>
//	7   1                <the remaining 36 KiB>
//
// In every part, size is the total length of the entry's fields.
const (
	parkedTextColumns = "mapping, kind, redis_key, name, value, column_name, reason, code"
	parkedColumns     = "job, id, part, size, waits, " + parkedTextColumns + ", parked_at"

	maxPartBytes   = 64 << 10
	maxParkBytes   = 256 << 10 // per INSERT, to stay within a server limit of 1 MiB
	maxParkRows    = 50        // per INSERT
	maxListedValue = 1025      // one byte more than a preview shows, so that its truncation can be detected
)

// A ParkedEntry was consumed from Redis and then rejected, so lockkeeper_parked has its only copy.
type ParkedEntry struct {
	ID int64 // the caller chooses it; it is unique within the job

	Mapping, Kind, Key, Name, Value, Column, Reason, Code string

	Waits bool // the entry is waiting for an automatic retry
}

// texts returns pointers to the entry's string fields, in the order of the columns in parkedTextColumns.
func (e *ParkedEntry) texts() []*string {
	return []*string{&e.Mapping, &e.Kind, &e.Key, &e.Name, &e.Value, &e.Column, &e.Reason, &e.Code}
}

// ParkEntries stores entries of any size. Their parked_at comes from the database's clock.
func (db *DB) ParkEntries(ctx context.Context, tx *sql.Tx, job string, entries []ParkedEntry) error {
	var parts [][]any
	for _, e := range entries {
		parts = appendParts(db.server, parts, job, e)
	}

	return forEachGroup(parts, maxParkRows, maxParkBytes, func(group [][]any) error {
		rowSQL := "(" + repeated("?", len(group[0])) + ", " + db.server.facts().nowSQL + ")"
		text := "INSERT INTO lockkeeper_parked (" + parkedColumns + ") VALUES " + repeated(rowSQL, len(group))
		err := execExpectingRows(ctx, db.server, tx, len(group), text, slices.Concat(group...))
		return wrapError("insert into lockkeeper_parked", err)
	})
}

// appendParts splits an entry into rows of lockkeeper_parked, and appends them to parts. Each row has a value for all
// of parkedColumns except parked_at, which the database computes.
func appendParts(s server, parts [][]any, job string, entry ParkedEntry) [][]any {
	size := 0
	longest := 0
	for _, field := range entry.texts() {
		size += len(*field)
		longest = max(longest, len(*field))
	}
	waits := 0
	if entry.Waits {
		waits = 1
	}

	// The longest field determines the number of parts, rounded up. An empty entry still gets one.
	partCount := max(1, (longest+maxPartBytes-1)/maxPartBytes)
	for part := range partCount {
		row := []any{s.encodeBytes(job), entry.ID, part, size, waits}
		for _, field := range entry.texts() {
			row = append(row, s.encodeBytes(partOfField(*field, part)))
		}
		parts = append(parts, row)
	}
	return parts
}

// partOfField returns the bytes of a field that belong in the given part. There are none if the field ends before it.
func partOfField(field string, part int) string {
	start := min(part*maxPartBytes, len(field))
	end := min(start+maxPartBytes, len(field))
	return field[start:end]
}

// UnparkEntries deletes entries, and returns ErrMoved unless each was there.
func (db *DB) UnparkEntries(ctx context.Context, tx *sql.Tx, job string, ids []int64) error {
	for group := range slices.Chunk(ids, maxIDsPerStatement) {
		if err := db.deleteParked(ctx, tx, job, group); err != nil {
			return fmt.Errorf("delete from lockkeeper_parked: %w", err)
		}
	}
	return nil
}

func (db *DB) deleteParked(ctx context.Context, tx *sql.Tx, job string, ids []int64) error {
	from, args := fromParked(db.server, job, ids)
	deleteAllParts := "DELETE" + from

	// Every entry has exactly one part 0, so deleting those first counts the entries. If one is missing,
	// execExpectingRows returns ErrMoved.
	if err := execExpectingRows(ctx, db.server, tx, len(ids), deleteAllParts+" AND part = 0", args); err != nil {
		return err
	}
	_, err := tx.ExecContext(ctx, db.server.rewritePlaceholders(deleteAllParts), args...)
	return err
}

// fromParked returns the clauses that find all parts of one or more entries. The range is redundant, but the table
// fills up faster than it is analyzed, and PostgreSQL would then read all of the job's rows for a list of IDs.
func fromParked(s server, job string, ids []int64) (text string, args []any) {
	args = append(args, s.encodeBytes(job), slices.Min(ids), slices.Max(ids))
	for _, id := range ids {
		args = append(args, id)
	}
	return " FROM lockkeeper_parked WHERE job = ? AND id BETWEEN ? AND ? AND id IN (" + repeated("?", len(ids)) + ")", args
}
