package dialect

import (
	"context"
	"database/sql"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// maxMatched keeps a CASE short, because the server goes through it for each row. Numbers are compared fastest.
func (mysql) maxMatched(p *plan) int {
	const maxArguments = 30000
	key, rows := p.table.Key, mostParents
	if len(key) == 1 && isNumber(key[0].Type.Kind) {
		rows = 250
	}
	return max(1, min(rows, maxArguments/((len(key)+1)*len(p.columns))))
}

// caseOfKey returns an expression that has result(n) for the row of the n-th key. Unlike a join with a list of
// rows, it compares the keys in the types and collations of their columns.
func (mysql) caseOfKey(p *plan, keys int, result func(n int) string) string {
	var b strings.Builder
	b.WriteString("CASE")
	when := " WHEN " + strings.Join(p.key(len(p.table.Key)), " = ? AND ") + " = ? THEN "
	if len(p.table.Key) == 1 {
		b.WriteString(" " + p.names[0])
		when = " WHEN ? THEN "
	}
	for n := range keys {
		b.WriteString(when + result(n))
	}
	return b.String() + " END"
}

// mergeText casts values that are sent as texts, which the server would add as floats and compare as texts.
func (mysql) mergeText(p *plan, i int, sent string) string {
	switch c := p.columns[i]; {
	case !c.Merge.Computes():
	case c.Type.Kind == value.Decimal, c.Type.Kind == value.Uint64:
		sent = fmt.Sprintf("CAST(%s AS DECIMAL(65,%d))", sent, c.Type.Scale)
	case p.fits[i].isExact:
		sent = "CAST(" + sent + " AS DECIMAL(65,30))"
	case c.Type.Kind == value.Timestamp:
		sent = "CAST(" + sent + " AS DATETIME(6))"
	case c.Type.Kind == value.Date:
		sent = "CAST(" + sent + " AS DATE)"
	}
	return p.mergeText(i, sent)
}

func (s mysql) updateText(p *plan, rows int) string {
	return s.updateFrom(p, rows, s.caseOfKey(p, rows, func(int) string { return "?" }))
}

// With keys that are ascending integers, a first CASE finds the range of a row, and a second one its value. That
// saves a sixth of MariaDB's time, and allows more rows in a statement.
const rangeKeys, maxRangedRows, maxRangedCases = 24, 500, 20

// hasAscendingIntegers reports whether the server gets the keys as integers, and in their order.
func (s mysql) hasAscendingIntegers(p *plan, rows [][]any) bool {
	var sent []any
	previous := int64(math.MinInt64)
	for _, row := range rows {
		sent = s.arrange(p, sent[:0], row[:1])
		key, isInteger := sent[0].(int64)
		if !isInteger || key < previous {
			return false
		}
		previous = key
	}
	return len(p.table.Key) == 1
}

// caseOfRanges takes the last key of each range before the arguments of its caseOfKey.
func (s mysql) caseOfRanges(p *plan, rows int) string {
	text := "CASE"
	for ; rows > 0; rows -= rangeKeys {
		text += " WHEN " + p.names[0] + " <= ? THEN " + s.caseOfKey(p, min(rows, rangeKeys), func(int) string { return "?" })
	}
	return text + " END"
}

// updateFrom returns an UPDATE in which the expression sent picks each value.
func (s mysql) updateFrom(p *plan, rows int, sent string) string {
	return s.beginStatement(p, "UPDATE") + p.name + " SET " + p.assignments(s, "?", func(i int) string { return s.mergeText(p, i, sent) }) +
		" WHERE " + p.matchParents(len(p.table.Key), rows)
}

func (s mysql) update(ctx context.Context, tx *sql.Tx, p *plan, rows [][]any, version int64) (int64, error) {
	key, width := len(p.table.Key), len(p.columns)
	var cases []int // the column of each CASE
	for i := key; i < width; i++ {
		cases = append(cases, i)
		if p.columns[i].Merge == value.Max { // plan.mergeText has the value twice
			cases = append(cases, i)
		}
	}
	most := min(len(rows), s.maxMatched(p))
	isRanged := len(rows) > rangeKeys && len(cases) <= maxRangedCases && s.hasAscendingIntegers(p, rows)
	if isRanged {
		most = min(len(rows), maxRangedRows)
	}
	values, args := make([]any, 0, most*width), make([]any, 0, most*(key+1)*(len(cases)+1))
	return sumGroups(rows, most, mostPacket/(len(cases)+1), func(rows [][]any) (sql.Result, error) {
		values, args = values[:0], args[:0]
		for _, row := range rows {
			values = s.arrangeWritten(p, values, row)
		}
		for _, i := range cases {
			for n := range rows {
				if isRanged && n%rangeKeys == 0 {
					args = append(args, values[(min(n+rangeKeys, len(rows))-1)*width])
				}
				args = append(append(args, values[n*width:][:key]...), values[n*width+i])
			}
		}
		args = append(args, p.versionArgs(version)...)
		for n := range rows {
			args = append(args, values[n*width:][:key]...)
		}
		text := p.text(textKey{what: "update", rows: len(rows), flag: isRanged}, func() string {
			if isRanged {
				return s.updateFrom(p, len(rows), s.caseOfRanges(p, len(rows)))
			}
			return s.updateText(p, len(rows))
		})
		if size(rows[0]) > mostPacket {
			return execPrepared(ctx, tx, text, args)
		}
		return tx.ExecContext(ctx, text, args...)
	})
}

// lookUpText always locks, because with REPEATABLE READ only a locking read sees the newest rows.
func (s mysql) lookUpText(p *plan, keys int, forUpdate bool) string {
	key, lock := len(p.table.Key), " LOCK IN SHARE MODE"
	if forUpdate {
		lock = " FOR UPDATE"
	}
	return s.beginStatement(p, "SELECT") + list(append([]string{s.caseOfKey(p, keys, strconv.Itoa)}, s.selected(p)[key:]...)) +
		" FROM " + p.name + " WHERE " + p.matchParents(key, keys) + lock
}

func (s mysql) lookUp(ctx context.Context, q Queryer, p *plan, keys [][]any, forUpdate bool, take func(*sql.Rows) error) error {
	args := make([]any, 0, 2*len(keys)*len(keys[0]))
	for _, key := range keys {
		args = s.arrange(p, args, key)
	}
	text := p.text(textKey{what: "look up", rows: len(keys), flag: forUpdate}, func() string { return s.lookUpText(p, len(keys), forUpdate) })
	return query(ctx, q, take, text, append(args, args...)...)
}

// listKeys keeps apart the texts with a character that the column lacks, which CONVERT makes a question mark.
func (s mysql) listKeys(p *plan, i int, rows [][]any) (from, equal string, args []any, err error) {
	selects := make([]string, len(rows))
	for n, row := range rows {
		selects[n], args = "SELECT "+strconv.Itoa(n)+" AS n, ? AS k", append(args, row[i])
	}
	set, _, _ := strings.Cut(p.fits[i].collate, "_")
	converted := "CONVERT(k USING " + set + ")"
	return strings.Join(selects, " UNION ALL "),
		converted + " COLLATE " + s.quote(p.fits[i].collate) + ", HEX(CONVERT(" + converted + " USING utf8mb4)) = HEX(k)", args, nil
}
