package dialect

import (
	"context"
	"database/sql"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

func (sqlite) maxMatched(p *plan) int { return max(1, mostBound/len(p.table.Key)) }

// sentColumn names a column of a list of VALUES. With the plus, a comparison converts it as it does an argument.
func (sqlite) sentColumn(i int) string { return "+lockkeeper_new.column" + strconv.Itoa(i+1) }

// collateKey returns the clause with which a key column is compared as in its unique index, or "".
func (s sqlite) collateKey(p *plan, i int) string {
	if p.fits[i].collate == "" {
		return ""
	}
	return " COLLATE " + s.quote(p.fits[i].collate)
}

// spellings returns SQL for the texts that the i-th column may have for a sent value, or nil if there is only one.
// A time can have a T and a zone or not, and a fraction of zero or not. A UUID may have got dashes from a mirror.
func (sqlite) spellings(p *plan, i int, sent string) []string {
	switch {
	case p.columns[i].Type.Kind == value.Timestamp:
		plain := "substr(replace(" + sent + ", 'T', ' ') || '.000000', 1, 26)"
		zoned := "replace(" + plain + ", ' ', 'T') || 'Z'"
		return []string{zoned, plain, "replace(" + zoned + ", '.000000', '')", "replace(" + plain + ", '.000000', '')"}
	case p.fits[i].form == asHex && p.table.KeepsRows:
		return []string{sent, strings.ReplaceAll("printf('%.8s-%.4s-%.4s-%.4s-%s', @, substr(@, 9), substr(@, 13), substr(@, 17), substr(@, 21))", "@", sent)}
	}
	return nil
}

// matchSent joins the table with a list of VALUES.
func (s sqlite) matchSent(p *plan) string {
	terms := make([]string, len(p.table.Key))
	for i := range terms {
		sent := s.sentColumn(i)
		terms[i] = p.stored(i) + " = " + sent + s.collateKey(p, i)
		if all := s.spellings(p, i, sent); all != nil {
			terms[i] = p.stored(i) + " IN (" + list(all) + ")"
		}
	}
	return strings.Join(terms, " AND ")
}

// exactMerges returns the conditions under which SQLite merges numbers exactly. It takes any text for a number, and
// makes a float of a sum that overflows. Apply notices a row that is left out, and merges it by itself.
func (sqlite) exactMerges(p *plan, sent func(i int) string) (terms []string) {
	for i, c := range p.columns {
		if c.Merge.Computes() {
			terms = append(terms, "coalesce("+p.stored(i)+", 0) < ''") // numbers come before texts
		}
		switch {
		case c.Merge != value.Add:
		case c.Type.Kind == value.Int64:
			terms = append(terms, "typeof("+p.mergeText(i, sent(i))+") = 'integer'")
		default:
			terms = append(terms, "abs("+p.mergeText(i, sent(i))+") < 9e999")
		}
	}
	return terms
}

// beginStatement overrides a table's own ON CONFLICT, which can drop a row or delete another one.
func (sqlite) beginStatement(p *plan, verb string) string {
	if p.resolvesConflicts {
		return verb + " OR ABORT "
	}
	return verb + " "
}

// updateText has the version in the list, where it is the last column.
func (s sqlite) updateText(p *plan, rows int) string {
	set := p.assignments(s, s.sentColumn(len(p.columns)), func(i int) string { return p.mergeText(i, s.sentColumn(i)) })
	return s.beginStatement(p, "UPDATE") + p.name + " SET " + set + " FROM (" + p.valuesText(s, rows) + ") AS lockkeeper_new WHERE " +
		strings.Join(append([]string{s.matchSent(p)}, s.exactMerges(p, s.sentColumn)...), " AND ")
}

func (s sqlite) update(ctx context.Context, tx *sql.Tx, p *plan, rows [][]any, version int64) (int64, error) {
	return s.sendRows(ctx, tx, p, rows, version, func(rows int) string {
		return p.text(textKey{what: "update", rows: rows}, func() string { return s.updateText(p, rows) })
	})
}

// numberedValues returns a list of rows that have width arguments, and then their number.
func (sqlite) numberedValues(rows, width int) string {
	items := make([]string, rows)
	for n := range items {
		items[n] = "(" + repeated("?", width) + ", " + strconv.Itoa(n) + ")"
	}
	return "VALUES " + list(items)
}

// lookUpText needs no lock, because the writers of SQLite do not overlap.
func (s sqlite) lookUpText(p *plan, keys int, _ bool) string {
	key := len(p.table.Key)
	text := "SELECT " + s.sentColumn(key)
	for i := key; i < len(p.columns); i++ {
		text += ", " + p.stored(i)
	}
	return text + " FROM (" + s.numberedValues(keys, key) + ") AS lockkeeper_new JOIN " + p.name + " ON " + s.matchSent(p)
}

func (s sqlite) lookUp(ctx context.Context, q Queryer, p *plan, keys [][]any, _ bool, take func(*sql.Rows) error) error {
	args := make([]any, 0, len(keys)*len(keys[0]))
	for _, key := range keys {
		args = s.arrange(p, args, key)
	}
	return query(ctx, q, take, p.text(textKey{what: "look up", rows: len(keys)}, func() string { return s.lookUpText(p, len(keys), false) }), args...)
}

// listKeys begins with the column itself, which gives the list its collation.
func (s sqlite) listKeys(p *plan, i int, rows [][]any) (from, equal string, args []any, err error) {
	for _, row := range rows {
		args = append(args, row[i])
	}
	return "SELECT " + p.stored(i) + " AS k, 0 AS n FROM " + p.name + " WHERE 0 UNION ALL SELECT * FROM (" + s.numberedValues(len(rows), 1) + ")",
		"k" + s.collateKey(p, i), args, nil
}
