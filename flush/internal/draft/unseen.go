package draft

import (
	"regexp"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// ordinaryType fits the declared types that surely take what a mapping sends. A column of the type money would not.
var ordinaryType = regexp.MustCompile(`(?i)^((tiny|small|medium|big)?int(eger)?|(tiny|medium|long)?text|(var)?char(acter)?|numeric|decimal|real|float|double|bool(ean)?|date(time)?|timestamp(tz)?|jsonb?|uuid|inet)\b[^\[]*$`)

// addUnseenFields gives columns without a value the fields of their own names, which later entries may have. It does so
// only where a missing field changes nothing: for a column that stays NULL in a new row, and for a count that is added to.
func (d *draft) addUnseenFields() {
	hasFields := slices.ContainsFunc(d.columns, func(c column) bool {
		return c.from != nil && c.from.origin == ofFields && c.from.name != rows.WholeField
	})
	if !d.takes() || !hasFields || d.lacksKey {
		return
	}
	isZero := func(c column) bool { return d.As == Increments && c.constant == "0" } // see fillNewRows
	free := d.freeColumns()
	for _, c := range d.allColumns() {
		zero := slices.IndexFunc(d.columns, func(other column) bool { return other.name == c.Name && isZero(other) })
		if zero < 0 && !slices.Contains(free, c) {
			continue
		}
		field := &piece{name: d.spellField(c.Name), origin: ofFields}
		isTaken := hasPiece(slices.Concat(d.parts, d.fields), c.Name)
		if isTaken || c.Type.Kind == 0 || !ordinaryType.MatchString(c.Declared) || !plainName.MatchString(field.name) || isMilestone(c) || d.isNamedByField(c) {
			continue
		}
		added := column{name: c.Name, typ: c.Type, from: field, comment: "not in the sample; for entries that have it"}
		switch staysNull := !c.IsRequired && !c.HasDefault; {
		case d.write == insert && staysNull:
			if c.Type.Kind == value.Timestamp {
				added.typ = d.typeOfTimes()
			}
		case d.As == Increments && isPlainNumber(c) && d.isNamedAsCount(c):
			added.merge = value.Add
			if d.write != update && !staysNull {
				added.fallback = "0"
			}
		default:
			continue
		}
		if zero >= 0 {
			d.columns[zero] = added
		} else {
			d.columns = append(d.columns, added)
		}
	}
}

func (d *draft) isNamedAsCount(c tableColumn) bool {
	named := stems(c.Name)
	return mergeByName(c.Name) == "" && (quantities.hasAny(named) || risingCounts.hasAny(named) || isCount(named) && !vocabulary(stems("price rank rating")).hasAny(named))
}

// spellField returns the name of a column in the style of the sample's fields: userId if these are in camel case.
func (d *draft) spellField(name string) string {
	if !slices.ContainsFunc(d.fields, func(f *piece) bool { return wordBorder.MatchString(f.name) }) {
		return name
	}
	list := words(name)
	for i := 1; i < len(list); i++ {
		list[i] = strings.ToUpper(list[i][:1]) + list[i][1:]
	}
	return strings.Join(list, "")
}

// typeOfTimes returns the type of the times that the sample has, or that of RFC 3339.
func (d *draft) typeOfTimes() value.Type {
	for _, c := range d.columns {
		if c.from != nil && c.typ.Kind == value.Timestamp {
			return c.typ
		}
	}
	return value.Type{Kind: value.Timestamp}
}
