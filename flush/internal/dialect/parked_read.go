package dialect

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"
)

// This file reads lockkeeper_parked. A large entry is split over several rows, called parts (see parked.go), so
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

	scan := func(rows *sql.Rows) error {
		var e ParkedEntry
		if err := rows.Scan(&e.ID, &e.Key, &e.Name, &e.Waits); err != nil {
			return err
		}
		visit(e.ID, e.Key, e.Name, e.Waits)
		return nil
	}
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
	scan := func(rows *sql.Rows) error {
		var mapping string
		var count int
		var maxID int64
		if err := rows.Scan(&mapping, &count, &maxID); err != nil {
			return err
		}
		counts[mapping] += count
		lastID = max(lastID, maxID)
		return nil
	}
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
	text := "SELECT id, waits, " + columns + from + " ORDER BY id, part" + unlimited
	assembler := newPartAssembler()
	err := query(ctx, q, assembler.scanPart, db.server.rewritePlaceholders(text), args...)
	return assembler.entries, wrapError("read lockkeeper_parked", err)
}

// A partAssembler joins rows that are sorted by ID and part into entries.
type partAssembler struct {
	entries []ParkedEntry

	// Each row is scanned into these fields, through the pointers in dest.
	id     int64
	waits  bool
	fields []assembledField // in the order of ParkedEntry.texts
	dest   []any
}

// An assembledField is one string field of the entry that is being read.
type assembledField struct {
	piece  sql.RawBytes    // from the current row
	joined strings.Builder // from all of the entry's rows so far
}

func newPartAssembler() *partAssembler {
	fieldCount := len(new(ParkedEntry).texts())
	a := &partAssembler{fields: make([]assembledField, fieldCount)}
	a.dest = []any{&a.id, &a.waits}
	for i := range a.fields {
		a.dest = append(a.dest, &a.fields[i].piece)
	}
	return a
}

func (a *partAssembler) scanPart(rows *sql.Rows) error {
	if err := rows.Scan(a.dest...); err != nil {
		return err
	}
	if len(a.entries) == 0 || a.lastEntry().ID != a.id {
		a.startEntry()
	}

	for i, text := range a.lastEntry().texts() {
		field := &a.fields[i]
		field.joined.Write(field.piece)
		*text = field.joined.String()
	}
	return nil
}

func (a *partAssembler) startEntry() {
	a.entries = append(a.entries, ParkedEntry{ID: a.id, Waits: a.waits})
	for i := range a.fields {
		a.fields[i].joined.Reset()
	}
}

func (a *partAssembler) lastEntry() *ParkedEntry { return &a.entries[len(a.entries)-1] }
