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
		effects.addf("when the flush deletes a row of table %q, ON DELETE CASCADE also deletes rows of table %q", t.Name, strings.ReplaceAll(child, `"`, ""))
	}
	return effects, nil
}

// warnOfTraits adds warnings about unmapped columns, auto-increment values and row-level security.
func warnOfTraits(effects *warnings, p *plan) {
	t := p.table
	var others []string
	for _, c := range p.unmappedColumns() {
		if !slices.Contains(p.primary, c.name) { // a surrogate key is not data that could be lost
			others = append(others, c.name)
		}
		if slices.Contains(p.traits[inaccessibleID], c.name) && t.IsMirror() {
			effects.addf("each update of table %q wastes an auto-increment value of column %q: grant the database user SELECT and INSERT on that column", t.Name, c.name)
		}
	}
	if len(others) > 0 && !t.KeepsRows {
		effects.addf("table %q has columns that are not mapped (%s), but the flush inserts and deletes whole rows, so new rows omit these columns and deleted rows lose their data: if the application owns these rows, set write: update",
			t.Name, list(others))
	}
	if len(others) > 0 && t.DeletesSingly {
		effects.addf("table %q has columns that are not mapped (%s): with missing: delete, removing an entry from Redis deletes its whole row, including these columns", t.Name, list(others))
	}
	autoIncrementKey := slices.ContainsFunc(p.traits[idColumn], func(name string) bool { return p.hasInKey(name) })
	if t.KeepsRows && t.Write != Update && autoIncrementKey {
		effects.addf("table %q has an auto-increment key, but the flush inserts a row for each unknown ID: if the application owns these rows, set write: update", t.Name)
	}
	if t.IsMirror() {
		for _, name := range p.traits[idTrigger] {
			effects.addf("trigger %q on table %q also fires for updates, and can waste sequence values: call nextval in a column default instead", name, t.Name)
		}
	}
	if !p.hasTrait(rowPolicy) {
		return
	}
	if t.KeepsRows {
		effects.addf("table %q has row-level security policies: an entry is parked if they reject its row, and a row hidden from SELECT counts as missing", t.Name)
	} else {
		effects.addf("table %q has row-level security policies: a Redis key is parked if they reject its row, and a row hidden from SELECT silently remains when its Redis key is deleted", t.Name)
	}
}

// warnOfKey adds warnings if the mapping's key has no suitable index.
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
		hasOrderedIndex := isInOrder(indexInfo{columns: p.primary}) || slices.ContainsFunc(p.unique, isInOrder)
		if len(index) == len(key) && !hasOrderedIndex {
			effects.addf("table %q has a unique index on (%s), but the mapping's key is (%s): deletes, verify and load can be slow without an index in the key's order", t.Name, list(index), list(key))
		}
		return nil
	}
	if index != nil {
		return nil
	}
	risk := "an entry that matches several rows is parked"
	if t.Write != Update {
		risk = "a concurrent insert by the application can create a duplicate row"
	}
	effects.addf("table %q has no unique index on (%s): each batch reads its rows before it writes them, and %s", t.Name, list(key), risk)
	_, text, args := s.warningQueries(p.tableInfo)
	indexed, err := queryColumn[string](ctx, q, text, args...)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(indexed, func(name string) bool { return p.hasInKey(name) }) {
		effects.addf("no index on table %q starts with a key column, so each batch scans the whole table: create an index on (%s)", t.Name, list(key))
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
				losses.addf("column %q of table %q has type %s and %s", c.Name, t.Name, codec.column.typ, what)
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
		return fmt.Sprintf("stores times with a resolution of %s: a key with a more precise time is parked", codec.resolution)
	case t.Kind == value.Timestamp && typ.family == dateFamily:
		return "drops the time of day: change it to a timestamp type"
	case (t.Kind == value.Timestamp || t.Kind == value.Text) && needsFractions && dropsFractions:
		return fmt.Sprintf("truncates or rounds seconds to %d decimal places: increase its precision to 6", typ.size)
	case t.Kind == value.Float64 && number.precision > 0 && codec.rounding.precision == 0:
		return fmt.Sprintf("rounds numbers to %d decimal places: increase its scale, or use its type in the mapping", number.scale)
	case codec.rounding.inJSON:
		return "stores about 15 digits of numbers other than 64-bit integers: a key with a more precise value is parked"
	case codec.rounding.precision > 0:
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
