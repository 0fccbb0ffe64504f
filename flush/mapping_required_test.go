package flush_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// A requiredCase edits a mapping that lacks a required setting.
type requiredCase struct {
	name string
	edit func(m *flush.Mapping)
	want string // part of the error, or "" if the mapping is valid
}

// checkRequiredCases also checks that each error offers the answers.
func checkRequiredCases(t *testing.T, newMapping func() flush.Mapping, answers []string, tests []requiredCase) {
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			m := newMapping()
			if tt.edit != nil {
				tt.edit(&m)
			}

			err := m.Check()

			if tt.want == "" {
				assert.NoError(t, err)
				return
			}
			require.Error(t, err)
			assert.Contains(t, err.Error(), tt.want)
			for _, answer := range answers {
				assert.Contains(t, err.Error(), answer)
			}
		})
	}
}

func withColumns(columns ...string) func(*flush.Mapping) {
	return func(m *flush.Mapping) { m.Columns = flushtest.Columns(columns...) }
}

func TestConsumedNumberRequiresMerge(t *testing.T) {
	t.Parallel()
	counter := func() flush.Mapping {
		return flush.Mapping{
			Keys: "views:{id}", Source: flush.Strings, Take: true, Table: "post",
			Key: flushtest.Columns("id int64"), Columns: flushtest.Columns("views int64"),
		}
	}
	reading := func(source flush.Source, each *flush.Each, columns ...string) func(*flush.Mapping) {
		return func(m *flush.Mapping) { m.Source, m.Each, m.Columns = source, each, flushtest.Columns(columns...) }
	}
	one := "1"
	const views = `column "views"`

	checkRequiredCases(t, counter, []string{"merge: add", "merge: replace", "Overwrite", "follow: true"}, []requiredCase{
		{name: "string", want: views},
		{name: "update", edit: func(m *flush.Mapping) { m.Write = flush.Update }, want: views},
		{name: "decimal", edit: withColumns("views decimal(9,2)"), want: views},
		{name: "named like a time", edit: withColumns("last_seen int64"), want: `column "last_seen"`},
		{name: "second hash field", edit: reading(flush.Hashes, nil, "likes float64", "views int64"), want: views},
		{name: "beside the whole hash", edit: reading(flush.Hashes, nil, "body json .", "views int64"), want: views},
		{name: "each hash field", edit: reading(flush.Hashes, &flush.Each{}, "views int64 value"), want: views},
		{name: "score", edit: reading(flush.SortedSets, &flush.Each{}, "views int64 score"), want: views},
		{name: "list element", edit: reading(flush.Lists, &flush.Each{Oldest: flush.Left}, "views int64"), want: views},

		{name: "add", edit: func(m *flush.Mapping) { m.Columns[0].Merge = flush.Add }},
		{name: "overwrite", edit: func(m *flush.Mapping) { m.Columns[0].Overwrite = true }},
		{name: "copy", edit: func(m *flush.Mapping) { m.Take = false }},
		{name: "insert", edit: func(m *flush.Mapping) { m.Write = flush.Insert }},
		{name: "foreign key", edit: withColumns("author_id int64")},
		{name: "foreign key in camel case", edit: withColumns("authorId int64")},
		{name: "time", edit: withColumns("seen timestamp(s)")},
		{name: "JSON", edit: reading(flush.Documents, nil, "views int64")},
		{name: "stream", edit: reading(flush.Streams, nil, "views int64")},
		{name: "member", edit: reading(flush.Sets, &flush.Each{}, "visitor int64 member")},
		{name: "placeholder", edit: func(m *flush.Mapping) {
			m.Keys = "name:{id}:{shard}"
			m.Columns = flushtest.Columns("name text value", "shard int64")
		}},
		{name: "constant", edit: func(m *flush.Mapping) {
			m.Source = flush.Hashes
			m.Columns = []flush.Column{{Name: "name", Type: flush.Text}, {Name: "seen", Type: flush.Int64, Constant: &one}}
		}},
	})
}

func TestOverwritingListRequiresOldest(t *testing.T) {
	t.Parallel()
	queue := func() flush.Mapping {
		return flush.Mapping{
			Keys: "changes", Source: flush.Lists, Each: &flush.Each{Value: flush.EachJSON}, Take: true, Table: "orders",
			Key: flushtest.Columns("id int64"), Columns: flushtest.Columns("n int64"),
		}
	}
	running := func(statements ...string) func(*flush.Mapping) {
		return func(m *flush.Mapping) { m.SQL, m.Values, m.Columns = statements, m.Columns, nil }
	}
	const insert = "INSERT INTO t VALUES (:id, :n)"
	const list = `list "changes"`
	one := "1"

	checkRequiredCases(t, queue, []string{"oldest: left", "RPUSH", "oldest: right", "LPUSH"}, []requiredCase{
		{name: "upsert", want: list},
		{name: "update", edit: func(m *flush.Mapping) { m.Write = flush.Update }, want: list},
		{name: "merge: replace", edit: func(m *flush.Mapping) { m.Columns[0].Overwrite = true }, want: list},
		{name: "no each", want: "oldest", edit: func(m *flush.Mapping) {
			m.Keys, m.Each, m.Columns = "status:{id}", nil, flushtest.Columns("status text")
		}},
		{name: "second statement", edit: running(insert, "update u set n = :n"), want: list},
		{name: "ON CONFLICT", edit: running(insert + " ON CONFLICT (id) DO UPDATE SET n = :n"), want: list},
		{name: "ON DUPLICATE KEY", edit: running(insert + " ON DUPLICATE\n KEY UPDATE n = :n"), want: list},
		{name: "REPLACE", edit: running("REPLACE INTO t VALUES (:id, :n)"), want: list},
		{name: "INSERT OR REPLACE", edit: running("INSERT OR REPLACE INTO t VALUES (:id, :n)"), want: list},
		{name: "WITH", edit: running("WITH u AS (UPDATE t SET n = :n RETURNING id) SELECT :id"), want: list},

		{name: "left", edit: func(m *flush.Mapping) { m.Each.Oldest = flush.Left }},
		{name: "right", edit: func(m *flush.Mapping) { m.Each.Oldest = flush.Right }},
		{name: "copy", edit: func(m *flush.Mapping) { m.Take = false }},
		{name: "insert", edit: func(m *flush.Mapping) { m.Write = flush.Insert }},
		{name: "append", edit: func(m *flush.Mapping) { m.Key = nil }},
		{name: "sum", edit: func(m *flush.Mapping) { m.Columns[0].Merge = flush.Add }},
		{name: "constant", edit: func(m *flush.Mapping) { m.Columns[0].Constant = &one }},
		{name: "INSERT and DELETE", edit: running(insert+" ON CONFLICT DO NOTHING", "DELETE FROM u WHERE id = :id")},
		{name: "INSERT with SET", edit: running("INSERT INTO t SET id = :id, n = :n")},
		{name: "string and comment", edit: running("INSERT INTO t VALUES (replace(:n, 'UPDATE', '')) /* UPDATE t SET */")},
		{name: "row locks", edit: running("SELECT 1 FROM t FOR UPDATE", "SELECT 1 FROM u FOR NO KEY UPDATE", insert)},
	})
}

func TestUpdateOfSeveralNumbersRequiresAbsent(t *testing.T) {
	t.Parallel()
	totals := func() flush.Mapping {
		m := flush.Mapping{
			Keys: "post:{id}", Table: "post", Write: flush.Update,
			Key: flushtest.Columns("id int64"), Columns: flushtest.Columns("likes int64", "views int64"),
		}
		m.Columns[1].Required = true
		return m
	}
	zero := "0"
	const likes = "value of likes:"

	checkRequiredCases(t, totals, []string{"absent: keep", "absent: null"}, []requiredCase{
		{name: "one column lacks it", want: likes},
		{name: "both lack it", edit: withColumns("likes int64", "price float64"), want: "likes, price"},
		{name: "merge: replace", edit: func(m *flush.Mapping) { m.Columns[0].Overwrite = true }, want: likes},

		{name: "keep", edit: func(m *flush.Mapping) { m.Absent = flush.AbsentKeep }},
		{name: "null", edit: func(m *flush.Mapping) { m.Absent = flush.AbsentNull }},
		{name: "on the column", edit: func(m *flush.Mapping) { m.Columns[0].Absent = flush.AbsentNull }},
		{name: "max", edit: func(m *flush.Mapping) { m.Columns[0].Merge = flush.Max }},
		{name: "default", edit: func(m *flush.Mapping) { m.Columns[0].Default = &zero }},
		{name: "constant", edit: func(m *flush.Mapping) { m.Columns[0].Constant = &zero }},
		{name: "one number", edit: withColumns("likes int64", "title text", "author_id int64")},
		{name: "upsert", edit: func(m *flush.Mapping) { m.Write = flush.Upsert }},
		{name: "JSON", edit: func(m *flush.Mapping) { m.Source = flush.Documents }},
	})
}

func TestStatingOldestIsNoEdit(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.LogQueue())
	worker := env.StartWorker("a", env.Sink, nil)
	env.WaitForStatus("the worker has reported", func(s flush.Status) bool { return len(s.Members) == 1 })
	env.WaitFor("the worker is active", worker.IsActive.Load)

	stated := flushtest.LogQueue()
	stated.Each = &flush.Each{Oldest: flush.Left}
	edited := env.WithMappings(stated)
	status := edited.ReadStatus()
	worker.Stop()
	recorded := env.Do("HGET", env.Keys().Control, "mappings")
	edited.RunPass()

	require.NotEqual(t, recorded, nil)
	require.Len(t, status.Members, 1)
	assert.Equal(t, status.Members[0].Config, status.Config, "the running worker has the same mappings")
	assert.Equal(t, env.Do("HGET", env.Keys().Control, "mappings"), recorded)
}
