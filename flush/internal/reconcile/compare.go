package reconcile

import (
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A Difference describes one value that differs between Redis and the database.
type Difference struct {
	Key      string // the Redis key
	Table    string // the mapping's name
	Column   string // empty if the whole row differs
	Redis    string // the expected value, or a description such as "no key"
	Database string // the stored value, or a description such as "no row"
	Entry    string // the field, member or position, if any
}

// An expectation defines what counts as a match. Given a stored row and the corresponding row built from Redis, it
// returns the values that the stored row must have.
type expectation func(t *dialect.Table, stored, fromRedis []any) ([]any, error)

// afterFlush is the expectation of plan and verify: a stored row matches if a flush would leave it unchanged. For
// example, with merge: max, a stored 10 matches a 7 in Redis.
var afterFlush expectation = (*dialect.Table).Predict

// asInRedis is the expectation of load: a stored row matches only if it equals the values in Redis, regardless of merge
// rules. A field that is missing in Redis matches only NULL, because the application would restart its count from 0.
func asInRedis(_ *dialect.Table, _, row []any) ([]any, error) {
	row = slices.Clone(row)
	for i := range row {
		if row[i] == (value.Absent{}) {
			row[i] = nil
		}
	}
	return row, nil
}

// compareRows returns the differences between a change and its stored rows, or nil if they match.
func compareRows(change *batch.Change, stored [][]any, expect expectation) []Difference {
	r := change.Route
	redisRows := change.TableRows()
	counterparts, surplus := r.Mapper.PairRows(redisRows, stored)
	replaced := findReplaced(r, redisRows)

	var found []rows.Difference
	for i, redisRow := range redisRows {
		switch {
		case replaced[i]: // a later row has the same primary key
		case counterparts[i] != nil:
			found = append(found, compareColumns(r, redisRow, counterparts[i], expect)...)
		case !r.DropsWithoutRow: // a mapping that discards values without a row isn't missing one
			found = append(found, rows.Difference{Redis: r.Mapper.DescribeRow(redisRow), Database: "no row"})
		}
	}
	for _, storedRow := range surplus {
		// For a set, the Redis side reads "no member".
		found = append(found, rows.Difference{Redis: "no " + r.Mapper.ElementField, Database: r.Mapper.DescribeRow(storedRow)})
	}

	entry := change.ItemName()
	if r.Mapper.Type == rows.Stream {
		entry = change.Entry
	}
	return lists.Map(found, func(d rows.Difference) Difference {
		return Difference{
			Key:      change.Mark.Key,
			Entry:    entry,
			Table:    r.Name,
			Column:   d.Column,
			Redis:    d.Redis,
			Database: d.Database,
		}
	})
}

// compareColumns returns each column in which a stored row doesn't have the expected value.
func compareColumns(r *route.Route, redisRow, stored []any, expect expectation) []rows.Difference {
	expected, err := expect(r.Table, stored, redisRow)
	if err != nil {
		// The expected values can't be computed, so report the whole row as different, with the error as the reason.
		return []rows.Difference{{Redis: "a row", Database: err.Error()}}
	}
	return r.Mapper.CompareRow(expected, stored)
}

// findReplaced returns the indexes of the rows that are overwritten by a later row with the same primary key. This can
// happen when a mapping with a path builds a row from each element of a JSON array.
func findReplaced(r *route.Route, redisRows [][]any) map[int]bool {
	if !r.HasPath {
		return nil
	}

	replaced := make(map[int]bool)
	lastIndex := make(map[string]int)
	for i, cells := range redisRows {
		id := rowID(r.Table, cells)
		if earlier, known := lastIndex[id]; known {
			replaced[earlier] = true
		}
		lastIndex[id] = i
	}
	return replaced
}

// describeParking describes a key or entry whose value can't become a row.
func describeParking(p *batch.Parking) Difference {
	return Difference{
		Key:      p.Mark.Key,
		Entry:    p.Entry,
		Table:    p.Table,
		Column:   p.Column,
		Redis:    "no value for a row: " + p.Reason,
		Database: "not compared",
	}
}
