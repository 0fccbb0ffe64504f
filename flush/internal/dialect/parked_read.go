package dialect

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"
)

// EachParkedName calls visit for the newest entries that are not elements of lists, the newest first.
func (db *DB) EachParkedName(ctx context.Context, q Queryer, job string, limit int, visit func(id int64, key, name string, waits bool)) error {
	const newest = "SELECT id, redis_key, name, waits FROM lockkeeper_parked WHERE job = ? AND part = 0 AND kind <> ? ORDER BY id DESC LIMIT ?"
	return query(ctx, q, func(rows *sql.Rows) error {
		var e ParkedEntry
		if err := rows.Scan(&e.ID, &e.Key, &e.Name, &e.Waits); err != nil {
			return err
		}
		visit(e.ID, e.Key, e.Name, e.Waits)
		return nil
	}, db.server.rewritePlaceholders(newest), db.server.encodeBytes(job), db.server.encodeBytes("list"), limit)
}

// CountParked counts each mapping's parked entries after an ID, excluding those that are waiting. It also returns
// the highest ID counted.
func (db *DB) CountParked(ctx context.Context, q Queryer, job string, afterID int64) (counts map[string]int, lastID int64, err error) {
	const text = "SELECT substr(mapping, 1, 250), count(*), max(id) FROM lockkeeper_parked WHERE job = ? AND id > ? AND part = 0 AND waits = 0 GROUP BY 1"
	counts = make(map[string]int)
	err = query(ctx, q, func(rows *sql.Rows) error {
		var mapping string
		var count int
		var id int64
		if err := rows.Scan(&mapping, &count, &id); err != nil {
			return err
		}
		counts[mapping] += count
		lastID = max(lastID, id)
		return nil
	}, db.server.rewritePlaceholders(text+highRowLimit), db.server.encodeBytes(job), afterID)
	return counts, lastID, err
}

// ListParked returns the first entries after an ID, with at most 1025 bytes of each value.
func (db *DB) ListParked(ctx context.Context, q Queryer, job string, afterID int64, onlyWaiting bool, limit int) ([]ParkedEntry, error) {
	// Read only the start of the value, but all parts of the other fields.
	columns := strings.Replace(parkedTextColumns, "value", fmt.Sprintf("CASE WHEN part = 0 THEN substr(value, 1, %d) END", maxListedValue), 1)
	from := " FROM lockkeeper_parked WHERE job = ? AND id > ?"
	if onlyWaiting {
		from += " AND waits = 1"
	}
	// The limit counts entries, which can have several rows, so a subquery finds the ID of the last entry to return.
	lastID := "(SELECT max(id) FROM (SELECT id" + from + " AND part = 0 ORDER BY id LIMIT ?) AS listed)"
	name := db.server.encodeBytes(job)
	args := []any{name, afterID, name, afterID, max(limit, 0)}
	entries, err := queryParked(ctx, db.server, q, columns+from+" AND id <= "+lastID, args)
	for i, e := range entries {
		entries[i].Value = e.Value[:min(len(e.Value), maxListedValue)] // substr may count characters
	}
	return entries, err
}

// ReadParked reads complete entries for as many of the ascending ids as fit into maxBytes, and for at least one.
// done is the number of ids processed, including those that have no entry.
func (db *DB) ReadParked(ctx context.Context, q Queryer, job string, ids []int64, maxBytes int) (entries []ParkedEntry, done int, err error) {
	budget := readBudget{bytesLeft: maxBytes}
	for group := range slices.Chunk(ids, maxIDsPerStatement) {
		from, args := fromParked(db.server, job, group)
		sizes, err := queryMap[int64, int](ctx, q, db.server.rewritePlaceholders("SELECT id, size"+from+" AND part = 0"+unlimited), args...)
		if err != nil {
			return nil, 0, fmt.Errorf("read lockkeeper_parked: %w", err)
		}
		n := budget.spend(group, sizes)
		if n > 0 {
			from, args := fromParked(db.server, job, group[:n])
			more, err := queryParked(ctx, db.server, q, parkedTextColumns+from, args)
			if err != nil {
				return nil, 0, err
			}
			entries = append(entries, more...)
			done += n
		}
		if n < len(group) {
			break
		}
	}
	return entries, done, nil
}

// A readBudget limits the total size of the entries that ReadParked returns.
type readBudget struct {
	bytesLeft int
	hasEntry  bool // the first entry is accepted regardless of its size
}

// spend deducts the sizes of as many leading ids as fit, and returns their number.
func (b *readBudget) spend(ids []int64, sizes map[int64]int) int {
	for n, id := range ids {
		if b.hasEntry && sizes[id] > b.bytesLeft {
			return n
		}
		b.bytesLeft -= sizes[id]
		b.hasEntry = true
	}
	return len(ids)
}

// queryParked reads entries and reassembles their parts. selection is the select list for parkedTextColumns, followed by
// the FROM and WHERE clauses.
func queryParked(ctx context.Context, s server, q Queryer, selection string, args []any) ([]ParkedEntry, error) {
	var entries []ParkedEntry
	var head ParkedEntry // receives the ID and Waits of each row
	pieces := make([]sql.RawBytes, len(head.texts()))
	joined := make([]strings.Builder, len(head.texts()))
	dest := []any{&head.ID, &head.Waits}
	for i := range pieces {
		dest = append(dest, &pieces[i])
	}
	err := query(ctx, q, func(rows *sql.Rows) error {
		if err := rows.Scan(dest...); err != nil {
			return err
		}
		startsEntry := len(entries) == 0 || entries[len(entries)-1].ID != head.ID
		if startsEntry {
			entries = append(entries, head)
			clear(joined)
		}
		for i, text := range entries[len(entries)-1].texts() {
			joined[i].Write(pieces[i])
			*text = joined[i].String()
		}
		return nil
	}, s.rewritePlaceholders("SELECT id, waits, "+selection+" ORDER BY id, part"+unlimited), args...)
	return entries, wrapError("read lockkeeper_parked", err)
}
