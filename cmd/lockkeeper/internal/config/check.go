package config

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush"
)

// A placed has the places in the file of a mapping's settings.
type placed struct {
	node    *node
	entries map[string]entry
	details map[string]map[string]entry // of the columns by their name: "" is the column itself
	told    []string                    // messages already reported about the columns
	hasGaps bool                        // a setting could not be read, so the mapping may lack what the file has
}

// trialKey is the key column of a mapping that is made to check another column.
const trialKey = "lockkeeper_trial"

// checkColumn lets package flush check one column, so that the error has the column's line.
func (r *reader) checkColumn(p *placed, c flush.Column) {
	trial := flush.Mapping{
		Keys:    "{" + trialKey + "}",
		Table:   "trial",
		Take:    c.Merge != "",
		Key:     []flush.Column{{Name: trialKey, Type: flush.Text}},
		Columns: []flush.Column{c, {Name: trialKey + "_field", Type: flush.Text}}, // c may take no field
	}
	for _, message := range leaves(trial.Check()) {
		r.fail(p.ofColumn(c.Name, message), "%s", message)
		p.told = append(p.told, message)
	}
}

// settings map a part of an error from package flush to the column's setting that it is about. Other
// errors are about the column.
var settings = []struct{ part, key string }{
	{": unknown type ", "type"},
	{": type ", "type"},
	{" can be written in several ways", "type"},
	{" is of type ", "type"},
	{": only a decimal can be rounded", "scale"},
	{": only in a text can bytes be replaced", "invalid"},
	{" for empty texts", "empty"},
	{": default ", "default"},
	{": constant ", "constant"},
	{": a column with a default can't be required", "required"},
	{": a key has no default", "default"},
	{" has no \"", "field"},
	{": there is no part or field ", "field"},
	{" merge", "merge"},
	{" absent", "absent"},
	{": zone ", "zone"},
	{": zone ", "timezone"},
}

// ofColumn returns the place that a message about a column is about.
func (p *placed) ofColumn(name, message string) *node {
	details := p.details[name]
	for _, s := range settings {
		if e, given := details[s.key]; given && strings.Contains(message, s.part) {
			return e.value
		}
	}
	return details[""].key
}

// places map the beginning of an error from package flush to the mapping's value that it is about. Other
// errors are about the setting whose name they begin with, or else about the mapping.
var places = []struct{ prefix, key string }{
	{"key pattern", "keys"},
	{"unknown source", "source"},
	{"unknown policy", "missing"},
	{"no column", "columns"},
	{"no key", "key"},
	{"two patterns", "each"},
	{"this mapping never deletes", "missing"},
	{"this mapping never deletes", "scan"},
}

// checkMapping lets package flush check the whole mapping. It leaves out errors that were reported
// already, or that follow from a missing value.
func (r *reader) checkMapping(p *placed, m *flush.Mapping) {
	for _, message := range leaves(m.Check()) {
		if !p.isTold(message, m) {
			r.fail(p.of(message), "%s", message)
		}
	}
}

// checkAll makes the checks for all mappings. It reports their errors at the keys.
func (r *reader) checkAll(f *File, checks []Check) {
	if joined, ok := flush.CheckMappings(f.Mappings).(interface{ Unwrap() []error }); ok {
		for _, err := range joined.Unwrap() {
			var conflict *flush.ConflictError
			if errors.As(err, &conflict) {
				r.fail(r.keys[conflict.Index], "%s", plain(conflict))
			}
		}
	}
	for i := range f.Mappings {
		for _, check := range checks {
			for _, message := range leaves(check(f.Job, &f.Mappings[i])) {
				r.fail(r.keys[i], "%s", message)
			}
		}
	}
}

// of returns the place for a message about a mapping.
func (p *placed) of(message string) *node {
	if name, ok := columnIn(message); ok && p.details[name] != nil {
		return p.ofColumn(name, message)
	}
	var number int
	if _, err := fmt.Sscanf(message, "statement %d", &number); err == nil {
		return statementNodes(p.entries["sql"])[number-1]
	}
	for _, place := range places {
		if e, given := p.entries[place.key]; given && strings.HasPrefix(message, place.prefix) {
			return e.value
		}
	}
	word, _, _ := strings.Cut(message, " ")
	return cmp.Or(p.entries[strings.TrimRight(word, ":,")].value, p.node)
}

// columnIn returns the name of the column that a message begins with.
func columnIn(message string) (name string, ok bool) {
	rest, ok := strings.CutPrefix(strings.TrimPrefix(message, "key "), "column ")
	if !ok {
		return "", false
	}
	if _, err := fmt.Sscanf(rest, "%q", &name); err != nil {
		return "", false // "column name ..."
	}
	return name, true
}

// isTold reports whether a message repeats an error of the reader, or may follow from one.
func (p *placed) isTold(message string, m *flush.Mapping) bool {
	switch {
	case strings.HasPrefix(message, "key pattern"):
		return m.Keys == ""
	case strings.HasPrefix(message, "table name"):
		return m.Table == ""
	case strings.HasPrefix(message, "no key"):
		return p.hasGaps && (p.entries["key"].key != nil || len(m.Columns) == 0)
	case strings.HasPrefix(message, "no column"):
		return p.hasGaps
	}
	return slices.Contains(p.told, message)
}

// leaves returns the messages of joined errors, one by one.
func leaves(err error) []string {
	if err == nil {
		return nil
	}
	var joined interface{ Unwrap() []error }
	if !errors.As(err, &joined) {
		return []string{plain(err)}
	}
	var all []string
	for _, e := range joined.Unwrap() {
		all = append(all, leaves(e)...)
	}
	return all
}
