package rows

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"math/big"
	"slices"
	"strconv"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A Column is a column of a table after those that the name of a key gives.
type Column struct {
	Field string
	Type  value.Type

	Null       *string // a text that becomes NULL, if there is one
	HasDefault bool    // a missing field does not become NULL
}

// A Value is the value of a key in two forms. The zero Value stands for rows that need no key, because they
// have only NULL.
type Value struct {
	Args  []string // of the command that creates the key, after its name
	Reply []any    // as a worker reads it
}

// An Encoder turns the rows of a key back into its value.
type Encoder struct {
	source  string
	columns []Column
	payload int // the column that has the value of a string or list, a score, or the whole JSON
}

// payloadFields are the fields without which no key can be made, by source.
var payloadFields = map[string]string{"string": "value", "json": ".", "list": "value", "zset": "score"}

// NewEncoder returns an encoder for a source such as "hash", or an error if the columns lack a part of the
// value. If a key has several rows, the first column tells them apart.
func NewEncoder(source string, columns []Column) (*Encoder, error) {
	field, needed := payloadFields[source]
	payload := slices.IndexFunc(columns, func(c Column) bool { return c.Field == field && (source != "json" || c.Type.Kind == value.JSON) })
	switch {
	case payload >= 0 || !needed:
		return &Encoder{source, columns, payload}, nil
	case source == "json":
		return nil, fmt.Errorf("the table has only parts of the JSON: no json column takes the field %q", field)
	}
	return nil, fmt.Errorf("the table lacks a part of the keys: no column takes the field %q", field)
}

// Encode returns the value for the rows of one key, which are sorted by their first column. The caller has
// to check that the value gives these rows again: not every row has such a value.
func (e *Encoder) Encode(rows [][]any) (Value, error) {
	switch e.source {
	case "hash":
		return e.encodeHash(rows[0]), nil
	case "string", "json":
		if isAllNull(rows[0]) {
			return Value{}, nil
		}
		if rows[0][e.payload] == nil && e.columns[e.payload].Null == nil {
			return Value{}, errors.New("the column with the whole value is NULL, but other columns are not")
		}
		text := e.text(rows[0], e.payload)
		return Value{[]string{text}, []any{text}}, nil
	case "zset":
		return e.encodeSortedSet(rows)
	}
	v := Value{Reply: []any{int64(len(rows))}}
	for _, row := range rows {
		text := e.text(row, max(0, e.payload))
		v.Args, v.Reply = append(v.Args, text), append(v.Reply, text)
	}
	return v, nil
}

func isAllNull(row []any) bool {
	return !slices.ContainsFunc(row, func(v any) bool { return v != nil })
}

func (e *Encoder) text(row []any, i int) string {
	c := &e.columns[i]
	if row[i] == nil && c.Null != nil {
		return *c.Null
	}
	return c.Type.Text(row[i])
}

func (e *Encoder) encodeHash(row []any) Value {
	if isAllNull(row) {
		return Value{}
	}
	v := Value{make([]string, 0, 2*len(row)), make([]any, len(row))}
	for i := range e.columns {
		c := &e.columns[i]
		switch first := slices.IndexFunc(e.columns[:i], func(other Column) bool { return other.Field == c.Field }); {
		case first >= 0:
			v.Reply[i] = v.Reply[first]
		case row[i] != nil || (c.HasDefault && c.Null != nil):
			text := e.text(row, i)
			v.Args, v.Reply[i] = append(v.Args, c.Field, text), text
		}
	}
	return v
}

func (e *Encoder) encodeSortedSet(rows [][]any) (Value, error) {
	type element struct {
		member string
		score  float64
	}
	elements := make([]element, len(rows))
	for i, row := range rows {
		score, isExact := parseScore(e.text(row, e.payload))
		if !isExact {
			return Value{}, fmt.Errorf("the member %s has %s, which no score of Redis can hold", value.Show(row[0]), value.Show(row[e.payload]))
		}
		elements[i] = element{e.text(row, 0), score}
	}
	slices.SortFunc(elements, func(a, b element) int { return cmp.Or(cmp.Compare(a.score, b.score), cmp.Compare(a.member, b.member)) })
	v := Value{Reply: []any{int64(len(rows))}}
	for _, el := range elements {
		score := strconv.FormatFloat(el.score, 'g', 17, 64)
		v.Args, v.Reply = append(v.Args, score, el.member), append(v.Reply, el.member, score)
	}
	return v, nil
}

// parseScore returns a number as a float, and whether the text of that float is the same number.
func parseScore(text string) (score float64, isExact bool) {
	score, err := strconv.ParseFloat(text, 64)
	if err != nil || math.IsNaN(score) {
		return 0, false
	}
	if math.IsInf(score, 0) || text == strconv.FormatFloat(score, 'g', 17, 64) { // as Redis before 7.2 writes it
		return score, true
	}
	number, isNumber := new(big.Rat).SetString(text)
	shortest, _ := new(big.Rat).SetString(strconv.FormatFloat(score, 'g', -1, 64))
	return score, isNumber && number.Cmp(shortest) == 0
}
