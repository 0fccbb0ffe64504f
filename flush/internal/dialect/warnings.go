package dialect

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

type warnings []string

func (w *warnings) addf(format string, args ...any) { *w = append(*w, fmt.Sprintf(format, args...)) }

// SideEffects returns warnings about effects of a write beyond the mapped columns, and about slow access paths.
func (db *DB) SideEffects(ctx context.Context, q Queryer, t *Table) ([]string, error) {
	p, err := db.refreshPlan(ctx, q, t)
	if err != nil {
		return nil, err
	}
	if !p.exists() {
		return nil, nil
	}
	var effects warnings
	warnOfTraits(&effects, p)
	if err := warnOfKey(ctx, q, &effects, p); err != nil {
		return effects, err
	}
	if !t.deletesRows() {
		return effects, nil
	}
	text, _, args := p.server.warningQueries(p.tableInfo)
	children, err := queryColumn[string](ctx, q, text, args...)
	if err != nil {
		return effects, err
	}
	for _, child := range children {
		effects.addf("when the flush deletes a row of the table %q, ON DELETE CASCADE also deletes rows of the table %q", t.Name, strings.ReplaceAll(child, `"`, ""))
	}
	return effects, nil
}

func warnOfTraits(effects *warnings, p *plan) {
	t := p.table
	var others []string
	for _, c := range p.unmappedColumns() {
		if !slices.Contains(p.primary, c.name) { // a surrogate key is not data that could be lost
			others = append(others, c.name)
		}
		if slices.Contains(p.traits[inaccessibleID], c.name) && t.IsMirror() {
			effects.addf("each update of the table %q uses up a number of the column %q: give this user SELECT and INSERT on that column", t.Name, c.name)
		}
	}
	if len(others) > 0 && !t.KeepsRows {
		effects.addf("the table %q has columns that are not mapped (%s), but the flush makes and deletes whole rows: a new key or element inserts a row without their values, and if the flush deletes a row, they go with it; if the application owns these rows, set write: update, or %s",
			t.Name, list(others), dedicatedTableHint)
	}
	if len(others) > 0 && t.DeletesSingly {
		effects.addf("the table %q has columns that are not mapped (%s): when an entry leaves Redis, missing: delete deletes its row with them", t.Name, list(others))
	}
	autoIncrementKey := slices.ContainsFunc(p.traits[idColumn], func(name string) bool { return p.hasInKey(name) })
	if t.KeepsRows && t.Write != Update && autoIncrementKey {
		effects.addf("the table %q numbers its rows by itself, but the flush makes a row for each unknown id: if the application owns these rows, set write: update", t.Name)
	}
	if t.IsMirror() {
		for _, name := range p.traits[idTrigger] {
			effects.addf("the trigger %q of the table %q also runs before updates, and can use up numbers of a sequence: call nextval in the default of a column instead", name, t.Name)
		}
	}
	if !p.hasTrait(rowPolicy) {
		return
	}
	if t.KeepsRows {
		effects.addf("the table %q has row policies: an entry whose row they refuse is parked, and a row that they hide from SELECT counts as missing", t.Name)
	} else {
		effects.addf("the table %q has row policies: a key whose row they refuse is parked, and a row that they hide from SELECT stays unnoticed when its key is deleted", t.Name)
	}
}

func warnOfKey(ctx context.Context, q Queryer, effects *warnings, p *plan) error {
	s := p.server
	t := p.table
	if err := p.readIndexes(ctx, q); err != nil {
		return err
	}
	if len(t.Key) == 0 {
		return nil
	}
	key := columnNames(t.Key)
	index := p.keyIndex()
	if t.IsMirror() || (!t.KeepsRows && index != nil) {
		isInOrder := func(index indexInfo) bool { return slices.EqualFunc(index.columns, key, s.isSameColumn) }
		if len(index) == len(key) && !isInOrder(indexInfo{columns: p.primary}) && !slices.ContainsFunc(p.unique, isInOrder) {
			effects.addf("the table %q has its unique index on (%s), and the mapping has the key (%s): without an index in the order of the key, deletes, verify and load can be slow", t.Name, list(index), list(key))
		}
		return nil
	}
	if index != nil {
		return nil
	}
	risk := "an entry whose key has several rows is parked"
	if t.Write != Update {
		risk = "a key gets two rows if the application inserts it at the same moment"
	}
	effects.addf("the table %q has no unique index on (%s): each batch reads its rows before it writes them, and %s", t.Name, list(key), risk)
	_, text, args := s.warningQueries(p.tableInfo)
	indexed, err := queryColumn[string](ctx, q, text, args...)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(indexed, func(name string) bool { return p.hasInKey(name) }) {
		effects.addf("no index of the table %q begins with a column of the key, so each batch reads the whole table: create an index on (%s)", t.Name, list(key))
	}
	return nil
}

// Losses returns warnings about columns that silently truncate or reinterpret values, and about key columns that
// can treat different keys as equal.
func (db *DB) Losses(ctx context.Context, q Queryer, t *Table) ([]string, error) {
	p, err := db.refreshPlan(ctx, q, t)
	if err != nil {
		return nil, err
	}
	if !p.exists() {
		return nil, nil
	}
	var losses warnings
	for i, c := range p.columns {
		codec := &p.codecs[i]
		if codec.column == nil || codec.isHex {
			continue
		}
		needsFractions := i < len(t.Key) || !t.KeepsRows
		problems := []string{describeLoss(c.Type, codec, needsFractions), p.describeZone(i)}
		if i >= len(t.Key) && c.Type.Kind == value.Text {
			problems = append(problems, describeMisreading(codec.enforced))
		}
		for _, what := range problems {
			if what != "" {
				losses.addf("the column %q of the table %q is %s, and %s", c.Name, t.Name, codec.column.typ, what)
			}
		}
	}
	for _, err := range checkColumnTypes(p, len(t.Key)) {
		if isAmbiguousKey(err) {
			losses = append(losses, err.Error())
		}
	}
	if err := p.readIndexes(ctx, q); err != nil {
		return nil, err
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
	hasSeconds := typ.family == datetimeFamily || typ.family == timeOfDayFamily
	dropsFractions := hasSeconds && typ.size >= 0 && typ.size < microsecondDigits
	switch {
	case codec.resolution > time.Microsecond:
		return fmt.Sprintf("keeps times in steps of %s: a key with a time between them is parked", codec.resolution)
	case t.Kind == value.Timestamp && typ.family == dateFamily:
		return "keeps the day only: give it a type with the time"
	case (t.Kind == value.Timestamp || t.Kind == value.Text) && needsFractions && dropsFractions:
		return fmt.Sprintf("cuts or rounds seconds to %d digits after the point: give it 6 digits", typ.size)
	case t.Kind == value.Float64 && number.precision > 0 && codec.rounding.precision == 0:
		return fmt.Sprintf("rounds numbers to %d digits after the point: give it more, or write its type in the mapping", number.scale)
	case codec.rounding.inJSON:
		return "keeps about 15 digits of a number that is no 64-bit integer: a key with more is parked"
	case codec.rounding.precision > 0:
		return fmt.Sprintf("has no room for more than %d digits after the point: a key with more is parked; %s", number.scale, number.hint())
	case typ.family == floatFamily && maxDigits(t) > typ.capacity:
		return fmt.Sprintf("keeps %d digits of a number: give it a type with more", typ.capacity)
	}
	return codec.loss
}

// describeMisreading warns about types that parse text as a date by their own rules, which may ignore a UTC
// offset.
func describeMisreading(typ sqlType) string {
	switch typ.family {
	case dateFamily:
		return "can read a text as another day than it means: write date in the mapping"
	case datetimeFamily:
		return "can read a text as another time than it means: write timestamp in the mapping"
	}
	return ""
}

// maxDigits returns how many digits of a number the type keeps, and 0 for other types.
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
