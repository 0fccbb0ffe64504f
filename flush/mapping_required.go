package flush

import (
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/setting"
)

// checkRequired asks for the settings whose default would be a guess. Redis doesn't show what a number or a list means,
// and a wrong guess destroys stored data while the job looks healthy. It checks only an otherwise valid mapping.
func (m *Mapping) checkRequired(errs *problems) {
	if len(*errs) > 0 {
		return
	}

	mapper, _ := m.newMapper(m.hasExactKey()) // checkSource has found no error
	m.requireMerge(errs, mapper)
	m.requireOldest(errs)
	m.requireAbsent(errs, mapper)
}

// requireMerge keeps a consumed delta of 3 from replacing a total of 1,000.
func (m *Mapping) requireMerge(errs *problems, mapper *rows.Mapper) {
	if !m.Take || m.write() == Insert {
		return
	}
	for _, c := range m.numberColumns(mapper) {
		if c.Merge != "" || c.Overwrite {
			continue
		}
		at := c.at("merge")
		at.IsMissing = true
		errs.addf(at, "a consumed number needs merge: set merge: add if it is a delta, as with INCR, "+
			"or merge: replace if it is the new value, as with SET (Column.Overwrite in Go); "+
			"for a running total, use follow: true instead of take, which restarts it at 0")
	}
}

// requireOldest keeps a list that is filled with LPUSH from leaving its oldest value in a row.
func (m *Mapping) requireOldest(errs *problems) {
	if !m.Take || m.source() != Lists || m.each().Oldest != "" {
		return
	}

	lastWriteWins := func(c Column) bool { return c.Merge == "" && !c.isGenerated() }
	overwrites := m.write() != Insert && slices.ContainsFunc(m.Columns, lastWriteWins)
	if overwrites || dialect.AssignsColumns(m.SQL, m.columnNames()) {
		errs.addf(setting.Missing("each"), "the list %q changes existing rows, so its order matters: in each, "+
			"set oldest: left if the application uses RPUSH, or oldest: right if it uses LPUSH", m.Keys)
	}
}

// requireAbsent keeps a hash that HINCRBY has recreated with only its views from erasing the stored likes.
func (m *Mapping) requireAbsent(errs *problems, mapper *rows.Mapper) {
	updatesFromHash := m.write() == Update && m.source() == Hashes && m.Each == nil
	if m.Take || !updatesFromHash || m.Absent != "" {
		return
	}

	numbers := m.numberColumns(mapper)
	var erasable []string
	for _, c := range numbers {
		if c.Absent == "" && c.Merge == "" && c.Default == nil && !c.Required {
			erasable = append(erasable, c.Name)
		}
	}
	if len(numbers) > 1 && len(erasable) > 0 {
		errs.addf(setting.Missing("absent"), "a missing field would erase the stored value of %s: "+
			"set absent: keep if a hash may hold only some of its fields, as after HINCRBY on an expired key, "+
			"or absent: null if removing a field should clear its column", strings.Join(erasable, ", "))
	}
}

// numberColumns returns the table columns that receive a plain number from Redis, except for foreign keys.
func (m *Mapping) numberColumns(mapper *rows.Mapper) (columns []Column) {
	if m.isCustom() {
		return nil
	}

	primaryKey, others := m.rowColumns()
	for i, c := range others {
		if mapper.ReadsPlainValue(len(primaryKey)+i) && value.MayBeTotal(c.Name, c.tableType()) {
			columns = append(columns, c)
		}
	}
	return columns
}
