package dialect

import (
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A fit says how values are written to a column, and read from it. The zero fit is for a column
// that keeps them unchanged.
type fit struct {
	column   *columnInfo // nil if the table lacks the column, or the database was not asked
	enforced sqlType     // that of column
	native   any         // what only the database's own files understand

	betterType string // what the mapping should have, if the column accepts no value of its type
	loss       string // what Losses says about the column, if its enforced type does not show it

	// same is SQL for whether the column has the wanted value. It is set if the column may format a value
	// in another way, such as 09:30:00 for 09:30, or round it.
	same string

	encode       func(v any) any // returns a value as the column needs it; nil if it needs no change
	isHex        bool            // UUIDs have no dashes
	isZoned      bool            // the column reads times in the zone of the statement
	needsUTC     bool            // in another zone, a statement would change the column's values
	keepsMoments bool            // the column's type says which moment a time is
	storedIn     *time.Location  // the zone whose digits the column gets, or nil
	roundsSums   bool            // the column makes floats of the mapping's exact numbers

	// The database would change values beyond these limits without an error.
	maxChars    int           // it cuts off more spaces
	minBytes    int           // it fills up shorter keys
	trimsSpaces bool          // it keeps no spaces at the end of a key
	tick        time.Duration // it rounds the times of a key to this
	rounding    exactNumber
	checkFormat func(column string, v any) string // see valueChecks: it takes a value for another one
}

// An ambiguity is a reason why a key column can take different keys as equal. The zero value is none.
type ambiguity struct {
	why, change string // change says how to change the column
	converts    bool   // a comparison converts the key, so that the text 7up may find the number 7
}

// ambiguousType returns ambiguity.why for a column whose type is the reason.
func ambiguousType(has *columnInfo) string {
	return "is of the type " + has.typ + ", for which keys that differ can be equal"
}

// newFit adds what follows from the column's enforced type to the database's own fit.
func newFit(info *tableInfo, c Column, inKey bool) fit {
	has := info.findColumn(c.Name)
	if has == nil {
		return fit{}
	}
	f := info.server.fitColumn(info, c, has, inKey)
	f.column, f.enforced = has, has.enforced
	f.rounding = has.enforced.findRounding(c)
	if has.enforced.family == floatFamily && c.Type.Kind != value.Float64 {
		f.roundsSums = true
	}
	if c.StoredIn != nil && !f.keepsMoments {
		f.storedIn = c.StoredIn
		f.encode = func(v any) any { return toLocal(v, c.StoredIn) }
	}
	if inKey && c.Type.Kind == value.Timestamp {
		f.tick = has.enforced.tick()
	}
	return f
}

// useHexIfDeclared leaves out the dashes of UUIDs in a column of 32 characters, as frameworks do.
func (f *fit) useHexIfDeclared(t value.Type, has *columnInfo) {
	base, size, _ := splitType(strings.ToLower(has.typ))
	if t.Kind == value.UUID && size == 32 && strings.HasSuffix(base, "char") {
		f.isHex = true
		f.encode = func(v any) any { return strings.ReplaceAll(value.Spell(v), "-", "") }
	}
}

// encodeValue returns a value in the format that its column needs.
func (f *fit) encodeValue(v any) any {
	if _, isUnreadable := v.(Unreadable); f.encode == nil || isUnreadable || v == nil {
		return v
	}
	return f.encode(v)
}

func (f *fit) hasLimits() bool {
	return f.maxChars > 0 || f.minBytes > 0 || f.trimsSpaces || f.tick != 0 || f.rounding != exactNumber{} || f.checkFormat != nil
}

// valueChecks each return why a column would change a value without an error, or "".
var valueChecks = []func(f *fit, column string, v any) string{(*fit).checkLength, (*fit).checkMeaning, (*fit).checkTime, (*fit).checkDigits}

// checkLength finds texts whose spaces the column would cut off, and keys that it would fill up. Such a key would get
// the row of another key, or be read as another key.
func (f *fit) checkLength(column string, v any) string {
	if f.maxChars <= 0 && f.minBytes <= 0 && !f.trimsSpaces {
		return ""
	}
	text := value.Spell(v)
	if strings.HasSuffix(text, " ") && (f.trimsSpaces || (f.maxChars > 0 && utf8.RuneCountInString(text) > f.maxChars)) {
		return fmt.Sprintf("%s ends in a space, which the column %q does not keep", value.Show(v), column)
	}
	if key, isBytes := v.([]byte); isBytes && len(key) < f.minBytes {
		return fmt.Sprintf("%s is shorter than the %d bytes of the column %q, which fills it up", value.Show(key), f.minBytes, column)
	}
	return ""
}

func (f *fit) checkMeaning(column string, v any) string {
	if f.checkFormat == nil {
		return ""
	}
	return f.checkFormat(column, v)
}

// checkTime finds times that their key column would round. Their rows would not be found again.
func (f *fit) checkTime(column string, v any) string {
	if at, isTime := value.ToWallClock(v, f.storedIn).(time.Time); isTime && f.tick != 0 && !at.Truncate(f.tick).Equal(at) {
		return fmt.Sprintf("the key column %q would round %s", column, value.Show(at))
	}
	return ""
}

func (f *fit) checkDigits(column string, v any) string {
	if number := f.rounding.findRounded(v); number != "" {
		return fmt.Sprintf("the column %q would round %s", column, value.Show(number))
	}
	return ""
}
