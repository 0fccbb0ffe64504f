package dialect

import (
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// Rows have moments. A column with StoredIn that has no zone of its own gets the digits of that zone's clocks, and they
// become a moment again when they are read.

// A localTime is a moment that is sent with the digits of its zone.
type localTime struct{ at time.Time }

// toLocal returns a time as a localTime if zone is not nil, and other values unchanged.
func toLocal(v any, zone *time.Location) any {
	if at, isTime := v.(time.Time); isTime && zone != nil {
		return localTime{at.In(zone)}
	}
	return v
}

// isSkipped reports whether the clocks of a zone never show some digits, because they go forward then. zone may be nil.
func isSkipped(wall time.Time, zone *time.Location) bool {
	return zone != nil && !value.Equal(value.ToWallClock(value.FromWallClock(wall, zone), zone), wall)
}

// withStorableTimes returns rows with the moments that they have after they were read back. When the clocks go back, two
// moments have the same digits, and so the same row.
func (p *plan) withStorableTimes(rows [][]any) [][]any {
	return replaceTimes(p.columns, rows, func(v any, zone *time.Location) any { return value.FromWallClock(value.ToWallClock(v, zone), zone) })
}

func replaceTimes(columns []Column, rows [][]any, replace func(v any, zone *time.Location) any) [][]any {
	if !slices.ContainsFunc(columns, func(c Column) bool { return c.StoredIn != nil }) {
		return rows
	}
	rows = slices.Clone(rows)
	for n := range rows {
		rows[n] = slices.Clone(rows[n])
		for i, v := range rows[n] {
			rows[n][i] = replace(v, columns[i].StoredIn)
		}
	}
	return rows
}
