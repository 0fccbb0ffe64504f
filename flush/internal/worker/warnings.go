package worker

import (
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// Some mistakes in a mapping produce rows that the database accepts. The worker writes them, and logs a warning.

// warnOfUnits warns once per column about timestamps near 1970, which suggest that the mapping has the wrong time unit.
func (s *Session) warnOfUnits(change *batch.Change) {
	const message = "a time is stored as one of 1970; if the application counts in another unit, correct the type in the mapping and resync"
	r := change.Route
	cells := change.Cells
	if len(change.Set) > 0 {
		cells = change.Set[0]
	}
	keyWidth := len(r.Table.Key) // cells has the primary key first, and then Table.Columns
	for n := keyWidth; n < len(cells); n++ {
		c := &r.Table.Columns[n-keyWidth]
		at, isTime := cells[n].(time.Time)
		if !isTime || c.Type.Unit <= value.Seconds {
			continue
		}
		if meant := c.Type.GuessUnit(at, time.Now()); meant != value.RFC3339 {
			s.job.WarnOnce(r.Name+" "+c.Name, message,
				"table", r.Name, "column", c.Name, "key", change.Mark.Key, "type", c.Type.String(), "likely", "timestamp("+meant.String()+")")
		}
	}
}

// warnOfSimilarFields warns once per column that its field is missing but may exist under a similar name.
func (s *Session) warnOfSimilarFields(warnings []batch.Parking) {
	const message = "a column gets NULL or its default, although the key has something with a similar name; if that is the field, correct the mapping and resync"
	for _, p := range warnings {
		s.job.WarnOnce(p.Table+" "+p.Column, message, "table", p.Table, "column", p.Column, "key", p.Name(), "reason", p.Reason)
	}
}
