package dialect

import (
	"context"
	"fmt"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A value can lose precision between its type in the mapping (p.columns[i].Type) and the SQL type of its column
// (p.codecs[i].enforced). In the warnings, "a key is parked" refers to a Redis key.

// Losses returns warnings about columns that silently truncate or reinterpret values, and about primary key columns
// that can treat different values as equal.
func (db *DB) Losses(ctx context.Context, q Queryer, t *Table) ([]string, error) {
	p, err := db.refreshPlanWithIndexes(ctx, q, t)
	if err != nil {
		return nil, err
	}
	if !p.exists() {
		return nil, nil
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

	problems := []string{p.describeLoss(i), p.describeZone(i)}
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

// describeLoss describes the precision that column i loses, or returns "".
func (p *plan) describeLoss(i int) string {
	if loss, found := p.describeTimeLoss(i); found {
		return loss
	}
	if loss, found := p.describeNumberLoss(i); found {
		return loss
	}
	return p.codecs[i].loss // a warning that is specific to this database, if any
}

func (p *plan) describeTimeLoss(i int) (loss string, found bool) {
	kind := p.columns[i].Type.Kind
	codec := &p.codecs[i]

	// The column rounds times to a multiple of resolution, which is set only for timestamps in the primary key.
	if codec.resolution > time.Microsecond {
		const format = "stores times with a resolution of %s: a key with a more precise time is parked"
		return fmt.Sprintf(format, codec.resolution), true
	}
	if kind == value.Timestamp && codec.enforced.family == dateFamily {
		return "drops the time of day: change it to a timestamp type", true
	}

	// Fractions of a second matter in a primary key, where 10:00:00.1 and 10:00:00.2 would share a row. They also
	// matter if a Redis key owns its rows, because flush load rebuilds the Redis key from them.
	redisKeyOwnsRows := !p.table.KeepsRows
	needsFractions := p.isKeyColumn(i) || redisKeyOwnsRows
	mayBeTime := kind == value.Timestamp || kind == value.Text
	if mayBeTime && needsFractions && dropsMicroseconds(codec.enforced) {
		const format = "truncates or rounds seconds to %d decimal places: increase its precision to 6"
		return fmt.Sprintf(format, codec.enforced.size), true
	}
	return "", false
}

// dropsMicroseconds reports whether a type has seconds with too few decimal places, such as datetime(3).
func dropsMicroseconds(typ sqlType) bool {
	hasSeconds := typ.family == datetimeFamily || typ.family == timeOfDayFamily
	return hasSeconds && typ.hasSize() && typ.size < microsecondDigits
}

// describeNumberLoss describes what happens to a number that is too precise for column i: either the worker parks it,
// or the database rounds it.
func (p *plan) describeNumberLoss(i int) (loss string, found bool) {
	mappedType := p.columns[i].Type
	codec := &p.codecs[i]
	columnDigits := codec.enforced.fixedPoint() // the 10 and 2 of decimal(10,2)

	// The worker parks a value that would undergo this rounding.
	forbiddenRounding := codec.rounding
	switch {
	case forbiddenRounding.inJSON:
		// For example, a 30-digit number in MySQL's json.
		return "stores about 15 digits of numbers other than 64-bit integers: " +
			"a key with a more precise value is parked", true

	case forbiddenRounding.isFixedPoint():
		// For example, 1.005 in decimal(10,2), mapped as decimal(10,3) or as float64 with merge: add.
		const format = "stores at most %d decimal places: a key with a more precise value is parked; %s"
		return fmt.Sprintf(format, columnDigits.scale, columnDigits.hint()), true
	}

	// Any other number is written, and the database may round it.
	switch {
	case mappedType.Kind == value.Float64 && columnDigits.isFixedPoint():
		// For example, 1.005 in decimal(10,2). It isn't parked, because floats are inexact anyway.
		const format = "rounds numbers to %d decimal places: increase its scale, or use its type in the mapping"
		return fmt.Sprintf(format, columnDigits.scale), true

	case codec.enforced.family == floatFamily && maxDigits(mappedType) > codec.enforced.capacity:
		// For example, the int64 123456789 in MySQL's float.
		const format = "stores only %d significant digits: change it to a more precise type"
		return fmt.Sprintf(format, codec.enforced.capacity), true
	}
	return "", false
}

// describeMisreading warns about types that parse text as a date by their own rules, which may ignore a UTC
// offset.
func describeMisreading(typ sqlType) string {
	switch typ.family {
	case dateFamily:
		return "may parse text as the wrong date: map it as date"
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
