package dialect

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"
)

// A ParkedEntry has left Redis and was refused, so lockkeeper_parked has its only copy.
type ParkedEntry struct {
	ID int64 // the caller chooses it; it is unique within the job

	Mapping, Kind, Key, Name, Value, Column, Reason, Code string

	Waits bool
}

// An entry has one row, whose part is 0, unless a text is longer than maxPartBytes. Such a text continues in the
// same column of further parts. size is the length of all texts of the entry together.
const (
	parkedTexts   = "mapping, kind, redis_key, name, value, column_name, reason, code"
	parkedColumns = "job, id, part, size, waits, " + parkedTexts + ", parked_at"

	maxPartBytes   = 64 << 10
	maxParkBytes   = 256 << 10 // of one statement, which then fits a max_allowed_packet of 1 MiB
	maxListedValue = 1025
)

// texts returns the fields for the columns parkedTexts.
func (e *ParkedEntry) texts() []*string {
	return []*string{&e.Mapping, &e.Kind, &e.Key, &e.Name, &e.Value, &e.Column, &e.Reason, &e.Code}
}

// ParkEntries stores entries of any size, with the time of the database.
func (db *DB) ParkEntries(ctx context.Context, tx *sql.Tx, job string, entries []ParkedEntry) error {
	now := "strftime('%Y-%m-%dT%H:%M:%fZ', 'now')"
	switch db.server.(type) {
	case postgres:
		now = "now()"
	case mysql:
		now = "UTC_TIMESTAMP(6)"
	}
	var parts [][]any
	for _, e := range entries {
		parts = db.appendParts(parts, job, e)
	}
	return cut(parts, 50, maxParkBytes, func(parts [][]any) error {
		row := "(" + repeated("?", len(parts[0])) + ", " + now + ")"
		text := "INSERT INTO lockkeeper_parked (" + parkedColumns + ") VALUES " + repeated(row, len(parts))
		if err := db.changeExactly(ctx, tx, len(parts), text, slices.Concat(parts...)); err != nil {
			return fmt.Errorf("insert into lockkeeper_parked: %w", err)
		}
		return nil
	})
}

// appendParts appends the rows of an entry, without the time.
func (db *DB) appendParts(parts [][]any, job string, e ParkedEntry) [][]any {
	total, waits := 0, 0
	for _, text := range e.texts() {
		total += len(*text)
	}
	if e.Waits {
		waits = 1
	}
	for part, left := 0, total; part == 0 || left > 0; part++ {
		row := []any{db.exactBytes(job), e.ID, part, total, waits}
		for _, text := range e.texts() {
			n := min(len(*text), maxPartBytes)
			row = append(row, db.exactBytes((*text)[:n]))
			*text, left = (*text)[n:], left-n
		}
		parts = append(parts, row)
	}
	return parts
}

// UnparkEntries deletes entries, and returns ErrMoved unless each was there.
func (db *DB) UnparkEntries(ctx context.Context, tx *sql.Tx, job string, ids []int64) error {
	for group := range slices.Chunk(ids, maxListed) {
		from, args := db.fromParked(job, group)
		err := db.changeExactly(ctx, tx, len(group), "DELETE"+from+" AND part = 0", args)
		if err == nil {
			_, err = tx.ExecContext(ctx, db.numberPlaceholders("DELETE"+from), args...)
		}
		if err != nil {
			return fmt.Errorf("delete from lockkeeper_parked: %w", err)
		}
	}
	return nil
}

// fromParked returns the clauses that find all parts of these entries.
func (db *DB) fromParked(job string, ids []int64) (text string, args []any) {
	args = append(args, db.exactBytes(job))
	for _, id := range ids {
		args = append(args, id)
	}
	return " FROM lockkeeper_parked WHERE job = ? AND id IN (" + repeated("?", len(ids)) + ")", args
}

// ListParked returns the first entries after an ID, with at most 1025 bytes of each value.
func (db *DB) ListParked(ctx context.Context, q Queryer, job string, afterID int64, limit int) ([]ParkedEntry, error) {
	columns := strings.Replace(parkedTexts, "value", fmt.Sprintf("CASE WHEN part = 0 THEN substr(value, 1, %d) END", maxListedValue), 1)
	const from = " FROM lockkeeper_parked WHERE job = ? AND id > ?"
	entries, err := db.joinParts(ctx, q, columns+from+" AND id <= (SELECT max(id) FROM (SELECT id"+from+" AND part = 0 ORDER BY id LIMIT ?) AS listed)",
		[]any{db.exactBytes(job), afterID, db.exactBytes(job), afterID, max(limit, 0)})
	for i, e := range entries {
		entries[i].Value = e.Value[:min(len(e.Value), maxListedValue)] // SQLite counts the characters of a text
	}
	return entries, err
}

// ReadParked returns the whole entries for the first done of ids, which ascend. These are as many as fit into
// maxBytes, and at least one. It leaves out entries that do not exist.
func (db *DB) ReadParked(ctx context.Context, q Queryer, job string, ids []int64, maxBytes int) (entries []ParkedEntry, done int, err error) {
	for group := range slices.Chunk(ids, maxListed) {
		sizes, err := db.readParkedSizes(ctx, q, job, group)
		if err != nil {
			return nil, 0, fmt.Errorf("read lockkeeper_parked: %w", err)
		}
		n := 0
		for ; n < len(group) && (done+n == 0 || sizes[group[n]] <= maxBytes); n++ {
			maxBytes -= sizes[group[n]]
		}
		if n > 0 {
			from, args := db.fromParked(job, group[:n])
			more, err := db.joinParts(ctx, q, parkedTexts+from, args)
			if err != nil {
				return nil, 0, err
			}
			entries, done = append(entries, more...), done+n
		}
		if n < len(group) {
			break
		}
	}
	return entries, done, nil
}

func (db *DB) readParkedSizes(ctx context.Context, q Queryer, job string, ids []int64) (map[int64]int, error) {
	sizes := make(map[int64]int, len(ids))
	from, args := db.fromParked(job, ids)
	return sizes, query(ctx, q, func(rows *sql.Rows) error {
		var id int64
		var bytes int
		err := rows.Scan(&id, &bytes)
		sizes[id] = bytes
		return err
	}, db.numberPlaceholders("SELECT id, size"+from+" AND part = 0"+unlimited), args...)
}

// joinParts reads entries. selection has expressions for parkedTexts, and the clauses FROM and WHERE.
func (db *DB) joinParts(ctx context.Context, q Queryer, selection string, args []any) ([]ParkedEntry, error) {
	var entries []ParkedEntry
	var head ParkedEntry
	pieces, joined := make([]sql.RawBytes, len(head.texts())), make([]strings.Builder, len(head.texts()))
	into := []any{&head.ID, &head.Waits}
	for i := range pieces {
		into = append(into, &pieces[i])
	}
	err := query(ctx, q, func(rows *sql.Rows) error {
		if err := rows.Scan(into...); err != nil {
			return err
		}
		if len(entries) == 0 || entries[len(entries)-1].ID != head.ID {
			entries = append(entries, head)
			clear(joined)
		}
		for i, text := range entries[len(entries)-1].texts() {
			joined[i].Write(pieces[i])
			*text = joined[i].String()
		}
		return nil
	}, db.numberPlaceholders("SELECT id, waits, "+selection+" ORDER BY id, part"+unlimited), args...)
	if err != nil {
		return nil, fmt.Errorf("read lockkeeper_parked: %w", err)
	}
	return entries, nil
}
