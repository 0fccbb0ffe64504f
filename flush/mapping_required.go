package flush

import (
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/setting"
)

// checkRequired asks for the settings whose default would be a guess. Redis doesn't show what a number or a list means,
// and a wrong guess destroys stored data while the job looks healthy. It checks only an otherwise valid mapping.
// Package dialect asks for the settings that depend on the table.
func (m *Mapping) checkRequired(errs *problems) {
	if len(*errs) > 0 {
		return
	}

	mapper, _ := m.newMapper(m.hasExactKey()) // checkSource has found no error
	m.requireMerge(errs, mapper)
	m.requireOldest(errs)
	m.checkNullParameters(errs, mapper)
	m.requireAbsent(errs, mapper)
	m.requireMissing(errs)
	m.requireNoRow(errs)
}

// requireMerge keeps a consumed delta of 3 from replacing a total of 1,000.
func (m *Mapping) requireMerge(errs *problems, mapper *rows.Mapper) {
	if !m.Take || m.isCustom() || m.write() == Insert || mapper.HasStreamIDInKey() {
		return
	}

	primaryKey, others := m.rowColumns()
	for i, c := range others {
		mayBeDelta := mapper.ReadsValue(len(primaryKey)+i) && value.MayBeTotal(c.Name, c.tableType())
		if !mayBeDelta || c.Merge != "" || c.Overwrite {
			continue
		}
		at := c.at("merge")
		at.IsMissing = true
		errs.addf(at, "a consumed number needs merge: set merge: add if it is a delta, as with INCR, "+
			"or merge: replace (the former default) if it is the new value, as with SET (Column.Overwrite in Go); "+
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

// requireAbsent keeps a hash that HINCRBY has recreated with only its views from erasing the stored title.
func (m *Mapping) requireAbsent(errs *problems, mapper *rows.Mapper) {
	copiesHash := m.source() == Hashes && m.Each == nil && !m.Take && !m.isCustom()
	if !copiesHash || m.write() == Insert || m.Create || m.Absent != "" {
		return
	}
	if fields := lists.Distinct(mapper.ReadFields()); len(fields) < 2 {
		return
	}

	var erasable []string
	columns := m.allColumns()
	for _, fallback := range mapper.Fallbacks() {
		if c := columns[fallback.ColumnIndex]; c.Absent == "" && c.Merge == "" && c.Default == nil {
			erasable = append(erasable, c.Name)
		}
	}
	if len(erasable) > 0 {
		errs.addf(setting.Missing("absent"), "a missing field would erase the stored value of %s: "+
			"set absent: keep if a hash may hold only some of its fields, as after HINCRBY on an expired key, "+
			"or absent: null (the former default) if removing a field should clear its column", strings.Join(erasable, ", "))
	}
}

// requireMissing keeps a removed like from staying in its table, wherever missing: delete could remove it.
func (m *Mapping) requireMissing(errs *problems) {
	withDelete := *m
	withDelete.Missing = Delete
	if m.Missing == "" && withDelete.deletesEntries() && withDelete.Check() == nil {
		errs.addf(setting.Missing("missing"), "an entry that is removed from Redis would keep its row: "+
			"set missing: delete if Redis holds all the rows and its keys don't expire, "+
			"or missing: keep (the former default) if rows should outlive their entries")
	}
}

// requireNoRow keeps a chat's first message from being discarded because the chat isn't committed yet.
func (m *Mapping) requireNoRow(errs *problems) {
	if m.Take && m.NoRow == "" && m.keyedUpdate() != nil {
		errs.addf(setting.Missing("no_row"), "an entry would be lost if the UPDATE finds no row: "+
			"set no_row: park if the row may be committed later and has a unique key, "+
			"or no_row: drop (the former default) to discard the entry, as for a deleted row")
	}
}
