package dialect

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"
)

// An entry has one row, whose part is 0, unless a text is longer than maxPartBytes. Such a text continues in the
// same column of further parts. size is the length of all texts of the entry together.
const (
	parkedTexts   = "mapping, kind, redis_key, name, value, column_name, reason, code"
	parkedColumns = "job, id, part, size, waits, " + parkedTexts + ", parked_at"

	maxPartBytes   = 64 << 10
	maxParkBytes   = 256 << 10 // of one statement, which then fits a server's limit of 1 MiB
	maxListedValue = 1025
)

// A ParkedEntry has left Redis and was refused, so lockkeeper_parked has its only copy.
type ParkedEntry struct {
	ID int64 // the caller chooses it; it is unique within the job

	Mapping, Kind, Key, Name, Value, Column, Reason, Code string

	Waits bool
}

// texts returns the fields for the columns parkedTexts.
func (e *ParkedEntry) texts() []*string {
	return []*string{&e.Mapping, &e.Kind, &e.Key, &e.Name, &e.Value, &e.Column, &e.Reason, &e.Code}
}

// ParkEntries stores entries of any size, with the time of the database.
func (db *DB) ParkEntries(ctx context.Context, tx *sql.Tx, job string, entries []ParkedEntry) error {
	var parts [][]any
	for _, e := range entries {
		parts = appendParts(db.server, parts, job, e)
	}
	return forEachGroup(parts, 50, maxParkBytes, func(parts [][]any) error {
		row := "(" + repeated("?", len(parts[0])) + ", " + db.server.facts().now + ")"
		text := "INSERT INTO lockkeeper_parked (" + parkedColumns + ") VALUES " + repeated(row, len(parts))
		return describeFailure("insert into lockkeeper_parked", changeExactly(ctx, db.server, tx, len(parts), text, slices.Concat(parts...)))
	})
}

// appendParts appends the rows of an entry, without the time.
func appendParts(s server, parts [][]any, job string, e ParkedEntry) [][]any {
	total, waits := 0, 0
	for _, text := range e.texts() {
		total += len(*text)
	}
	if e.Waits {
		waits = 1
	}
	for part, left := 0, total; part == 0 || left > 0; part++ {
		row := []any{s.encodeBytes(job), e.ID, part, total, waits}
		for _, text := range e.texts() {
			n := min(len(*text), maxPartBytes)
			row = append(row, s.encodeBytes((*text)[:n]))
			*text, left = (*text)[n:], left-n
		}
		parts = append(parts, row)
	}
	return parts
}

// UnparkEntries deletes entries, and returns ErrMoved unless each was there.
func (db *DB) UnparkEntries(ctx context.Context, tx *sql.Tx, job string, ids []int64) error {
	for group := range slices.Chunk(ids, maxListed) {
		from, args := fromParked(db.server, job, group)
		err := changeExactly(ctx, db.server, tx, len(group), "DELETE"+from+" AND part = 0", args)
		if err == nil {
			_, err = tx.ExecContext(ctx, db.server.rewritePlaceholders("DELETE"+from), args...)
		}
		if err != nil {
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

// EachParkedName calls visit for the newest entries that are not elements of lists, the newest first.
func (db *DB) EachParkedName(ctx context.Context, q Queryer, job string, limit int, visit func(id int64, key, name string, waits bool)) error {
	const newest = "SELECT id, redis_key, name, waits FROM lockkeeper_parked WHERE job = ? AND part = 0 AND kind <> ? ORDER BY id DESC LIMIT ?"
	return query(ctx, q, func(rows *sql.Rows) error {
		var e ParkedEntry
		err := rows.Scan(&e.ID, &e.Key, &e.Name, &e.Waits)
		visit(e.ID, e.Key, e.Name, e.Waits)
		return err
	}, db.server.rewritePlaceholders(newest), db.server.encodeBytes(job), db.server.encodeBytes("list"), limit)
}

// CountParked returns how many entries after an ID each mapping has that do not wait, and the last ID of these.
func (db *DB) CountParked(ctx context.Context, q Queryer, job string, afterID int64) (counts map[string]int, lastID int64, err error) {
	const text = "SELECT substr(mapping, 1, 250), count(*), max(id) FROM lockkeeper_parked WHERE job = ? AND id > ? AND part = 0 AND waits = 0 GROUP BY 1"
	counts = make(map[string]int)
	err = query(ctx, q, func(rows *sql.Rows) error {
		var mapping string
		var count int
		var id int64
		err := rows.Scan(&mapping, &count, &id)
		counts[mapping] += count
		lastID = max(lastID, id)
		return err
	}, db.server.rewritePlaceholders(text+allRows), db.server.encodeBytes(job), afterID)
	return counts, lastID, err
}

// ListParked returns the first entries after an ID, with at most 1025 bytes of each value.
func (db *DB) ListParked(ctx context.Context, q Queryer, job string, afterID int64, onlyWaiting bool, limit int) ([]ParkedEntry, error) {
	columns := strings.Replace(parkedTexts, "value", fmt.Sprintf("CASE WHEN part = 0 THEN substr(value, 1, %d) END", maxListedValue), 1)
	from := " FROM lockkeeper_parked WHERE job = ? AND id > ?"
	if onlyWaiting {
		from += " AND waits = 1"
	}
	entries, err := joinParts(ctx, db.server, q, columns+from+" AND id <= (SELECT max(id) FROM (SELECT id"+from+" AND part = 0 ORDER BY id LIMIT ?) AS listed)",
		[]any{db.server.encodeBytes(job), afterID, db.server.encodeBytes(job), afterID, max(limit, 0)})
	for i, e := range entries {
		entries[i].Value = e.Value[:min(len(e.Value), maxListedValue)] // substr may count characters
	}
	return entries, err
}

// ReadParked returns the whole entries for the first done of ids, which ascend. These are as many as fit into
// maxBytes, and at least one. It leaves out entries that do not exist.
func (db *DB) ReadParked(ctx context.Context, q Queryer, job string, ids []int64, maxBytes int) (entries []ParkedEntry, done int, err error) {
	for group := range slices.Chunk(ids, maxListed) {
		from, args := fromParked(db.server, job, group)
		sizes, err := queryMap[int64, int](ctx, q, db.server.rewritePlaceholders("SELECT id, size"+from+" AND part = 0"+unlimited), args...)
		if err != nil {
			return nil, 0, fmt.Errorf("read lockkeeper_parked: %w", err)
		}
		n := 0
		for ; n < len(group) && (done+n == 0 || sizes[group[n]] <= maxBytes); n++ {
			maxBytes -= sizes[group[n]]
		}
		if n > 0 {
			from, args := fromParked(db.server, job, group[:n])
			more, err := joinParts(ctx, db.server, q, parkedTexts+from, args)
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

// joinParts reads entries. selection has expressions for parkedTexts, and the clauses FROM and WHERE.
func joinParts(ctx context.Context, s server, q Queryer, selection string, args []any) ([]ParkedEntry, error) {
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
	}, s.rewritePlaceholders("SELECT id, waits, "+selection+" ORDER BY id, part"+unlimited), args...)
	return entries, describeFailure("read lockkeeper_parked", err)
}
