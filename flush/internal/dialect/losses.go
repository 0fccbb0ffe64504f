package dialect

import (
	"context"
	"fmt"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// This file compares two types for each column i. p.columns[i].Type is the type in the mapping, and
// p.codecs[i].enforced is the SQL type to which the database converts the values.

// Losses returns warnings about columns that silently truncate or reinterpret values, and about key columns that
// can treat different keys as equal.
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
	for _, err := range checkColumnTypes(p, len(p.table.Key)) {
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

	// Lost fractions of a second matter in a key, where 10:00:00.1 and 10:00:00.2 would share a row, and in rows that
	// can be loaded back into Redis.
	canBeLoaded := !p.table.KeepsRows
	needsFractions := p.isKeyColumn(i) || canBeLoaded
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

// describeNumberLoss describes what happens to numbers that are too precise for column i. For example:
//
//	mapping              column         result
//	float64              decimal(10,2)  1.005 is rounded, since floats are inexact anyway
//	json                 MySQL's json   a number with 30 significant digits is parked
//	decimal(10,3)        decimal(10,2)  1.005 is parked
//	float64, merge: add  decimal(10,2)  1.005 is parked
//	int64                MySQL's float  123456789 is rounded
func (p *plan) describeNumberLoss(i int) (loss string, found bool) {
	mappedType := p.columns[i].Type
	codec := &p.codecs[i]
	digits := codec.enforced.fixedPoint()
	parksRoundedValues := codec.rounding.isFixedPoint()

	switch {
	case mappedType.Kind == value.Float64 && digits.isFixedPoint() && !parksRoundedValues:
		const format = "rounds numbers to %d decimal places: increase its scale, or use its type in the mapping"
		return fmt.Sprintf(format, digits.scale), true

	case codec.rounding.inJSON:
		return "stores about 15 digits of numbers other than 64-bit integers: " +
			"a key with a more precise value is parked", true

	case parksRoundedValues:
		const format = "stores at most %d decimal places: a key with a more precise value is parked; %s"
		return fmt.Sprintf(format, digits.scale, digits.hint()), true

	case codec.enforced.family == floatFamily && maxDigits(mappedType) > codec.enforced.capacity:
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
