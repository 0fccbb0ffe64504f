package dialect

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// An Unreadable is a value in the database that its column's type can't have: another
// program has written it, or the column has another type. It equals no value that Convert
// returns. The methods of DB accept it as a part of a key.
type Unreadable struct {
	Text string // for people

	raw any // a string, a number or a time
}

// String shows the value, and that it is unreadable.
func (u Unreadable) String() string { return u.Text + " (unreadable)" }

// ErrTooLarge means that the rows of several parents have more bytes than allowed.
var ErrTooLarge = errors.New("the rows are too large to be read together")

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
		out, err = db.readRows(ctx, q, p, parents, 0, most)
		return err
	})
	if lacksCharacter(err) {
		out, err = db.readHalves(ctx, q, t, parents, most, err)
	}
	if err != nil {
		return nil, err
	}
	key := len(t.Key)
	slices.SortStableFunc(out, func(a, b []any) int { return slices.CompareFunc(a[:key], b[:key], value.Compare) })
	return out, nil
}

// readHalves reads around the parents with a character that the database lacks. They have no rows.
func (db *DB) readHalves(ctx context.Context, q Queryer, t *Table, parents [][]any, most int, refusal error) ([][]any, error) {
	if len(parents) == 1 {
		err := db.withPlan(ctx, q, t, "read", func(q Queryer, p *plan) error {
			_, err := db.readRows(ctx, q, p.onlyKeys, parents, 0, most)
			return err
		})
		if lacksCharacter(err) {
			return nil, nil
		}
		return nil, refusal // the character is in a stored value
	}
	first, err := db.Read(ctx, q, t, parents[:len(parents)/2], most)
	if err != nil {
		return nil, err
	}
	second, err := db.Read(ctx, q, t, parents[len(parents)/2:], most)
	return append(first, second...), err
}

// readRows is Read for the columns of a plan, in any order, and without the rows of the version except.
func (db *DB) readRows(ctx context.Context, q Queryer, p *plan, parents [][]any, except int64, most int) (out [][]any, err error) {
	if len(parents) == 0 {
		return nil, nil
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	err = db.server.read(ctx, q, p, parents, except, func(rows *sql.Rows) error {
		row, err := p.scan(rows, len(p.columns))
		out = append(out, row)
		if most -= size(row); most < 0 && len(parents) > 1 {
			stop() // otherwise the driver would read the rest, only to discard it
			return ErrTooLarge
		}
		return err
	})
	return out, err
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
		rows, err := db.server.keys(ctx, q, p, after, limit)
		if err != nil {
			return err
		}
		return each(rows, func(rows *sql.Rows) error {
			row, err := p.scan(rows, t.Parent)
			out = append(out, row)
			return err
		})
	})
	return out, err
}

// whereKeyed leaves out rows with NULL in the key, which a unique index allows. No key of Redis has such a row, and
// no comparison would find the rows after it.
func (p *plan) whereKeyed() string {
	return " WHERE " + strings.Join(p.key(p.table.Parent), " IS NOT NULL AND ") + " IS NOT NULL"
}

// query calls take for each row.
func query(ctx context.Context, q Queryer, take func(*sql.Rows) error, text string, args ...any) error {
	rows, err := q.QueryContext(ctx, text, args...)
	if err != nil {
		return err
	}
	return each(rows, take)
}

func each(rows *sql.Rows, take func(*sql.Rows) error) error {
	defer func() { _ = rows.Close() }()
	for rows.Next() {
		if err := take(rows); err != nil {
			return err
		}
	}
	return rows.Err()
}

// scan returns the values of a row that has the first width columns.
func (p *plan) scan(rows *sql.Rows, width int) ([]any, error) {
	row, into := make([]any, width), make([]any, width)
	for i := range row {
		into[i] = &row[i]
	}
	if err := rows.Scan(into...); err != nil {
		return nil, err
	}
	for i, v := range row {
		row[i] = p.readable(i, v)
	}
	return row, nil
}

func (p *plan) readable(i int, v any) any {
	t, inKey, raw := p.columns[i].Type, i < len(p.table.Key), v
	if b, ok := v.([]byte); ok && t.Kind != value.Bytes {
		raw = string(b)
	}
	got, err := t.FromDB(v)
	text, isText := raw.(string)
	if t.Kind == value.Timestamp || t.Kind == value.Bool || (t.Kind == value.UUID && len(text) == 16) { // the key is not spelled as in Redis
		isText = false
	}
	usual := got
	if p.fits[i].form == asHex {
		usual = p.fits[i].argument(got)
	}
	// If the database compares a key as a text, another spelling is another row, which would not
	// be found again with the usual spelling.
	if err == nil && !(inKey && isText && text != value.Spell(usual)) {
		return got
	}
	return Unreadable{Text: value.Show(raw), raw: raw}
}
