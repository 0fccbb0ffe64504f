package configguard

import (
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A Meaning describes how a mapping interprets its Redis keys. Redis stores it as JSON. Its methods do no I/O.
type Meaning struct {
	// Mapping is the mapping's most recent name. It is empty once the mapping is removed from the config.
	Mapping string `json:"mapping,omitempty"`

	Table string `json:"table,omitempty"`
	Keys  string `json:"keys"`            // the pattern for Redis keys
	Names string `json:"names,omitempty"` // the pattern for field or member names, from the each setting
	Type  string `json:"type,omitempty"`  // the Redis type of the keys; "" if it is unknown

	// Fields lists the mapped fields outside the primary key, if each hash maps to one row.
	Fields []string `json:"fields,omitempty"`

	// NameTypes has the column type of each placeholder in Names, or of the whole name. An empty type accepts
	// any value.
	NameTypes []string `json:"name_types,omitempty"`

	// AlsoTaken lists what take removes from a hash besides Fields, such as the field of a "default: now" column.
	AlsoTaken []string `json:"also_taken,omitempty"`

	// Erasing lists the fields and paths whose absence erases or loses a value.
	Erasing []string `json:"erasing,omitzero"`

	// FormerErasing holds the erasing fields from before an edit, until entries in Redis have verified that edit.
	FormerErasing []string `json:"former_erasing,omitzero"`

	// OpensFields is set once a column has been read from JSON inside a hash field. Until then, a column that reads
	// "views.today" is assumed to mean a field with that exact name, and not to consume the field "views".
	OpensFields bool `json:"opens_fields,omitempty"`

	OnlyUpdates bool          `json:"only_updates,omitempty"` // the mapping inserts no rows
	ScanDelay   time.Duration `json:"scan_delay,omitempty"`   // how long a change may wait for a scan to find it

	// Inserts lists the tables into which custom SQL appears to insert. Releases up to 0.7 don't store it.
	Inserts []string `json:"inserts,omitempty"`

	IgnoresOrder bool `json:"ignores_order,omitempty"` // entries may be written in any order

	ChangedSet string `json:"changed,omitempty"` // the Redis set in which the application lists its changed keys

	IsTaken bool `json:"take,omitempty"`
	IsCount bool `json:"count,omitempty"` // only for display; releases up to 0.10 don't store it

	// Added lists the sources of a take mapping's "merge: add" columns, such as "field views". They hold deltas.
	Added []string `json:"added,omitempty"`

	// Replaced lists the sources of a take mapping's other columns.
	Replaced []string `json:"replaced,omitempty"`

	OwnsRows bool   `json:"deletes,omitempty"` // rows are deleted when their Redis key is deleted
	SQL      string `json:"sql,omitempty"`     // for a take mapping with custom SQL, sqlAdds or sqlOther

	// DeleteScope identifies the table and primary key of the rows that are deleted with their entries, if any.
	DeleteScope string `json:"deletes_entries,omitempty"`

	Accepts []string `json:"accepts,omitempty"` // the other jobs with which an operator has accepted a conflict
}

// The values of Meaning.SQL. Lockkeeper can't know what custom SQL does with a value, so it assumes that the
// SQL adds deltas if it contains a plus sign.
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
		Type:         r.Mapper.KeyType(),
		Erasing:      listErasingFields(r),
		NameTypes:    r.Mapper.NameTypes(),
		OnlyUpdates:  r.Table.Write == dialect.Update,
		ScanDelay:    r.ScanDelay(),
		IgnoresOrder: r.IgnoresOrder,
		ChangedSet:   r.ChangedSet,
		IsTaken:      r.Take,
		IsCount:      r.Mapper.Counted != "",
		OwnsRows:     r.OwnsRows && r.Mapper.Type != rows.Stream, // the rows of a deleted stream are kept
	}

	if r.Mapper.Name != nil {
		m.Names = r.Mapper.Name.Text
	}
	hasRowPerHash := r.Mapper.Kind() == rows.Hash // with a row per field, the kind is rows.Field
	if hasRowPerHash {
		m.setHashFields(r)
	}
	if r.DeletesEntries {
		m.DeleteScope = deleteScopeOf(r)
	}
	for _, statement := range r.SQL {
		m.Inserts = append(m.Inserts, dialect.InsertTargets(statement)...)
	}
	if r.Take && len(r.SQL) > 0 {
		m.SQL = classifySQL(r.SQL)
	}
	if r.Take && !r.IsCustom() {
		m.setColumnSources(r)
	}
	return m
}

// listErasingFields returns the fields whose columns get a fallback, such as NULL, if an entry lacks them. It never
// returns nil, which in Meaning.Erasing marks a record from an earlier release.
func listErasingFields(r *route.Route) []string {
	fields := []string{}
	for _, f := range r.Mapper.Fallbacks() {
		fields = append(fields, f.Field)
	}
	return fields
}

// setHashFields sets Fields, AlsoTaken and OpensFields for a mapping that turns each hash into one row. For a take
// mapping with a column that reads stats.a, and a "default: now" column seen_at:
//
//	Fields     stats.a
//	AlsoTaken  seen_at, and stats, which may hold JSON with the member "a"
//
// They are kept apart because Fields decides whether two mappings share data. Another job may read stats.b, or have
// a seen_at column too, and share nothing.
func (m *Meaning) setHashFields(r *route.Route) {
	fields, keyFieldCount := r.Mapper.TakenFields()
	valueFields := fields[keyFieldCount:]

	m.Fields = filterDirectlyRead(r, valueFields)
	if len(m.Fields) == 0 {
		m.Fields = valueFields
	}

	if r.Take {
		m.AlsoTaken = lists.Without(valueFields, m.Fields)
		m.OpensFields = r.Mapper.HasReadCarrier() // a value has come from JSON in a field such as stats
	}
}

// filterDirectlyRead returns the fields that a column reads by name, with or without a serializer's quotes.
func filterDirectlyRead(r *route.Route, fields []string) []string {
	read := r.Mapper.ReadFields()
	return lists.Filter(fields, func(field string) bool {
		return slices.Contains(read, field) || slices.Contains(read, rows.Unwrap(field))
	})
}

func classifySQL(statements []string) string {
	if strings.Contains(strings.Join(statements, ""), "+") {
		return sqlAdds
	}
	return sqlOther
}

// setColumnSources divides the sources of a take mapping's columns into Added and Replaced.
func (m *Meaning) setColumnSources(r *route.Route) {
	origins := r.Mapper.DescribeOrigins()
	for _, c := range r.Table.Columns {
		if c.Merge == value.Add {
			m.Added = append(m.Added, origins[c.Name])
		} else {
			m.Replaced = append(m.Replaced, origins[c.Name])
		}
	}
}

// deleteScopeOf encodes the settings that determine which rows a mapping deletes with their entries, as in
// "score, board: key part {board}". The result is only compared, never parsed.
func deleteScopeOf(r *route.Route) string {
	origins := r.Mapper.DescribeOrigins()
	var text strings.Builder
	text.WriteString(r.Table.Name)
	for i, c := range r.Table.Key {
		text.WriteString(", " + c.Name + ": " + origins[c.Name])
		if constant := r.Mapper.Constant(i); constant != nil {
			text.WriteString(" " + value.Show(constant))
		}
	}
	return text.String()
}
