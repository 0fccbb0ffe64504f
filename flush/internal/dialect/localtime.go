package dialect

import (
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// Times in rows are instants. A column with StoredIn, whose type has no time zone, stores them as wall-clock times
// in that zone. Reads convert them back.

// A localTime is an instant that is sent as the wall-clock time in its location.
type localTime struct{ at time.Time }

// toLocal returns a time as a localTime if zone is not nil, and other values unchanged.
func toLocal(v any, zone *time.Location) any {
	if at, isTime := v.(time.Time); isTime && zone != nil {
		return localTime{at: at.In(zone)}
	}
	return v
}

// inDSTGap reports whether a wall-clock time doesn't exist in a zone because the clocks skip it. zone may be nil.
func inDSTGap(wall time.Time, zone *time.Location) bool {
	if zone == nil {
		return false
	}
	instant := value.FromWallClock(wall, zone)
	return !value.Equal(value.ToWallClock(instant, zone), wall)
}

// withStorableTimes returns rows with their times as they would be read back. When daylight saving time ends, two
// instants share a wall-clock time, and therefore a row.
func (p *plan) withStorableTimes(rows [][]any) [][]any {
	return replaceTimes(p.columns, rows, func(v any, zone *time.Location) any {
		return value.FromWallClock(value.ToWallClock(v, zone), zone)
	})
}

// replaceTimes returns rows with each value passed through replace, along with its column's time zone. It doesn't
// modify its input, and skips the work if no column has a time zone.
func replaceTimes(columns []Column, rows [][]any, replace func(v any, zone *time.Location) any) [][]any {
	if !slices.ContainsFunc(columns, func(c Column) bool { return c.StoredIn != nil }) {
		return rows
	}

	replaced := slices.Clone(rows)
	for n, row := range rows {
		replaced[n] = slices.Clone(row)
		for i, v := range row {
			replaced[n][i] = replace(v, columns[i].StoredIn)
		}
	}
	return replaced
}
