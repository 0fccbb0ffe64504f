package dialect

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// Respells reports whether a column of the table may spell a value in another way than Redis, as TIME
// has 09:30:00 for 09:30. It reports true while the columns are not known.
func (db *DB) Respells(t *Table) bool {
	p, err := db.plan(t)
	if err != nil {
		return false
	}
	for _, f := range p.fits[len(t.Key):] {
		if f.same != "" {
			return true
		}
	}
	return p.learned.IsZero()
}

// Respell replaces a value that was read by the wanted one if the database says that its column only
// spells it in another way. The rows of want and have are pairs with the same key.
func (db *DB) Respell(ctx context.Context, q Queryer, t *Table, want, have [][]any) error {
	p, err := db.known(ctx, q, t)
	if err != nil {
		return err
	}
	for i := len(t.Key); i < len(p.columns); i++ {
		if p.fits[i].same == "" {
			continue
		}
		var wanted, read [][]any
		for n := range want {
			if a, b := want[n][i], have[n][i]; a != nil && b != nil && !value.Equal(a, b) {
				wanted, read = append(wanted, want[n]), append(read, have[n])
			}
		}
		if err := db.respell(ctx, q, p, i, wanted, read); err != nil {
			return fmt.Errorf("compare with the column %q of the table %q: %w", p.columns[i].Name, t.Name, err)
		}
	}
	return nil
}

// respell handles one column. If the database refuses a value, it does not have it, and respell finds the
// other values by halving.
func (db *DB) respell(ctx context.Context, q Queryer, p *plan, i int, want, have [][]any) error {
	n := len(want)
	if n == 0 || ctx.Err() != nil {
		return ctx.Err()
	}
	var same []bool
	err := db.WithSettings(ctx, q, func(q Queryer) (err error) {
		same, err = db.server.same(ctx, q, p, i, want)
		return err
	})
	if _, inTx := q.(*sql.Tx); err != nil && inTx {
		return err // it may have ended the transaction
	}
	if err != nil && n == 1 {
		return query(ctx, q, func(*sql.Rows) error { return nil }, "SELECT 1") // fails if the value was not the cause
	}
	if err != nil {
		if err := db.respell(ctx, q, p, i, want[:n/2], have[:n/2]); err != nil {
			return err
		}
		return db.respell(ctx, q, p, i, want[n/2:], have[n/2:])
	}
	for n, is := range same {
		if is {
			have[n][i] = want[n][i]
		}
	}
	return nil
}

// same compares with the rows of the table, by their whole key.
func (s postgres) same(ctx context.Context, q Queryer, p *plan, i int, want [][]any) ([]bool, error) {
	key := len(p.table.Key)
	columns := append(slices.Clone(p.table.Key), p.columns[i])
	rows := make([][]any, len(want))
	for n, row := range want {
		rows[n] = append(slices.Clone(row[:key]), row[i])
	}
	args, err := arrays(columns, rows)
	if err != nil {
		return nil, err
	}
	names, terms := "", make([]string, key)
	for k := range terms {
		name := "k" + strconv.Itoa(k)
		names += name + ", "
		terms[k] = "t." + p.names[k] + " = " + p.fits[k].dropZone("u."+name)
	}
	same := make([]bool, 0, len(want))
	err = query(ctx, q, func(rows *sql.Rows) error {
		var is bool
		err := rows.Scan(&is)
		same = append(same, is)
		return err
	}, "SELECT coalesce("+p.fits[i].same+", false) FROM unnest("+list(s.params(p, key))+", $"+strconv.Itoa(key+1)+"::"+s.sent(p, i)+
		"[]) WITH ORDINALITY AS u("+names+"want, n) LEFT JOIN "+p.name+" AS t ON "+strings.Join(terms, " AND ")+" ORDER BY u.n", args...)
	return same, err
}

// same compares with the rows of the table, by their whole key.
func (s mysql) same(ctx context.Context, q Queryer, p *plan, i int, want [][]any) ([]bool, error) {
	f := &p.fits[i]
	one := "(SELECT " + f.same + " FROM " + p.name + " WHERE " + p.matchParents(len(p.table.Key), 1) + ")"
	same := make([]bool, 0, len(want))
	err := cut(want, mostParents, mostPacket, func(want [][]any) error {
		var args []any
		for _, row := range want {
			v := s.argument(f.argument(row[i]))
			if text, is := v.(string); is && f.number && !isNumeral(text) {
				v = nil
			}
			args = s.arrange(p, append(args, v), row[:len(p.table.Key)])
		}
		return query(ctx, q, func(rows *sql.Rows) error {
			found, into := make([]sql.NullBool, len(want)), make([]any, len(want))
			for n := range found {
				into[n] = &found[n]
			}
			err := rows.Scan(into...)
			for _, is := range found {
				same = append(same, is.Bool)
			}
			return err
		}, s.beginStatement(p, "SELECT")+repeated(one, len(want)), args...)
	})
	return same, err
}

func isNumeral(text string) bool {
	_, err := value.Type{Kind: value.Float64}.Convert(text, value.Rules{})
	return err == nil
}

// same is never called: a column that would change a value does not fit its mapping.
func (sqlite) same(context.Context, Queryer, *plan, int, [][]any) ([]bool, error) { return nil, nil }
