package flushtest

import (
	"github.com/lockkeeper/lockkeeper/flush"
)

// SelectViews reads the views of the posts.
const SelectViews = "SELECT views FROM post ORDER BY id"

// ViewCounts adds the fields of one hash to a column of existing rows.
func ViewCounts() flush.Mapping {
	return flush.Mapping{
		Keys: "views", Each: &flush.Each{Name: "post_{id}"}, Take: true, Table: "post", Write: flush.Update,
		Key:     []flush.Column{{Name: "id", Type: flush.Int64}},
		Columns: []flush.Column{{Name: "views", Type: flush.Int64, Merge: flush.Add}},
	}
}

// ViewKeys is ViewCounts with a string for each row.
func ViewKeys() flush.Mapping {
	m := ViewCounts()
	m.Keys = "views:{day}:{id}"
	m.Source = flush.Strings
	m.Each = nil
	return m
}

// ViewTotals maps a string for each row to the column views. takes sets Take instead of Follow, and adds sets merge: add.
func ViewTotals(keys string, takes, adds bool) flush.Mapping {
	m := ViewKeys()
	m.Keys = keys
	m.Take = takes
	m.Follow = !takes
	m.Columns = []flush.Column{{Name: "views", Type: flush.Int64, Overwrite: takes && !adds}}
	if adds {
		m.Columns[0].Merge = flush.Add
	}

	return m
}

// ViewIncrements consumes counters and adds them to post.views.
func ViewIncrements(keys string) flush.Mapping {
	const takes, adds = true, true
	return ViewTotals(keys, takes, adds)
}

// LatestViews consumes values and overwrites post.views.
func LatestViews(keys string) flush.Mapping {
	const takes, adds = true, false
	return ViewTotals(keys, takes, adds)
}

// SelectCounts reads the table counts.
const SelectCounts = "SELECT n FROM counts ORDER BY id"

// A CounterCase is a mapping into the table counts.
type CounterCase struct {
	flush.Mapping
	Want int // the column's value after flushing 5 and then 7
}

// CounterCases returns a mapping for each way in which the fields of the hash n can reach the table counts.
func CounterCases() map[string]CounterCase {
	id := flush.Column{Name: "id", Type: flush.Int64}
	n := flush.Column{Name: "n", Field: "value", Type: flush.Int64}
	copied := flush.Mapping{Keys: "n", Each: &flush.Each{Name: "{id}"}, Table: "counts", Key: []flush.Column{id}, Columns: []flush.Column{n}, Write: flush.Update}
	replaced := copied
	added := copied
	replaced.Take = true
	replaced.Columns = []flush.Column{{Name: "n", Field: "value", Type: flush.Int64, Overwrite: true}}
	added.Take = true
	added.Columns = []flush.Column{{Name: "n", Field: "value", Type: flush.Int64, Merge: flush.Add}}
	custom := flush.Mapping{Keys: "n", Each: copied.Each, Take: true, Name: "counts", Values: []flush.Column{id, n},
		NoRow: flush.NoRowDrop,
		SQL:   []string{"UPDATE counts SET n = 10 * n + :n WHERE id = :id"}}
	return map[string]CounterCase{"copied": {copied, 7}, "replaced": {replaced, 7}, "added": {added, 12}, "sql": {custom, 57}}
}

// Visits writes times in the zone Asia/Shanghai to the table of [Env.CreateVisits].
func Visits() flush.Mapping {
	now := flush.Now
	m := flush.Mapping{Keys: "visit:{id}", Follow: true, Table: "visit", Absent: flush.AbsentNull, Key: Columns("id int64"), Columns: Columns("wall timestamp", "moment timestamp", "made timestamp")}
	for i := range m.Columns {
		m.Columns[i].StoredIn = "Asia/Shanghai"
	}

	m.Columns[2].Default = &now
	return m
}

// OneColumnMapping maps the field v of the keys a:{id} to a column of an existing table.
func OneColumnMapping(table string, key flush.Type, column string, typ flush.Type) flush.Mapping {
	return flush.Mapping{Keys: "a:{id}", Table: table, Key: []flush.Column{{Name: "id", Type: key}},
		Columns: []flush.Column{{Name: column, Field: "v", Type: typ}}}
}

// VersionColumn ends a CREATE TABLE with the column for the version of a row.
const VersionColumn = ", lockkeeper_version BIGINT NOT NULL DEFAULT 0)"
