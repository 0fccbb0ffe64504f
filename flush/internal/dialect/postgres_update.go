package dialect

import (
	"context"
	"database/sql"
	"math"
	"strconv"
	"strings"
)

func (postgres) maxMatched(*plan) int { return math.MaxInt }

// sentRows returns the rows of the arrays of the first columns, with the columns c0, c1 and so on and their
// number n, and the condition that joins them with the table.
func (s postgres) sentRows(p *plan, width int) (from, match string) {
	arrays := s.params(p, len(p.table.Key))
	var names, terms []string
	for i := range width {
		names = append(names, "c"+strconv.Itoa(i))
		if i < len(p.table.Key) {
			terms = append(terms, p.stored(i)+" = "+p.fits[i].dropZone("lockkeeper_new."+names[i]))
		} else {
			arrays = append(arrays, s.param(p, i)+"[]")
		}
	}
	for i := 0; p.isUnique && i < len(arrays); i++ { // a planner that sees many keys would read the whole table
		arrays[i] = "(SELECT " + arrays[i] + ")"
	}
	return "unnest(" + list(arrays) + ") WITH ORDINALITY AS lockkeeper_new(" + list(names) + ", n)", strings.Join(terms, " AND ")
}

func (s postgres) updateText(p *plan, _ int) string {
	from, match := s.sentRows(p, len(p.columns))
	set := p.assignments(s, "$"+strconv.Itoa(len(p.columns)+1)+"::bigint", func(i int) string {
		return p.mergeText(i, p.fits[i].convert("lockkeeper_new.c"+strconv.Itoa(i)))
	})
	return "UPDATE " + p.name + " SET " + set + "\nFROM " + from + "\nWHERE " + match
}

func (s postgres) update(ctx context.Context, tx *sql.Tx, p *plan, rows [][]any, version int64) (int64, error) {
	return s.sendRows(ctx, tx, p, p.text(textKey{what: "update"}, func() string { return s.updateText(p, 0) }), rows, version)
}

// lookUpText takes the lock that an update takes, which lets others insert rows that refer to this one.
func (s postgres) lookUpText(p *plan, _ int, forUpdate bool) string {
	key := len(p.table.Key)
	from, match := s.sentRows(p, key)
	text := "SELECT " + list(append([]string{"lockkeeper_new.n - 1"}, s.selected(p, len(p.columns))[key:]...)) +
		" FROM " + from + " JOIN " + p.name + " ON " + match
	if forUpdate {
		text += " ORDER BY lockkeeper_new.n FOR NO KEY UPDATE"
	}
	return text
}

func (s postgres) lookUp(ctx context.Context, q Queryer, p *plan, keys [][]any, forUpdate bool, take func(*sql.Rows) error) error {
	args, err := arrays(p.table.Key, keys)
	if err != nil {
		return err
	}
	return query(ctx, q, take, p.text(textKey{what: "look up", flag: forUpdate}, func() string { return s.lookUpText(p, 0, forUpdate) }), args...)
}

// listKeys begins with the column itself, which gives the list its collation.
func (s postgres) listKeys(p *plan, i int, rows [][]any) (from, equal string, args []any, err error) {
	values := make([][]any, len(rows))
	for n, row := range rows {
		values[n] = row[i : i+1]
	}
	args, err = arrays(p.columns[i:i+1], values)
	return "SELECT 0 AS n, " + p.names[i] + " AS k FROM " + p.name + " WHERE false UNION ALL SELECT n - 1, " + p.fits[i].convert("v") +
		" FROM unnest($1::" + s.sent(p, i) + "[]) WITH ORDINALITY AS u(v, n)", "k", args, err
}
