package dialect

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/usersql"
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

// Losses returns a sentence for each value with StoredIn that a statement may take for another moment.
func (s *Statements) Losses(ctx context.Context, q Queryer) (losses []string, err error) {
	for n, one := range s.parsed {
		for i, param := range s.params {
			if param.StoredIn == nil || !slices.Contains(one.Params, i) {
				continue
			}
			reader, err := s.db.server.findZonedReader(ctx, q, one)
			if err != nil {
				return nil, err
			}
			if reader != "" {
				losses = append(losses, fmt.Sprintf("statement %d of sql gets :%s as the digits of %s, which %s reads in the zone of the statement: "+
					"if the value goes there, remove its stored_in, and it gets the right moment", n+1, param.Name, param.StoredIn, reader))
			}
		}
	}
	return losses, nil
}

func (defaults) findZonedReader(context.Context, Queryer, *usersql.Statement) (string, error) {
	return "", nil
}
