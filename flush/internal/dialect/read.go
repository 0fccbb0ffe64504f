package dialect

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// Read returns the rows whose first key columns are one of parents, ordered by
// value.Compare of their keys. Each has its key values, then its column values, as
// value.Type.FromDB returns them, or an Unreadable. The parents are distinct, and have the
// same length. If the rows of several parents have more than most bytes, the error matches
// ErrTooLarge, and the connection is given up.
func (db *DB) Read(ctx context.Context, q Queryer, t *Table, parents [][]any, most int) ([][]any, error) {
	if err := t.checkParents(parents); err != nil || len(parents) == 0 {
		return nil, err
	}
	var out [][]any
	err := db.withPlan(ctx, q, t, "read", func(q Queryer, p *plan) (err error) {
		out, err = readRows(ctx, q, p, parents, 0, most)
		return err
	})
	if db.server.lacksCharacter(err) {
		out, err = db.readAround(ctx, q, t, parents, most, err)
	}
	if err != nil {
		return nil, err
	}
	key := len(t.Key)
	slices.SortStableFunc(out, func(a, b []any) int { return slices.CompareFunc(a[:key], b[:key], value.Compare) })
	return out, nil
}

// readAround reads around the parents with a character that the database lacks. They have no rows.
func (db *DB) readAround(ctx context.Context, q Queryer, t *Table, parents [][]any, maxBytes int, refusal error) ([][]any, error) {
	if len(parents) > 1 {
		return ReadHalves(parents, func(half [][]any) ([][]any, error) { return db.Read(ctx, q, t, half, maxBytes) })
	}
	err := db.withPlan(ctx, q, t, "read", func(q Queryer, p *plan) error {
		_, err := readRows(ctx, q, p.onlyKeys, parents, 0, maxBytes)
		return err
	})
	if db.server.lacksCharacter(err) {
		return nil, nil
	}
	return nil, refusal // the character is in a stored value
}

// Keys returns up to limit parents: the distinct first t.Parent key values of the rows, after
// the parent after, or from the start if it is nil. They are in the database's own order, which
// may differ from value.Compare. To walk through the table, pass the last one as the next
// after.
func (db *DB) Keys(ctx context.Context, q Queryer, t *Table, after []any, limit int) ([][]any, error) {
	switch {
	case len(after) != 0 && len(after) != t.Parent:
		return nil, fmt.Errorf("flush: table %q: keys after %d values, not %d", t.Name, len(after), t.Parent)
	case limit < 1:
		return nil, errors.New("flush: a limit below 1")
	}
	var out [][]any
	err := db.withPlan(ctx, q, t, "read the keys of", func(q Queryer, p *plan) error {
		return p.server.listParents(ctx, q, p, after, limit, func(rows *sql.Rows) error {
			row, err := p.scanRow(rows, t.Parent)
			out = append(out, row)
			return err
		})
	})
	return out, err
}

// LookUp returns for each of rows the table's row that Apply would change, or nil. A table that is only inserted
// into gives only the key. LookUp takes no locks, and returns ErrTooLarge as Read does.
func (db *DB) LookUp(ctx context.Context, q Queryer, t *Table, rows [][]any, maxBytes int) (stored [][]any, err error) {
	err = db.withPlan(ctx, q, t, "read", func(q Queryer, p *plan) (err error) {
		stored, err = lookUpRows(ctx, q, p, rows, noLock, maxBytes)
		return err
	})
	if err == nil || db.Classify(err, db.server.guessCode) != BadRow {
		return stored, err
	}
	if len(rows) == 1 { // no row has a key that its column refuses
		return [][]any{nil}, nil
	}
	return ReadHalves(rows, func(half [][]any) ([][]any, error) { return db.LookUp(ctx, q, t, half, maxBytes) })
}

// HasOnlyDefaults reports whether a table has rows, and a column has nothing in them but NULL and one default: that of the
// table, or that of the mapping. It returns false if it can't tell.
func (db *DB) HasOnlyDefaults(ctx context.Context, q Queryer, t *Table, column string, ofMapping any) bool {
	p, err := db.renewPlan(ctx, q, t)
	if err != nil || p.findColumn(column) == nil {
		return false
	}
	name := p.server.quote(column)
	values, err := queryColumn[string](ctx, q, "SELECT "+name+" FROM "+p.name+" WHERE "+name+" IS NOT NULL LIMIT 500")
	if err != nil {
		return false
	}
	if len(values) == 0 {
		some, _ := queryColumn[int](ctx, q, "SELECT 1 FROM "+p.name+" LIMIT 1")
		return len(some) > 0
	}
	isDefault := p.findColumn(column).hasDefault || (ofMapping != nil && !isAbsent(ofMapping) && values[0] == value.Spell(ofMapping))
	return isDefault && len(slices.Compact(values)) == 1
}

// readRows is Read for the columns of a plan, in any order, and without the rows of the version except.
func readRows(ctx context.Context, q Queryer, p *plan, parents [][]any, except int64, maxBytes int) (out [][]any, err error) {
	if len(parents) == 0 {
		return nil, nil
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	err = p.server.readRows(ctx, q, p, parents, except, func(rows *sql.Rows) error {
		row, err := p.scanRow(rows, len(p.columns))
		out = append(out, row)
		maxBytes -= sizeOf(row)
		if maxBytes < 0 && len(parents) > 1 {
			stop() // otherwise the driver would read the rest, only to discard it
			return ErrTooLarge
		}
		return err
	})
	return out, err
}

// lookUpRows is LookUp for a plan. It can lock the rows.
func lookUpRows(ctx context.Context, q Queryer, p *plan, rows [][]any, lock rowLock, maxBytes int) ([][]any, error) {
	stored := make([][]any, len(rows))
	return stored, matchRows(ctx, q, p.lookupPlan(), rows, lock, func(n int, row []any) error {
		if stored[n] != nil && lock == updateLock {
			return refuseSeveralRows(p, row)
		}
		stored[n] = slices.Clone(row)
		maxBytes -= sizeOf(row)
		if maxBytes < 0 && len(rows) > 1 {
			return ErrTooLarge
		}
		return nil
	})
}

// matchRows calls visit with each row of the table that has the key of the n-th of rows, in the columns of p. The database
// compares the keys. visit must not keep the slice stored.
func matchRows(ctx context.Context, q Queryer, p *plan, rows [][]any, lock rowLock, visit func(n int, stored []any) error) error {
	key := len(p.table.Key)
	keys := lists.Map(rows, func(row []any) []any { return row[:key] })
	var start int
	var place int64
	stored, into := make([]any, len(p.columns)), []any{&place}
	for i := key; i < len(stored); i++ {
		into = append(into, &stored[i])
	}
	maxKeys, maxBytes := p.server.maxMatched(p, lock)
	return forEachGroup(keys, maxKeys, maxBytes, func(keys [][]any) error {
		defer func() { start += len(keys) }()
		var places map[int64]int64
		if p.server.returnsKey(p) {
			places = make(map[int64]int64, len(keys))
			for n, key := range slices.Backward(keys) {
				if id, isInteger := key[0].(int64); isInteger {
					places[id] = int64(n)
				}
			}
		}
		return p.server.lookUpRows(ctx, q, p, keys, lock, func(found *sql.Rows) error {
			if err := found.Scan(into...); err != nil {
				return err
			}
			if places != nil {
				place = places[place]
			}
			copy(stored, keys[place])
			for i := key; i < len(stored); i++ {
				stored[i] = p.decodeValue(i, stored[i])
			}
			return visit(start+int(place), stored)
		})
	})
}

// scanRow returns the values of a row that has the first width columns.
func (p *plan) scanRow(rows *sql.Rows, width int) ([]any, error) {
	row, into := make([]any, width), make([]any, width)
	for i := range row {
		into[i] = &row[i]
	}
	if err := rows.Scan(into...); err != nil {
		return nil, err
	}
	for i, v := range row {
		row[i] = p.decodeValue(i, v)
	}
	return row, nil
}

// decodeValue converts what the driver has returned for the i-th column to the mapping's type, or to an Unreadable.
func (p *plan) decodeValue(i int, v any) any {
	t, inKey, raw := p.columns[i].Type, i < len(p.table.Key), v
	if b, ok := v.([]byte); ok && t.Kind != value.Bytes {
		raw = string(b)
	}
	got, err := t.FromDB(v)
	text, isText := raw.(string)
	if t.Kind == value.Timestamp || t.Kind == value.Bool || (t.Kind == value.UUID && len(text) == 16) { // the key has another format than in Redis
		isText = false
	}
	if wall, isTime := got.(time.Time); err == nil && inKey && isTime && isSkipped(wall, p.fits[i].storedIn) {
		return Unreadable{Text: value.Show(raw), raw: p.server.encodeArgument(localTime{wall})} // its moment is that of another row
	}
	usual := got
	if p.fits[i].isHex {
		usual = p.fits[i].encodeValue(got)
	}
	// If the database compares a key as a text, another format is another row, which would not
	// be found again with the usual format.
	if err == nil && !(inKey && isText && text != value.Spell(usual)) {
		return value.FromWallClock(got, p.fits[i].storedIn)
	}
	return Unreadable{Text: value.Show(raw), raw: raw}
}
