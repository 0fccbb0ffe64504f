package rows

import (
	"cmp"
	"math"
	"math/big"
	"slices"
	"strconv"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A load reverses a flush: it turns the row (7, "Ann") back into player:7 = {name: "Ann"}. That is only possible if each
// item has its own row (CheckOwnRows), and the row stores the whole item (CheckEncoding). Encode then rebuilds one item,
// and EncodeValue an entire Redis key.
//
// A generated column (IsGenerated) is filled by the worker, for example with a constant, so it isn't loaded.

// Encode is the inverse of Row, for a mapper that passes CheckEncoding. The round trip is not guaranteed: call Row on
// the result to verify it.
func (m *Mapper) Encode(row []any) *Item {
	it := &Item{Kind: m.Kind(), Key: m.KeyName(row)}
	name := m.composeText(row, m.wholeNameColumn(), fromNamePart)
	payload := m.composeText(row, m.wholeValueColumn(), fromValuePart)

	switch it.Kind {
	case SortedSet:
		// A member is both the item's name and its payload, so use whichever one the columns store.
		it.Name = cmp.Or(name, payload)
		it.Value = m.encodeScore(row)
	case Hash:
		it.Name = name
		m.setHashFields(it, row)
	default:
		it.Name = name
		it.Value = payload
	}
	return it
}

// encodeScore formats the row's sorted set score. It returns "" if Redis can't represent the number exactly.
func (m *Mapper) encodeScore(row []any) string {
	text := m.formatCell(row, m.scoreColumn())
	score, isExact := parseScore(text)
	if !isExact {
		return ""
	}
	return formatLongScore(score)
}

// setHashFields sets the item's fields from a row. It omits fields that are contained in another field's JSON.
func (m *Mapper) setHashFields(it *Item, row []any) {
	if m.ReadsAllFields {
		it.Fields = decodeFields(row[m.wholeJSONColumn()])
		return
	}

	// Once the item has the carrier "data", it needs no field "data.sku", so carriers must be added first.
	for _, column := range m.fieldColumnsOutermostFirst() {
		c := &m.columns[column]
		if c.IsGenerated || m.hasFieldOrCarrier(it, c) {
			continue
		}

		// NULL is normally loaded by omitting the field. If the column has a default, the next flush would then
		// overwrite the NULL, so write the column's text for NULL, such as "null", if it has one.
		needsExplicitNull := c.Default != nil && len(c.Nulls) > 0
		if row[column] != nil || needsExplicitNull {
			it.Fields = append(it.Fields, c.Field, c.format(row[column]))
		}
	}
}

// fieldColumnsOutermostFirst returns fieldColumns ordered by nesting depth, with "data" before "data.sku". The
// deeper a field is, the more carriers it has.
func (m *Mapper) fieldColumnsOutermostFirst() []int {
	sorted := slices.Clone(m.fieldColumns)
	slices.SortStableFunc(sorted, func(a, b int) int {
		return cmp.Compare(len(m.columns[a].carriers), len(m.columns[b].carriers))
	})
	return sorted
}

// KeyName returns the Redis key that a row belongs to. row may be just the PK prefix.
func (m *Mapper) KeyName(row []any) string { return m.fillPattern(row, fromKeyPart) }

// KeyPartColumns returns the indexes of the primary key columns that read a placeholder of the Redis key.
func (m *Mapper) KeyPartColumns() []int {
	var indexes []int
	for i := range m.keyWidth {
		if m.columns[i].origin == fromKeyPart {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

// composeText rebuilds an item's name or value from a row. It uses wholeColumn, which stores the entire text. If
// there is no such column, it assembles the text from its parts.
func (m *Mapper) composeText(row []any, wholeColumn int, from origin) string {
	if wholeColumn != noColumn {
		return m.formatCell(row, wholeColumn)
	}
	return m.fillPattern(row, from)
}

// fillPattern replaces the parts of a pattern with the row's values, so that "player:{id}" becomes "player:7".
// from selects the key, name or value pattern. The result is empty if the mapping doesn't have that pattern.
func (m *Mapper) fillPattern(row []any, from origin) string {
	p := m.patterns()[from]
	if isUnset := p.Literals == nil; isUnset {
		return ""
	}

	parts := make([]string, len(p.Parts))
	for i := range parts {
		parts[i] = m.formatCell(row, m.findColumn(from, i))
	}
	return p.Key(parts)
}

// formatCell formats row[i] for Redis. It returns "" if i is noColumn.
func (m *Mapper) formatCell(row []any, i int) string {
	if i == noColumn {
		return ""
	}
	return m.columns[i].format(row[i])
}

// format returns a string that the column converts back to v.
func (c *Column) format(v any) string {
	if v == nil && len(c.Nulls) > 0 {
		return c.Nulls[0]
	}

	calendar := c.Rules.Calendar
	hasZone := calendar != nil && calendar.Zone != nil
	if at, isTime := v.(time.Time); isTime && hasZone && c.Type.Unit == value.RFC3339 {
		return at.In(calendar.Zone).Format(time.RFC3339Nano)
	}
	return c.Type.Text(v)
}

// parseScore parses a sorted set score. isExact reports whether the number survives the round trip through a float64.
func parseScore(text string) (score float64, isExact bool) {
	score, err := strconv.ParseFloat(text, 64)
	if err != nil || math.IsNaN(score) {
		return 0, false
	}

	// The long format is how Redis before 7.2 prints a float64, such as 0.10000000000000001 for 0.1.
	if math.IsInf(score, 0) || text == formatLongScore(score) {
		return score, true
	}

	// Compare exact decimal values, so that 1.50 passes, but 9007199254740993, which a float64 rounds, does not.
	number, isNumber := new(big.Rat).SetString(text)
	shortest, _ := new(big.Rat).SetString(strconv.FormatFloat(score, 'g', -1, 64))
	return score, isNumber && number.Cmp(shortest) == 0
}

// HasValue reports whether a row has non-key data to load into Redis. If row is nil, it reports whether any row can.
func (m *Mapper) HasValue(row []any) bool {
	for i := m.keyWidth; i < m.Width(); i++ {
		if m.Column(i).IsGenerated {
			continue
		}
		if row == nil || row[i] != nil {
			return true
		}
	}
	return false
}

// Constant returns the value that the i-th column has in all rows, or nil.
func (m *Mapper) Constant(i int) any {
	// Callers only ask about primary key columns. With an exact key, those all come from Redis.
	if m.ExactKey {
		return nil
	}
	c := &m.columns[i]
	if c.origin == fromDefault && c.Now == nil { // the current time is not a constant
		v, _ := c.convertMissing() // can't fail, because the default was validated with the mapping
		return v
	}
	return nil
}

// findColumn returns the index of the first column with the given origin, or noColumn. index selects a pattern part or
// field, and is 0 for the other origins.
func (m *Mapper) findColumn(from origin, index int) int {
	for i := range m.columns {
		if c := &m.columns[i]; c.origin == from && c.index == index {
			return i
		}
	}
	return noColumn
}

// wholeNameColumn returns the index of the column that holds the item's entire name, or noColumn.
func (m *Mapper) wholeNameColumn() int { return m.findColumn(fromName, 0) }

// scoreColumn returns the index of the column that reads a sorted set score, or noColumn.
func (m *Mapper) scoreColumn() int { return m.findColumn(fromScore, 0) }

// wholeValueColumn returns the index of the column that holds the item's entire value, or noColumn.
func (m *Mapper) wholeValueColumn() int {
	// noColumn is less than any index, so max picks the column that exists.
	payloadColumn := m.findColumn(fromPayload, 0)
	return max(payloadColumn, m.wholeJSONColumn())
}

// wholeJSONColumn returns the index of the column with the whole JSON, or noColumn.
func (m *Mapper) wholeJSONColumn() int {
	for i := range m.columns {
		c := &m.columns[i]
		if c.origin != fromField || c.Field != WholeField {
			continue
		}
		if c.Type.Kind == value.JSON || m.isAllFieldsColumn(c) {
			return i
		}
	}
	return noColumn
}
