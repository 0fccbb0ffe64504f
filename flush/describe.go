package flush

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
)

// A Description summarizes a mapping's effective behavior. Its messages are meant for display, and their wording
// may change.
type Description struct {
	Name      string // see Names
	Write     Write  // the effective write mode; empty with SQL or Func
	Absent    Absent // the effective policy for missing fields
	KeepsRows bool   // the mapping never deletes rows
	IsPolled  bool   // the worker polls for changes every Config.Interval

	Removes  string            // what Take removes from Redis, if anything
	Origins  map[string]string // the source of each column's value
	Warnings []string          // settings that are valid but probably unintended
}

// Describe returns a [Description] for each of a job's mappings, or an error if they are invalid.
func Describe(mappings []Mapping) ([]Description, error) {
	if err := checkUntilError(mappings); err != nil {
		return nil, err
	}
	all := compileMappings(mappings)
	descriptions := make([]Description, len(all))
	for i, r := range all {
		m := &mappings[i]
		d := Description{
			Name:      r.Name,
			Absent:    cmp.Or(m.absent(), AbsentNull),
			KeepsRows: !r.OwnsRows && !r.DeletesEntries,
			IsPolled:  r.IsPolled && !r.Follow && r.ChangedSet == "",
			Origins:   r.Mapper.DescribeOrigins(),
			Removes:   r.Mapper.DescribeTaken(),
			Warnings:  r.Mapper.Warnings(m.replacedColumns(), len(r.SQL) > 0),
		}
		if !r.IsCustom() {
			d.Write = m.write()
		}
		for _, name := range dialect.UnusedValues(r.SQL, m.columnNames()) {
			d.Warnings = append(d.Warnings, fmt.Sprintf("no statement uses :%s: use it, or remove it unless its type is meant to select the entries", name))
		}
		for _, earlier := range mappings[:i] {
			if shared := m.contestedColumns(&earlier); len(shared) > 0 {
				d.Warnings = append(d.Warnings, fmt.Sprintf(
					"the mapping of %q also sets %s, and the write order between mappings is undefined: if both can write the same row, use separate columns or a merge rule",
					earlier.Keys, strings.Join(shared, ", ")))
			}
		}
		descriptions[i] = d
	}
	return descriptions, CheckMappings(mappings)
}

// replacedColumns returns the columns in which the last write wins.
func (m *Mapping) replacedColumns() (names []string) {
	_, others := m.rowColumns()
	for _, c := range others {
		if c.Merge == "" && !m.isCustom() && m.write() != Insert && !c.usesClock() {
			names = append(names, c.Name)
		}
	}
	return names
}

// contestedColumns returns the columns whose value depends on which of two mappings writes last.
func (m *Mapping) contestedColumns(other *Mapping) (names []string) {
	if !strings.EqualFold(m.Table, other.Table) || m.write() == Insert || other.write() == Insert {
		return nil
	}
	for _, c := range m.Columns {
		conflicts := func(o Column) bool {
			sameMerge := c.Merge != "" && c.Merge == o.Merge
			return strings.EqualFold(o.Name, c.Name) && !sameMerge
		}
		if !c.usesClock() && slices.ContainsFunc(other.Columns, conflicts) {
			names = append(names, c.Name)
		}
	}
	return names
}
