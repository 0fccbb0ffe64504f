package dialect

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// Losses returns sentences about the columns that keep less of a value without an error, or read it in
// another way, and about the key columns that can take different keys as equal.
func (db *DB) Losses(ctx context.Context, q Queryer, t *Table) ([]string, error) {
	p, f, err := db.look(ctx, q, t)
	if err != nil {
		return nil, err
	}
	var list []string
	for i, c := range p.columns {
		has := f.column(db.server, c.Name)
		if form := p.fits[i].form; has == nil || form == asHex || form == asDatetime {
			continue
		}
		typ := cmp.Or(has.full, has.typ)
		whats := []string{db.loses(c.Type, typ, p.fits[i].rounding)}
		if tick := p.fits[i].tick; tick > time.Microsecond {
			whats[0] = fmt.Sprintf("keeps times in steps of %s: a key with a time between them is parked", tick)
		}
		if i >= len(t.Key) {
			whats = append(whats, db.misreads(c.Type, typ))
		}
		for _, what := range whats {
			if what != "" {
				list = append(list, fmt.Sprintf("the column %q of the table %q is %s, and %s", c.Name, t.Name, has.typ, what))
			}
		}
	}
	for _, err := range db.unfit(p, f, len(t.Key)) {
		if isVagueKey(err) {
			list = append(list, err.Error())
		}
	}
	return list, nil
}

func (db *DB) loses(t value.Type, typ string, rounding exactNumber) string {
	base, size, _ := declared(typ)
	if _, is := db.server.(sqlite); is {
		return respelledOnSQLite(t, strings.ToLower(base), size)
	}
	digits, number := floatDigits[base], numberOf(typ)
	_, whole := db.server.(postgres) // on PostgreSQL, a time without a length has 6 digits after the point
	switch {
	case t.Kind == value.Timestamp && base == "date":
		return "keeps the day only: give it a type with the time"
	case (t.Kind == value.Timestamp || t.Kind == value.Text) && (base == "datetime" || base == "timestamp" || base == "time") && size < 6 && !(whole && size < 0):
		return fmt.Sprintf("cuts or rounds seconds to %d digits after the point: give it 6 digits", max(size, 0))
	case t.Kind == value.Float64 && number.precision > 0 && rounding.precision == 0:
		return fmt.Sprintf("rounds numbers to %d digits after the point: give it more, or write its type in the mapping", number.scale)
	case rounding.inJSON:
		return "keeps about 15 digits of a number that is no 64-bit integer: a key with more is parked"
	case rounding.precision > 0:
		return fmt.Sprintf("has no room for more than %d digits after the point: a key with more is parked; %s", number.scale, number.remedy())
	case digits > 0 && mostDigits(t) > digits:
		return fmt.Sprintf("keeps %d digits of a number: give it a type with more", digits)
	}
	return ""
}

// respelledOnSQLite finds columns in which an application probably has another spelling than the flush writes. SQLite
// has no types for times and UUIDs (https://www.sqlite.org/datatype3.html), so it compares the texts.
func respelledOnSQLite(t value.Type, base string, size int) string {
	const remedy = ": if the application writes them in another way, map the column as text"
	switch {
	case t.Kind == value.Timestamp && (base == "datetime" || base == "timestamp"):
		return "gets times as texts such as 2006-01-02T15:04:05.000000Z" + remedy
	case t.Kind == value.UUID && size == 32:
		return "gets UUIDs with dashes" + remedy
	}
	return ""
}

// misreads finds columns that read a text as a date by rules of their own: PostgreSQL's timestamp ignores an
// offset (https://www.postgresql.org/docs/current/datatype-datetime.html).
func (db *DB) misreads(t value.Type, typ string) string {
	if _, is := db.server.(sqlite); is || t.Kind != value.Text {
		return ""
	}
	switch base, _, _ := declared(typ); base {
	case "date":
		return "can read a text as another day than it means: write date in the mapping"
	case "datetime", "timestamp":
		return "can read a text as another time than it means: write timestamp in the mapping"
	}
	return ""
}

// mostDigits returns how many digits of a number the type keeps, and 0 for other types.
func mostDigits(t value.Type) int {
	switch t.Kind {
	case value.Decimal:
		return t.Precision
	case value.Int64, value.Uint64, value.Text:
		return 19
	case value.Float64:
		return 15
	}
	return 0
}

// floatDigits are the digits that each type of floats keeps.
var floatDigits = map[string]int{"real": 6, "float": 6, "double": 15}

// An exactNumber is the type of a column that rounds numbers to scale digits after the point, without an
// error. The zero value is any other type.
type exactNumber struct {
	precision, scale int
	inJSON           bool // the type is MySQL's JSON, which rounds numbers to floats
}

func numberOf(typ string) exactNumber {
	base, size, scale := declared(typ)
	switch {
	case integerBits[base] > 0:
		return exactNumber{precision: 19}
	case base == "money":
		return exactNumber{precision: 19, scale: 2}
	case size > 0 && (floatDigits[base] > 0 || base == "numeric" || base == "decimal"):
		return exactNumber{precision: size, scale: scale}
	}
	return exactNumber{}
}

// rounding returns the column's type if it would round exact numbers of the mapping's type. A float64 is
// not exact, and is rounded anyway.
func (db *DB) rounding(t value.Type, c *foundColumn) exactNumber {
	n := numberOf(cmp.Or(c.full, c.typ))
	_, isAny := db.server.(sqlite) // SQLite keeps all digits, whatever the name of the type
	switch t.Kind {
	case value.Text, value.Bytes, value.JSON, value.Decimal:
		if _, is := db.server.(mysql); is && c.typ == "json" { // MariaDB's is a text
			return exactNumber{inJSON: true}
		}
		if !isAny && (t.Kind != value.Decimal || t.Scale > n.scale) {
			return n
		}
	}
	return exactNumber{}
}

// rounded returns the number in a value that the type would round, or "".
func (n exactNumber) rounded(v any) string {
	if n == (exactNumber{}) {
		return ""
	}
	text := value.Spell(v)
	if n.inJSON {
		return value.RoundedInJSON(text)
	}
	for part := range strings.FieldsFuncSeq(text, func(r rune) bool { return strings.ContainsRune(`{,}" `, r) }) {
		if value.LosesDigits(part, n.scale) {
			return part
		}
	}
	return ""
}

// misfit returns why the type would round a value, or "".
func (n exactNumber) misfit(v any, typ string) string {
	number := n.rounded(v)
	switch {
	case number == "":
		return ""
	case n.inJSON:
		return fmt.Sprintf("%s has more digits than %s keeps: write the number as a text in quotes", value.Show(number), typ)
	}
	return fmt.Sprintf("%s has more digits after the point than %s keeps: %s", value.Show(number), typ, n.remedy())
}

func (n exactNumber) remedy() string {
	return fmt.Sprintf(`give the column more, or write "decimal(%d,%d)" with scale: round in the mapping`, min(n.precision, value.MaxPrecision), n.scale)
}

// checkPlaces refuses numbers that their columns would round.
func (p *plan) checkPlaces(rows [][]any) error {
	for i, f := range p.fits {
		if f.rounding == (exactNumber{}) {
			continue
		}
		for _, row := range rows {
			if i >= len(row) {
				continue
			}
			if number := f.rounding.rounded(row[i]); number != "" {
				return fmt.Errorf("%w: the column %q would round %s", errValue, p.columns[i].Name, value.Show(number))
			}
		}
	}
	return nil
}
