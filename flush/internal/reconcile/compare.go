package reconcile

import (
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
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

// compareRows returns the differences between one Redis key or entry and its stored rows, or nil if they match.
func compareRows(entry *batch.Change, stored [][]any, expect expectation) (result []Difference) {
	r := entry.Route
	redisRows := entry.TableRows()
	add := func(differences ...rows.Difference) {
		for _, d := range differences {
			result = append(result, Difference{
				Key:      entry.Mark.Key,
				Entry:    entry.ItemName(),
				Table:    r.Name,
				Column:   d.Column,
				Redis:    d.Redis,
				Database: d.Database,
			})
		}
	}
	counterparts, surplus := r.Mapper.PairRows(redisRows, stored) // counterparts[i] is the stored row for redisRows[i]
	replaced := findReplaced(r, redisRows)
	for i, redisRow := range redisRows {
		if replaced[i] {
			continue
		}
		storedRow := counterparts[i]
		if storedRow == nil {
			toleratesMissingRow := r.DropsNoRow // the mapping only updates, and discards values that have no row
			if !toleratesMissingRow {
				add(rows.Difference{Redis: r.Mapper.DescribeRow(redisRow), Database: "no row"})
			}
			continue
		}
		expected, err := expect(r.Table, storedRow, redisRow)
		if err != nil {
			add(rows.Difference{Redis: "a row", Database: err.Error()})
			continue
		}
		add(r.Mapper.CompareRow(expected, storedRow)...)
	}
	for _, storedRow := range surplus {
		add(rows.Difference{Redis: "no " + r.Mapper.ElementField, Database: r.Mapper.DescribeRow(storedRow)})
	}
	return result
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
