package config

import (
	"errors"
	"slices"

	"github.com/lockkeeper/lockkeeper/internal/setting"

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
	for _, err := range leaves(trial.Check()) {
		r.fail(p.findNode(setting.OfColumn(c.Name, setting.PlaceOf(err).Names...)), "%s", err)
		p.told = append(p.told, err.Error())
	}
}

// checkMapping lets package flush check the whole mapping. It leaves out errors that were reported
// already, or that follow from a missing value.
func (r *reader) checkMapping(p *placed, m *flush.Mapping) {
	for _, err := range leaves(m.Check()) {
		if !p.isTold(err, m) {
			r.fail(p.findNode(setting.PlaceOf(err)), "%s", err)
		}
	}
}

// checkAll makes the checks for all mappings. It reports their errors at the keys.
func (r *reader) checkAll(f *File, checks []Check) {
	for _, err := range leaves(flush.CheckMappings(f.Mappings)) {
		var conflict *flush.ConflictError
		if errors.As(err, &conflict) {
			r.fail(r.keys[conflict.Index], "%s", plain(conflict))
		}
	}

	for i := range f.Mappings {
		for _, check := range checks {
			for _, err := range leaves(check(f.Job, &f.Mappings[i])) {
				r.fail(r.keys[i], "%s", plain(err))
			}
		}
	}
}

// findNode returns where the file has a setting. If it does not have it, that is the column or the mapping.
func (p *placed) findNode(at setting.Place) *node {
	if at.Statement > 0 {
		return statementNodes(p.entries["sql"])[at.Statement-1]
	}

	entries, whole := p.entries, p.node
	if details := p.details[at.Column]; details != nil {
		entries, whole = details, details[""].key
	}

	for _, name := range at.Names {
		if e, isGiven := entries[name]; isGiven && name != "" {
			return e.value
		}
	}

	return whole
}

// isTold reports whether an error repeats one of the reader, or may follow from one.
func (p *placed) isTold(err error, m *flush.Mapping) bool {
	at := setting.PlaceOf(err)
	switch {
	case !at.IsMissing:
		return slices.Contains(p.told, err.Error())
	case at.Names[0] == "key":
		return p.hasGaps && (p.entries["key"].key != nil || len(m.Columns) == 0)
	case at.Names[0] == "columns":
		return p.hasGaps
	}

	return true // the reader reports that keys or table are missing
}

// leaves returns joined errors one by one.
func leaves(err error) (all []error) {
	var joined interface{ Unwrap() []error }
	switch {
	case errors.As(err, &joined):
		for _, one := range joined.Unwrap() {
			all = append(all, leaves(one)...)
		}
	case err != nil:
		all = append(all, err)
	}

	return all
}
