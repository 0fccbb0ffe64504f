package dialect

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"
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

// The code below reads lockkeeper_parked. A large entry is split over several rows, called parts, so
// queries use part = 0 to see each entry once. An entry is waiting (waits = 1) if it is there for an automatic retry.
//
// The suffixes highRowLimit and unlimited are LIMIT clauses. They override a session's row limit, such as MySQL's
// sql_select_limit, which would silently truncate the result.

// EachParkedName calls visit for the newest entries that are not elements of lists, the newest first.
func (db *DB) EachParkedName(
	ctx context.Context, q Queryer, job string, limit int, visit func(id int64, key, name string, waits bool),
) error {
	// The caller looks for parked counters, so that it can add later deltas to them.
	text := db.server.rewritePlaceholders("SELECT id, redis_key, name, waits FROM lockkeeper_parked " +
		"WHERE job = ? AND part = 0 AND kind <> ? ORDER BY id DESC LIMIT ?")

	var e ParkedEntry
	visitEntry := func() { visit(e.ID, e.Key, e.Name, e.Waits) }
	scan := scanEach(visitEntry, &e.ID, &e.Key, &e.Name, &e.Waits)
	return query(ctx, q, scan, text, db.server.encodeBytes(job), db.server.encodeBytes("list"), limit)
}

// CountParked counts each mapping's parked entries after an ID, excluding those that are waiting. It also returns
// the highest ID counted.
func (db *DB) CountParked(
	ctx context.Context, q Queryer, job string, afterID int64,
) (counts map[string]int, lastID int64, err error) {
	const text = "SELECT substr(mapping, 1, 250), count(*), max(id) FROM lockkeeper_parked " +
		"WHERE job = ? AND id > ? AND part = 0 AND waits = 0 GROUP BY 1" + highRowLimit

	counts = make(map[string]int)
	var mapping string
	var count int
	var maxID int64
	add := func() {
		counts[mapping] += count
		lastID = max(lastID, maxID)
	}
	scan := scanEach(add, &mapping, &count, &maxID)
	err = query(ctx, q, scan, db.server.rewritePlaceholders(text), db.server.encodeBytes(job), afterID)
	return counts, lastID, err
}

// ListParked returns the first entries after an ID, with at most 1025 bytes of each value.
func (db *DB) ListParked(
	ctx context.Context, q Queryer, job string, afterID int64, onlyWaiting bool, limit int,
) ([]ParkedEntry, error) {
	// Read only the start of the value, but all parts of the other fields. maxListedValue is one byte more than a
	// preview shows, so that the caller can tell whether the value was truncated.
	valuePreview := fmt.Sprintf("CASE WHEN part = 0 THEN substr(value, 1, %d) END", maxListedValue)
	columns := strings.Replace(parkedTextColumns, "value", valuePreview, 1)

	from := " FROM lockkeeper_parked WHERE job = ? AND id > ?"
	if onlyWaiting {
		from += " AND waits = 1"
	}
	// The limit counts entries, which can have several rows, so a subquery finds the ID of the last entry to return.
	lastID := "(SELECT max(id) FROM (SELECT id" + from + " AND part = 0 ORDER BY id LIMIT ?) AS listed)"
	encodedJob := db.server.encodeBytes(job)
	args := []any{
		encodedJob, afterID, // for the outer query
		encodedJob, afterID, max(limit, 0), // for the subquery
	}
	entries, err := db.queryParked(ctx, q, columns, from+" AND id <= "+lastID, args)

	// The database's substr may count characters, so cut the values to bytes here.
	for i := range entries {
		if entry := &entries[i]; len(entry.Value) > maxListedValue {
			entry.Value = entry.Value[:maxListedValue]
		}
	}
	return entries, err
}

// ReadParked reads complete entries for as many of the ascending ids as fit into maxBytes, and for at least one.
// done is the number of ids processed, including those that have no entry.
func (db *DB) ReadParked(
	ctx context.Context, q Queryer, job string, ids []int64, maxBytes int,
) (entries []ParkedEntry, done int, err error) {
	budget := readBudget{bytesLeft: maxBytes}
	for group := range slices.Chunk(ids, maxIDsPerStatement) {
		sizes, err := db.readParkedSizes(ctx, q, job, group)
		if err != nil {
			return nil, 0, fmt.Errorf("read lockkeeper_parked: %w", err)
		}
		accepted := budget.spend(group, sizes)
		if len(accepted) == 0 {
			break
		}

		from, args := fromParked(db.server, job, accepted)
		more, err := db.queryParked(ctx, q, parkedTextColumns, from, args)
		if err != nil {
			return nil, 0, err
		}
		entries = append(entries, more...)
		done += len(accepted)

		if len(accepted) < len(group) {
			break
		}
	}
	return entries, done, nil
}

// readParkedSizes returns the size of each entry in bytes, by ID.
func (db *DB) readParkedSizes(ctx context.Context, q Queryer, job string, ids []int64) (map[int64]int, error) {
	from, args := fromParked(db.server, job, ids)
	text := db.server.rewritePlaceholders("SELECT id, size" + from + " AND part = 0" + unlimited)
	return queryMap[int64, int](ctx, q, text, args...)
}

// A readBudget limits the total size of the entries that ReadParked returns.
type readBudget struct {
	bytesLeft int
	hasEntry  bool // the first entry is accepted regardless of its size
}

// spend deducts the sizes of as many leading ids as fit, and returns those ids.
func (b *readBudget) spend(ids []int64, sizes map[int64]int) []int64 {
	for n, id := range ids {
		if b.hasEntry && sizes[id] > b.bytesLeft {
			return ids[:n]
		}
		b.bytesLeft -= sizes[id]
		b.hasEntry = true
	}
	return ids
}

// queryParked reads entries and reassembles their parts. columns has an expression for each of parkedTextColumns, and
// from has the FROM and WHERE clauses.
func (db *DB) queryParked(ctx context.Context, q Queryer, columns, from string, args []any) ([]ParkedEntry, error) {
	var entries []ParkedEntry
	var current ParkedEntry                              // only its ID and Waits are set
	pieces := make([]sql.RawBytes, len(current.texts())) // of each text, from the current row
	joined := make([]strings.Builder, len(pieces))       // from all of the entry's rows so far
	addPart := func() {
		isFirstPart := len(entries) == 0 || entries[len(entries)-1].ID != current.ID
		if isFirstPart {
			entries = append(entries, current)
			clear(joined)
		}
		for i, text := range entries[len(entries)-1].texts() {
			joined[i].Write(pieces[i])
			*text = joined[i].String()
		}
	}

	text := "SELECT id, waits, " + columns + from + " ORDER BY id, part" + unlimited
	fields := append([]any{&current.ID, &current.Waits}, pointersTo(pieces)...)
	err := query(ctx, q, scanEach(addPart, fields...), db.server.rewritePlaceholders(text), args...)
	return entries, wrapError("read lockkeeper_parked", err)
}
