package dialect

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
)

// A parked entry is normally one row with part = 0. A field longer than maxPartBytes continues in the same column
// of further parts. size is the total length of the entry's fields.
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

// ParkEntries stores entries of any size, with the time of the database.
func (db *DB) ParkEntries(ctx context.Context, tx *sql.Tx, job string, entries []ParkedEntry) error {
	var parts [][]any
	for _, e := range entries {
		parts = appendParts(db.server, parts, job, e)
	}
	return forEachGroup(parts, maxParkRows, maxParkBytes, func(parts [][]any) error {
		row := "(" + repeated("?", len(parts[0])) + ", " + db.server.facts().nowSQL + ")"
		text := "INSERT INTO lockkeeper_parked (" + parkedColumns + ") VALUES " + repeated(row, len(parts))
		return wrapError("insert into lockkeeper_parked", execExpectingRows(ctx, db.server, tx, len(parts), text, slices.Concat(parts...)))
	})
}

// appendParts splits an entry into rows of lockkeeper_parked, and appends them to parts. Each row has a value for all
// of parkedColumns except parked_at, which the database computes.
func appendParts(s server, parts [][]any, job string, e ParkedEntry) [][]any {
	total := 0
	waits := 0
	for _, text := range e.texts() {
		total += len(*text)
	}
	if e.Waits {
		waits = 1
	}
	left := total
	// Each iteration cuts a piece off the front of every field of e, which is a copy. An empty entry still gets a row.
	for part := 0; part == 0 || left > 0; part++ {
		row := []any{s.encodeBytes(job), e.ID, part, total, waits}
		for _, text := range e.texts() {
			n := min(len(*text), maxPartBytes)
			row = append(row, s.encodeBytes((*text)[:n]))
			*text = (*text)[n:]
			left -= n
		}
		parts = append(parts, row)
	}
	return parts
}

// UnparkEntries deletes entries, and returns ErrMoved unless each was there.
func (db *DB) UnparkEntries(ctx context.Context, tx *sql.Tx, job string, ids []int64) error {
	for group := range slices.Chunk(ids, maxIDsPerStatement) {
		from, args := fromParked(db.server, job, group)
		// Every entry has exactly one part 0, so deleting those first counts the entries. The other parts follow.
		if err := execExpectingRows(ctx, db.server, tx, len(group), "DELETE"+from+" AND part = 0", args); err != nil {
			return fmt.Errorf("delete from lockkeeper_parked: %w", err)
		}
		if _, err := tx.ExecContext(ctx, db.server.rewritePlaceholders("DELETE"+from), args...); err != nil {
			return fmt.Errorf("delete from lockkeeper_parked: %w", err)
		}
	}
	return nil
}

// fromParked returns the clauses that find all parts of these entries.
func fromParked(s server, job string, ids []int64) (text string, args []any) {
	args = append(args, s.encodeBytes(job))
	for _, id := range ids {
		args = append(args, id)
	}
	return " FROM lockkeeper_parked WHERE job = ? AND id IN (" + repeated("?", len(ids)) + ")", args
}
