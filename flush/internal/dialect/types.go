package dialect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A typeFamily groups the types that limit or change values in the same way, whatever a database calls them.
type typeFamily int

const (
	otherFamily      typeFamily = iota
	unenforcedFamily            // the column takes every value, whatever the name of its type
	integerFamily               // the capacity is in bits
	decimalFamily
	currencyFamily  // two decimal places
	floatFamily     // the capacity is in digits
	floatJSONFamily // JSON that rounds its numbers to floats
	characterFamily
	bitFamily
	byteFamily // the capacity is in bytes, if the type has no size
	dateFamily
	datetimeFamily
	timeOfDayFamily
)

// A baseType describes a SQL type without its size.
type baseType struct {
	kind     value.Kind // the closest mapping type, or 0 for text
	family   typeFamily
	capacity int // the size limit, in a unit that depends on the family
}

// Numbers of decimal digits.
const (
	int64Digits       = 19 // in the largest int64
	float64Digits     = 15 // that a float64 always preserves
	microsecondDigits = 6  // in the fraction of a second
	nanosecondDigits  = 9  // in the fraction of a second
)

// A sqlType is a column's type as the table declares it, such as decimal(10,2).
type sqlType struct {
	baseType
	size       int  // the first number in parentheses, or undeclaredSize
	scale      int  // the second number in parentheses, or 0
	isUnsigned bool // only on MySQL and MariaDB, which set it after parseType
}

// undeclaredSize is the size of a type without parentheses. It isn't 0, because that is a valid size: datetime(0).
const undeclaredSize = -1

// splitType parses a type such as decimal(10,2) unsigned. A missing size is undeclaredSize.
func splitType(typ string) (base string, size, scale int) {
	base, inside, _ := strings.Cut(typ, "(")
	base, _, _ = strings.Cut(base, " ")
	size = undeclaredSize
	_, _ = fmt.Sscanf(inside, "%d,%d", &size, &scale) // missing numbers stay as they are
	return base, size, scale
}

// parseType parses a declared type, and looks up its base name in a database's table of types.
func parseType(types map[string]baseType, typ string) sqlType {
	base, size, scale := splitType(strings.ToLower(typ))
	return sqlType{baseType: types[base], size: size, scale: scale}
}

// hasSize reports whether the declaration includes a size, as varchar(20) does.
func (t sqlType) hasSize() bool { return t.size >= 0 }

func (t sqlType) isExactNumber() bool {
	return t.family == integerFamily || t.family == decimalFamily || t.family == currencyFamily
}

func (t sqlType) isNumber() bool { return t.isExactNumber() || t.family == floatFamily }

func (t sqlType) hasDate() bool { return t.family == dateFamily || t.family == datetimeFamily }

// nearestType returns the mapping type that best matches the SQL type.
func (t sqlType) nearestType() value.Type {
	if t.kind != value.Decimal {
		return value.Type{Kind: cmp.Or(t.kind, value.Text)}
	}
	exact := value.Type{Kind: value.Decimal, Precision: min(t.size, value.MaxPrecision), Scale: t.scale}
	if exact.Check() != nil { // for example, numeric without a precision
		return value.Type{Kind: value.Float64}
	}
	return exact
}

// hasRoomFor reports whether a value is not too large for the type.
func (t sqlType) hasRoomFor(v any) bool {
	text := fmt.Sprint(v)
	if b, isBytes := v.([]byte); isBytes {
		text = string(b)
	}

	switch t.family {
	case characterFamily:
		return !t.hasSize() || utf8.RuneCountInString(text) <= t.size
	case bitFamily:
		bits, _ := v.(string)
		return !t.hasSize() || len(bits) <= t.size
	case byteFamily:
		// The limit is either declared, as in varbinary(16), or implied by the type, as in tinyblob.
		return len(text) <= max(t.size, t.capacity)
	case decimalFamily:
		return !t.hasSize() || t.hasRoomForDecimal(text)
	case integerFamily:
		return t.hasRoomForInteger(text)
	}
	return true
}

// hasRoomForDecimal checks the digits before the decimal point. For example, decimal(5,2) has room for three.
func (t sqlType) hasRoomForDecimal(number string) bool {
	whole, _, _ := strings.Cut(strings.TrimPrefix(number, "-"), ".")
	digits := len(strings.TrimLeft(whole, "0"))
	return digits <= t.size-t.scale
}

// hasRoomForInteger checks a number against the type's bits. An unsigned type also rejects text that isn't an unsigned
// integer, such as -1 or 1.5. A signed type only rejects an overflow.
func (t sqlType) hasRoomForInteger(number string) bool {
	if t.isUnsigned {
		_, err := strconv.ParseUint(number, 10, t.capacity)
		return err == nil
	}
	_, err := strconv.ParseInt(number, 10, t.capacity)
	return !errors.Is(err, strconv.ErrRange)
}

// resolution returns the step to which the type rounds times, or 0.
func (t sqlType) resolution() time.Duration {
	switch {
	case t.family == dateFamily:
		return 24 * time.Hour
	case t.family == datetimeFamily && t.hasSize():
		// The size counts fractional digits, so datetime(3) has a step of 10^6 ns, or one millisecond.
		return time.Duration(math.Pow10(nanosecondDigits - t.size))
	}
	return 0
}

// mergesFloatExactly reports whether floats are merged into exact numbers, which must not pass through a float.
func (t sqlType) mergesFloatExactly(c Column) bool {
	return c.Merge.Computes() && c.Type.Kind == value.Float64 && t.isExactNumber()
}

// checkConversions returns an error for each column whose type would make merges inexact or keys collide.
func (p *plan) checkConversions() (errs []error) {
	for i := range p.columns {
		dbColumn := p.codecs[i].column
		if dbColumn == nil {
			continue
		}
		if problem := p.findConversionProblem(i); problem != "" {
			errs = append(errs, fmt.Errorf("column %q of table %q has type %s, %s",
				dbColumn.name, p.table.Name, dbColumn.typ, problem))
		}
	}
	return errs
}

// findConversionProblem returns the rest of a sentence that begins with "column c of table t has type x, ". It
// returns "" if the type is suitable.
func (p *plan) findConversionProblem(i int) string {
	if p.isKeyColumn(i) && !p.table.IsMirror() {
		return p.findKeyProblem(i)
	}
	if p.columns[i].Merge.Computes() {
		return p.findMergeProblem(i)
	}
	return ""
}

// findKeyProblem explains why key column i could match the wrong row. An integer column, for example,
// may convert the text key 7up to 7.
func (p *plan) findKeyProblem(i int) string {
	if !p.findAmbiguity(i).converts {
		return ""
	}
	if p.codecs[i].enforced.family == integerFamily {
		return "so a text key could match the wrong row: map the key as int64"
	}
	const format = "so a key of type %s could match the wrong row: use the column's type in the mapping"
	return fmt.Sprintf(format, p.columns[i].Type)
}

// findMergeProblem explains why the type of column i is unsuitable for its merge.
func (p *plan) findMergeProblem(i int) string {
	merge := p.columns[i].Merge
	codec := &p.codecs[i]
	if codec.roundsSums && merge.Accumulates() {
		const format = "which would round the sums of merge: %s; " +
			"change it to an exact type, or map it as float64 to accept rounding"
		return fmt.Sprintf(format, merge)
	}
	if codec.enforced.family == unenforcedFamily {
		return ""
	}

	mergesNumbers := p.columns[i].Type.Kind.IsNumber()
	if mergesNumbers && !codec.enforced.isNumber() {
		const format = "but merge: %s requires a numeric column: change its type, or use sql"
		return fmt.Sprintf(format, merge)
	}
	if !mergesNumbers && !codec.enforced.hasDate() {
		const format = "but merge: %s requires a date or timestamp column: change its type, or use sql"
		return fmt.Sprintf(format, merge)
	}
	return ""
}

// An ambiguity explains why a key column can treat different keys as equal. The zero value means that it can't.
type ambiguity struct {
	reason   string
	change   string // how to fix the column
	converts bool   // a comparison converts the key, so that the text 7up may find the number 7
	onlyPads bool   // equal keys differ only in trailing spaces
}

func (a ambiguity) exists() bool { return a.reason != "" }

// ambiguousType returns the ambiguity.reason for a column that is ambiguous because of its type.
func ambiguousType(dbColumn *columnInfo) string {
	return "has type " + dbColumn.typ + ", which can treat different keys as equal"
}

// A value can lose precision between its type in the mapping (p.columns[i].Type) and the SQL type of its column
// (p.codecs[i].enforced). In the warnings, "a key is parked" refers to a Redis key.

// Losses returns warnings about columns that silently truncate or reinterpret values, and about primary key columns
// that can treat different values as equal.
func (db *DB) Losses(ctx context.Context, q Queryer, t *Table) ([]string, error) {
	p, err := db.refreshPlanWithIndexes(ctx, q, t)
	if err != nil || !p.exists() {
		return nil, err
	}

	var losses warnings
	for i := range p.columns {
		warnOfColumnLosses(&losses, p, i)
	}
	warnOfAmbiguousKeys(&losses, p)
	return losses, nil
}

// warnOfColumnLosses adds a warning for each way in which column i can alter values.
func warnOfColumnLosses(losses *warnings, p *plan, i int) {
	mapped := p.columns[i]
	codec := &p.codecs[i]
	isMissing := codec.column == nil
	onlyDropsUUIDDashes := codec.isHex
	if isMissing || onlyDropsUUIDDashes {
		return
	}

	precisionLoss := cmp.Or(p.describeTimeLoss(i), p.describeNumberLoss(i), codec.loss) // the last is database-specific
	problems := []string{precisionLoss}
	if !p.isKeyColumn(i) && mapped.Type.Kind == value.Text {
		problems = append(problems, describeMisreading(codec.enforced))
	}
	for _, problem := range problems {
		if problem != "" {
			losses.addf("column %q of table %q has type %s and %s",
				mapped.Name, p.table.Name, codec.column.typ, problem)
		}
	}
}

// warnOfAmbiguousKeys adds a warning for each key column or index that can treat different keys as equal.
func warnOfAmbiguousKeys(losses *warnings, p *plan) {
	keyColumnCount := len(p.table.Key) // the key columns come first
	for _, err := range checkColumnTypes(p, keyColumnCount) {
		if isAmbiguousKey(err) {
			*losses = append(*losses, err.Error())
		}
	}
	for _, err := range p.ambiguousIndexes {
		*losses = append(*losses, err.Error())
	}
}

// describeTimeLoss describes the precision that a time loses in column i, or returns "".
func (p *plan) describeTimeLoss(i int) string {
	kind := p.columns[i].Type.Kind
	codec := &p.codecs[i]

	// The column rounds times to a multiple of resolution, which is set only for timestamps in the primary key.
	if codec.resolution > time.Microsecond {
		const format = "stores times with a resolution of %s: a key with a more precise time is parked"
		return fmt.Sprintf(format, codec.resolution)
	}
	if kind == value.Timestamp && codec.enforced.family == dateFamily {
		return "drops the time of day: change it to a timestamp type"
	}

	// Fractions of a second matter in a primary key, where 10:00:00.1 and 10:00:00.2 would share a row. They also
	// matter if a Redis key owns its rows, because flush load rebuilds the Redis key from them.
	redisKeyOwnsRows := !p.table.KeepsRows
	needsFractions := p.isKeyColumn(i) || redisKeyOwnsRows
	mayBeTime := kind == value.Timestamp || kind == value.Text
	if mayBeTime && needsFractions && dropsMicroseconds(codec.enforced) {
		const format = "truncates or rounds seconds to %d decimal places: increase its precision to 6"
		return fmt.Sprintf(format, codec.enforced.size)
	}
	return ""
}

// dropsMicroseconds reports whether a type has seconds with too few decimal places, such as datetime(3).
func dropsMicroseconds(typ sqlType) bool {
	hasSeconds := typ.family == datetimeFamily || typ.family == timeOfDayFamily
	return hasSeconds && typ.hasSize() && typ.size < microsecondDigits
}

// describeNumberLoss describes what happens to a number that is too precise for column i: either the worker parks it,
// or the database rounds it.
func (p *plan) describeNumberLoss(i int) string {
	mappedType := p.columns[i].Type
	codec := &p.codecs[i]
	columnDigits := codec.enforced.fixedPoint() // the 10 and 2 of decimal(10,2)

	// The worker parks a value that would undergo this rounding.
	forbiddenRounding := codec.rounding
	switch {
	case forbiddenRounding.inJSON:
		// For example, a 30-digit number in MySQL's json.
		return "stores about 15 digits of numbers other than 64-bit integers: " +
			"a key with a more precise value is parked"

	case forbiddenRounding.isFixedPoint():
		// For example, 1.005 in decimal(10,2), mapped as decimal(10,3) or as float64 with merge: add.
		const format = "stores at most %d decimal places: a key with a more precise value is parked; %s"
		return fmt.Sprintf(format, columnDigits.scale, columnDigits.hint())
	}

	// Any other number is written, and the database may round it.
	switch {
	case mappedType.Kind == value.Float64 && columnDigits.isFixedPoint():
		// For example, 1.005 in decimal(10,2). It isn't parked, because floats are inexact anyway.
		const format = "rounds numbers to %d decimal places: increase its scale, or use its type in the mapping"
		return fmt.Sprintf(format, columnDigits.scale)

	case codec.enforced.family == floatFamily && maxDigits(mappedType) > codec.enforced.capacity:
		// For example, the int64 123456789 in MySQL's float.
		const format = "stores only %d significant digits: change it to a more precise type"
		return fmt.Sprintf(format, codec.enforced.capacity)
	}
	return ""
}

// describeMisreading warns about types that parse text as a date by their own rules, which may ignore a UTC
// offset.
func describeMisreading(typ sqlType) string {
	switch typ.family {
	case dateFamily:
		return "may parse text as the wrong date: map it as date, or convert a format that date rejects in sql"
	case datetimeFamily:
		return "may parse text as the wrong time: map it as timestamp"
	}
	return ""
}

// maxDigits returns how many significant digits a number of the mapping type can have, or 0 if the type holds no
// numbers. Text may contain a number, and is treated like a 64-bit integer.
func maxDigits(t value.Type) int {
	switch t.Kind {
	case value.Decimal:
		return t.Precision
	case value.Int64, value.Uint64, value.Text:
		return int64Digits
	case value.Float64:
		return float64Digits
	}
	return 0
}
