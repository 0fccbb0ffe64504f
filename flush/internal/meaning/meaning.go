package meaning

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A Meaning describes how a mapping interprets its Redis keys. Redis stores it as JSON. Its methods do no I/O.
type Meaning struct {
	Mapping string   `json:"mapping,omitempty"` // the mapping's most recent name; "" once it is removed from the config
	Table   string   `json:"table,omitempty"`
	Keys    string   `json:"keys"`             // the pattern for Redis keys
	Names   string   `json:"names,omitempty"`  // the pattern for field or member names, from the each setting
	Type    string   `json:"type,omitempty"`   // the Redis type of the keys; "" if it is unknown
	Fields  []string `json:"fields,omitempty"` // if a hash maps to one row, its mapped fields outside the primary key

	NameTypes []string `json:"name_types,omitempty"` // the column type of each part of Names, or of the whole name; "" means any
	AlsoTaken []string `json:"also_taken,omitempty"` // other fields that take removes, such as that of a "default: now" column
	Erasing   []string `json:"erasing,omitzero"`     // the fields and paths whose absence erases or loses a value

	// FormerErasing holds the erasing fields from before an edit, until entries in Redis have verified that edit.
	FormerErasing []string `json:"former_erasing,omitzero"`

	// OpensFields is set once a column has been read from JSON inside a hash field. Until then, a column that reads
	// "views.today" is assumed to mean a field with that exact name, and not to consume the field "views".
	OpensFields bool `json:"opens_fields,omitempty"`

	OnlyUpdates bool          `json:"only_updates,omitempty"` // the mapping inserts no rows
	ScanDelay   time.Duration `json:"scan_delay,omitempty"`   // see route.Route.ScanDelay

	IgnoresOrder bool `json:"ignores_order,omitempty"` // see route.Route; for readers without the config file

	Changed string `json:"changed,omitempty"` // the Redis set in which the application lists its changed keys

	IsTaken  bool     `json:"take,omitempty"`
	Added    []string `json:"added,omitempty"`    // with take, the sources of the "merge: add" columns, such as "field views"
	Replaced []string `json:"replaced,omitempty"` // with take, the sources of the other columns
	OwnsRows bool     `json:"deletes,omitempty"`  // rows are deleted when their Redis key is deleted
	SQL      string   `json:"sql,omitempty"`      // for a take mapping with custom SQL, sqlAdds or sqlOther

	OwnsEntries string `json:"deletes_entries,omitempty"` // the table and key of the rows that are deleted with their entries

	Accepts []string `json:"accepts,omitempty"` // the other jobs with which an operator has accepted a conflict
}

// The values of Meaning.SQL. Lockkeeper can't know what custom SQL does with a value, so it assumes that the SQL adds
// deltas if it contains a plus sign.
const (
	sqlAdds  = "adds"
	sqlOther = "other"
)

// Of returns the meaning of a mapping.
func Of(r *route.Route) Meaning {
	m := Meaning{
		Mapping:      r.Name,
		Table:        r.Table.Name,
		Keys:         r.Mapper.Keys.Text,
		Type:         r.Mapper.Type,
		Erasing:      []string{}, // nil would mean that an earlier release recorded the meaning
		OnlyUpdates:  r.Table.Write == dialect.Update,
		ScanDelay:    r.ScanDelay(),
		IgnoresOrder: r.IgnoresOrder,
		Changed:      r.Changed,
		IsTaken:      r.Take,
		OwnsRows:     r.OwnsRows && r.Mapper.Type != rows.Stream,
	}
	for _, f := range r.Mapper.Fallbacks() {
		m.Erasing = append(m.Erasing, f.Field)
	}
	read := r.Mapper.ReadFields()
	isRead := func(field string) bool {
		return slices.Contains(read, field) || slices.Contains(read, rows.Unwrap(field))
	}
	if r.Mapper.Name != nil {
		m.Names = r.Mapper.Name.Text
	}
	if r.Mapper.Kind() == rows.Hash {
		fields, keyFieldCount := r.Mapper.TakenFields()
		valueFields := fields[keyFieldCount:]
		m.Fields = valueFields
		// Leave out the fields that no column reads directly. Two jobs may both have a generated timestamp column, or
		// read stats.a and stats.b, without sharing any data.
		if slices.ContainsFunc(m.Fields, isRead) {
			m.Fields = slices.DeleteFunc(slices.Clone(m.Fields), func(field string) bool { return !isRead(field) })
		}
		if r.Take {
			m.AlsoTaken = without(valueFields, m.Fields)
			m.OpensFields = r.Mapper.HasOpenedField()
		}
	}
	m.NameTypes = r.Mapper.NameTypes()
	if r.DeletesEntries {
		m.OwnsEntries = describeOwned(r)
	}
	if r.Take && len(r.SQL) > 0 {
		m.SQL = sqlOther
		if strings.Contains(strings.Join(r.SQL, ""), "+") {
			m.SQL = sqlAdds
		}
	}
	if !r.Take || r.IsCustom() {
		return m
	}
	origins := r.Mapper.DescribeOrigins()
	for _, c := range r.Table.Columns {
		if c.Merge == value.Add {
			m.Added = append(m.Added, origins[c.Name])
		} else {
			m.Replaced = append(m.Replaced, origins[c.Name])
		}
	}
	return m
}

// describeOwned encodes the settings that determine which rows a mapping deletes with their entries.
func describeOwned(r *route.Route) string {
	origins := r.Mapper.DescribeOrigins()
	text := r.Table.Name
	for i, c := range r.Table.Key {
		text += ", " + c.Name + ": " + origins[c.Name]
		if constant := r.Mapper.Constant(i); constant != nil {
			text += " " + value.Show(constant)
		}
	}
	return text
}

// hasSamePatterns reports whether two meanings have the same patterns, whatever the names of their parts.
func (m *Meaning) hasSamePatterns(other *Meaning) bool {
	return areEquivalent(m.parseKeys(), other.parseKeys()) && areEquivalent(m.parseNames(), other.parseNames())
}

func areEquivalent(a, b *rows.Pattern) bool { return a.Covers(b) && b.Covers(a) }

// findSharedKey returns an example of a Redis key from which both mappings would read the same data, or "" if it finds
// none.
func (m *Meaning) findSharedKey(other *Meaning) string {
	typesDiffer := m.Type != other.Type && m.Type != "" && other.Type != ""
	if typesDiffer {
		return ""
	}
	if !m.readsNameOf(other) && !other.readsNameOf(m) {
		return ""
	}
	return findSharedName(m.parseKeys(), other.parseKeys())
}

// withoutUnopened returns a copy of m whose AlsoTaken omits the fields that take would remove only if they contained
// JSON, such as "views" for a column that reads "views.today". They stay if the mapping has already found such JSON.
func (m *Meaning) withoutUnopened() *Meaning {
	narrow := *m
	narrow.AlsoTaken = slices.DeleteFunc(slices.Clone(m.AlsoTaken), func(carrier string) bool {
		return !m.OpensFields && slices.ContainsFunc(m.Fields, func(field string) bool { return strings.HasPrefix(field, rows.Unwrap(carrier)+".") })
	})
	return &narrow
}

// readsNameOf reports whether m reads any hash field or member that other reads. If other has no fixed list of fields,
// an example name is generated from its pattern.
func (m *Meaning) readsNameOf(other *Meaning) bool {
	names := slices.Concat(other.Fields, other.AlsoTaken)
	if names == nil {
		names = []string{sampleOf(other.parseNames())}
	}
	return slices.ContainsFunc(names, m.readsName)
}

// readsName reports whether the mapping reads the hash field or member with the given name.
func (m *Meaning) readsName(name string) bool {
	if m.Fields != nil {
		return slices.Contains(m.Fields, name)
	}
	parts, matches := m.parseNames().Match(name)
	if !matches {
		return false
	}
	for i := range min(len(parts), len(m.NameTypes)) {
		if parts[i] == samplePart {
			continue
		}
		partType, err := value.Parse(m.NameTypes[i])
		if err != nil {
			continue // a part without a known type accepts any value
		}
		if _, err := partType.Convert(rows.Unwrap(parts[i]), value.Rules{Calendar: &value.Calendar{}}); err != nil {
			return false
		}
	}
	return true
}

// samplePart is the value that sampleOf substitutes for every part of a pattern. It counts as valid for any column
// type.
const samplePart = "1"

// sampleOf returns an example of a name that matches p, such as "player:1" for "player:{id}".
func sampleOf(p *rows.Pattern) string {
	return p.Key(slices.Repeat([]string{samplePart}, len(p.Parts)))
}

// anyName matches every field or member name. It is the default for a mapping without a name pattern.
var anyName, _ = rows.ParsePattern("{name*}")

func (m *Meaning) parseKeys() *rows.Pattern { return parseStoredPattern(m.Keys) }

// parseStoredPattern parses a recorded key pattern. If it is corrupt, the result matches no real key.
func parseStoredPattern(text string) *rows.Pattern {
	p, _ := rows.ParsePattern(text)
	return cmp.Or(p, &rows.Pattern{Literals: []string{""}})
}

func (m *Meaning) parseNames() *rows.Pattern {
	const isValue = false
	p, _ := rows.ParseItemPattern(m.Names, isValue)
	return cmp.Or(p, anyName)
}

// findSharedName returns a name that matches both patterns, or "" if it finds none. It tries only one example of each.
func findSharedName(a, b *rows.Pattern) string {
	sample := sampleOf(a)
	if _, matches := b.Match(sample); matches {
		return sample
	}
	sample = sampleOf(b)
	if _, matches := a.Match(sample); matches {
		return sample
	}
	return ""
}

// findShared returns the first element of a that is also in b, or "" if there is none.
func findShared(a, b []string) string {
	for _, text := range a {
		if slices.Contains(b, text) {
			return text
		}
	}
	return ""
}

// without returns the elements of a that are not in b.
func without(a, b []string) []string {
	return slices.DeleteFunc(slices.Clone(a), func(text string) bool { return slices.Contains(b, text) })
}

// describeChange explains why it is unsafe to replace an earlier meaning with m, or returns "". The text is hashed into
// Pause.Change, so it must not change.
func (m *Meaning) describeChange(before *Meaning) string {
	nowTotal := findShared(without(before.Added, m.Added), m.Replaced)
	nowAdded := findShared(without(m.Added, before.Added), before.Replaced)
	startsTaking := !before.IsTaken && m.IsTaken
	onlyReplaces := m.Added == nil && m.Replaced != nil
	hadDeltas := before.Added != nil || before.SQL == sqlAdds
	switch {
	case before.IsTaken && !m.IsTaken:
		return fmt.Sprintf("the job took the keys %s before, so they have only what came since, which would replace the totals; put take: true back", m.Keys)
	case startsTaking && !onlyReplaces:
		return fmt.Sprintf("the keys %s held totals, which their rows have already, so take would count them twice; "+
			"undo the edit, or first remove from the keys or from the rows what both have", m.Keys)
	case startsTaking:
		return fmt.Sprintf("the keys %s stayed in Redis before, and take would remove them from the application; remove take: true", m.Keys)
	case nowTotal != "":
		return fmt.Sprintf("%s of the keys %s held increments, which would now replace the totals; put merge: add back", nowTotal, m.Keys)
	case nowAdded != "":
		return fmt.Sprintf("%s of the keys %s held totals, which merge: add would add to those in the rows; remove it", nowAdded, m.Keys)
	case hadDeltas && m.SQL == sqlOther:
		return fmt.Sprintf("the keys %s held increments, and the new sql does not seem to add them, so they may replace the totals; check the statement", m.Keys)
	case before.SQL == sqlAdds && onlyReplaces:
		return fmt.Sprintf("sql seemed to add the values of the keys %s, which would now replace the totals; set merge: add", m.Keys)
	case before.OwnsRows && !m.deletesRows():
		return fmt.Sprintf("the rows of the keys %s were deleted with them, and would now stay; "+
			"undo the edit, or give other mappings of the table write: update", m.Keys)
	case !before.deletesRows() && m.OwnsRows:
		return fmt.Sprintf("the rows of the keys %s stayed before, and would now be deleted with them, with all their columns; "+
			"undo the edit, or set write: update", m.Keys)
	}
	return ""
}

// deletesRows reports whether the mapping deletes a row when its Redis key or its entry is gone.
func (m *Meaning) deletesRows() bool { return m.OwnsRows || m.OwnsEntries != "" }

// describeConflict explains why m conflicts with another job's meaning for the same keys, or returns "". The text is hashed
// into Pause.Change, so it must not change.
func (m *Meaning) describeConflict(job string, other *Meaning) string {
	switch {
	case m.sharesSetWith(*other):
		return fmt.Sprintf("the job %s removes the changes from the set %s too, so each job would miss some; "+
			"put both mappings into one job, or give this one follow: true instead of changed", job, m.Changed)
	case m.IsTaken && other.IsTaken:
		return fmt.Sprintf("the job %s takes the keys %s; if this job replaces it, drain it, deal with its parked entries and stop it, and this one goes on", job, other.Keys)
	case m.IsTaken:
		return fmt.Sprintf("the job %s reads totals from the keys %s, and take would remove them and count them twice; remove take: true", job, other.Keys)
	case other.IsTaken:
		return fmt.Sprintf("the job %s takes the keys %s, so they have only what came since, which would replace the totals; remove this mapping", job, other.Keys)
	}
	return ""
}

// agreesWith reports whether it is safe to replace other with m.
func (m *Meaning) agreesWith(other *Meaning) bool { return m.describeChange(other) == "" }

// copiesAllOf reports whether m is a mapping without take that copies at least the same data as other, to the same
// table.
func (m *Meaning) copiesAllOf(other *Meaning) bool {
	if m.IsTaken || !m.agreesWith(other) {
		return false
	}
	sameSource := m.hasSamePatterns(other) && m.Type == other.Type
	sameTable := other.Table == "" || m.Table == other.Table
	omitted := without(slices.Concat(other.Fields, other.Erasing), slices.Concat(m.Fields, m.Erasing))
	return sameSource && sameTable && len(omitted) == 0
}

// erasingBefore returns the erasing fields of the recorded meaning m, as the baseline for finding the new fields of
// now. If an earlier edit is still unverified, the baseline is the fields from before that edit.
func (m *Meaning) erasingBefore(now *Meaning) []string {
	if m.FormerErasing == nil {
		return m.Erasing
	}
	if replaced := without(m.FormerErasing, m.Erasing); len(replaced) > 0 { // the entries may still have these
		return m.FormerErasing
	}
	addedThenRemoved := without(m.Erasing, slices.Concat(m.FormerErasing, now.Erasing))
	return append(slices.Clone(m.FormerErasing), addedThenRemoved...)
}
