package dialect

import (
	"context"
	"fmt"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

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
	for i, c := range p.columns {
		codec := &p.codecs[i]
		if codec.column == nil || codec.isHex { // the column is missing, or only omits the dashes of UUIDs
			continue
		}
		needsFractions := p.isKeyColumn(i) || !t.KeepsRows // fractional seconds; see describeLoss
		problems := []string{describeLoss(c.Type, codec, needsFractions), p.describeZone(i)}
		if !p.isKeyColumn(i) && c.Type.Kind == value.Text {
			problems = append(problems, describeMisreading(codec.enforced))
		}
		for _, what := range problems {
			if what != "" {
				losses.addf("column %q of table %q has type %s and %s", c.Name, t.Name, codec.column.typ, what)
			}
		}
	}
	for _, err := range checkColumnTypes(p, len(t.Key)) {
		if isAmbiguousKey(err) {
			losses = append(losses, err.Error())
		}
	}
	for _, err := range p.ambiguousIndexes {
		losses = append(losses, err.Error())
	}
	return losses, nil
}

// describeLoss describes the precision that a column loses, or returns "". Fractional seconds only matter in a
// key, where two times would share a row, and in a mirror, whose rows can be loaded back into Redis.
func describeLoss(t value.Type, codec *columnCodec, needsFractions bool) string {
	typ := codec.enforced
	number := typ.fixedPoint()
	parksRoundedValues := codec.rounding.isFixedPoint()
	mayBeTime := t.Kind == value.Timestamp || t.Kind == value.Text
	hasSeconds := typ.family == datetimeFamily || typ.family == timeOfDayFamily
	dropsFractions := hasSeconds && typ.hasSize() && typ.size < microsecondDigits
	switch {
	case codec.resolution > time.Microsecond: // only set for timestamps in a key
		return fmt.Sprintf("stores times with a resolution of %s: a key with a more precise time is parked", codec.resolution)
	case t.Kind == value.Timestamp && typ.family == dateFamily:
		return "drops the time of day: change it to a timestamp type"
	case mayBeTime && needsFractions && dropsFractions:
		return fmt.Sprintf("truncates or rounds seconds to %d decimal places: increase its precision to 6", typ.size)
	case t.Kind == value.Float64 && number.isFixedPoint() && !parksRoundedValues:
		return fmt.Sprintf("rounds numbers to %d decimal places: increase its scale, or use its type in the mapping", number.scale)
	case codec.rounding.inJSON:
		return "stores about 15 digits of numbers other than 64-bit integers: a key with a more precise value is parked"
	case parksRoundedValues:
		return fmt.Sprintf("stores at most %d decimal places: a key with a more precise value is parked; %s", number.scale, number.hint())
	case typ.family == floatFamily && maxDigits(t) > typ.capacity:
		return fmt.Sprintf("stores only %d significant digits: change it to a more precise type", typ.capacity)
	}
	return codec.loss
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
