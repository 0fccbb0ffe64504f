package draft

import (
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// facts holds the inputs of every proposal. No step modifies them.
type facts struct {
	*Request        // the flags: As, Column, Group and so on
	*reading        // the sample: source, entries, parts, fields and so on
	table    *table // the target table, or nil if it does not exist
}

// losesFields reports whether take also removes unmapped fields from Redis. They only stay if the entry is a
// whole hash. If each hash field is its own entry, its value is consumed as a whole.
func (f facts) losesFields() bool {
	isWholeHash := f.source == rows.Hash && !f.hasNamedEntries()
	return f.As.takes() && !isWholeHash
}

// hasNamedEntries reports whether each field or member of a Redis key is its own entry, as with --each.
func (f facts) hasNamedEntries() bool { return f.names.isSet() }

// isWholeValue reports whether a piece is an entry's single value, or all of its fields as JSON.
func (f facts) isWholeValue(p *piece) bool { return p.origin == wholeValue || p == f.whole }

// queuesEvents reports whether a list or stream is consumed as a queue, whose entries usually become new rows.
func (f facts) queuesEvents() bool { return f.As == Queue && f.isSequence() }

// namedColumns returns the columns that the patterns name for the value.
func (f facts) namedColumns() []tableColumn {
	// If the sample was split into one mapping per column, this mapping's column is already known.
	if f.column != "" {
		return f.table.named(f.column)
	}
	return namedByPattern(f.literals(), f.table)
}
