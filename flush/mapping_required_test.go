package flush_test

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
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
		{name: "JSON", edit: reading(flush.Documents, nil, "views int64"), want: views},
		{name: "stream", edit: reading(flush.Streams, nil, "views int64"), want: views},
		{name: "value pattern", edit: reading(flush.Hashes, &flush.Each{Value: "{a}:{views}"}, "views int64"), want: views},
		{name: "member pattern", edit: reading(flush.Sets, &flush.Each{Name: "{a}:{views}"}, "views int64"), want: views},
		{name: "JSON member", edit: reading(flush.Sets, &flush.Each{Value: flush.EachJSON}, "views int64"), want: views},
		{name: "element of an array", edit: reading(flush.Documents, &flush.Each{Path: "a"}, "views int64 value"), want: views},
		{name: "path in an element", edit: reading(flush.Documents, &flush.Each{Path: "a"}, "views int64"), want: views},

		{name: "add", edit: func(m *flush.Mapping) { m.Columns[0].Merge = flush.Add }},
		{name: "overwrite", edit: func(m *flush.Mapping) { m.Columns[0].Overwrite = true }},
		{name: "copy", edit: func(m *flush.Mapping) { m.Take = false }},
		{name: "insert", edit: func(m *flush.Mapping) { m.Write = flush.Insert }},
		{name: "foreign key", edit: withColumns("author_id int64")},
		{name: "foreign key in camel case", edit: withColumns("authorId int64")},
		{name: "time", edit: withColumns("seen timestamp(s)")},
		{name: "row per stream entry", edit: func(m *flush.Mapping) {
			m.Keys, m.Source, m.Key = "log", flush.Streams, flushtest.Columns("entry text id")
		}},
		{name: "position", edit: reading(flush.Documents, &flush.Each{Path: "a"}, "line int64 position")},
		{name: "part of a field name", edit: reading(flush.Hashes, &flush.Each{Name: "{a}:{shard}"}, "name text value", "shard int64")},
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
			Key: flushtest.Columns("id int64"), Columns: flushtest.Overwritten("n int64"),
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
		{name: "copy", edit: func(m *flush.Mapping) { m.Take, m.Missing = false, flush.Keep }},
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

func TestCopyOfSeveralFieldsRequiresAbsent(t *testing.T) {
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
		{name: "upsert", edit: func(m *flush.Mapping) { m.Write = "" }, want: likes},
		{name: "text and foreign key", edit: withColumns("title text", "author_id int64"), want: "title, author_id"},
		{name: "beside a counter", edit: func(m *flush.Mapping) { m.Columns[1].Merge = flush.Max }, want: likes},

		{name: "keep", edit: func(m *flush.Mapping) { m.Absent = flush.AbsentKeep }},
		{name: "null", edit: func(m *flush.Mapping) { m.Absent = flush.AbsentNull }},
		{name: "on the column", edit: func(m *flush.Mapping) { m.Columns[0].Absent = flush.AbsentNull }},
		{name: "max", edit: func(m *flush.Mapping) { m.Columns[0].Merge = flush.Max }},
		{name: "default", edit: func(m *flush.Mapping) { m.Columns[0].Default = &zero }},
		{name: "constant", edit: func(m *flush.Mapping) { m.Columns[0].Constant = &zero }},
		{name: "one field", edit: withColumns("likes int64", "shown text likes")},
		{name: "insert", edit: func(m *flush.Mapping) { m.Write = flush.Insert }},
		{name: "created table", edit: func(m *flush.Mapping) { m.Write, m.Create = "", true }},
		{name: "JSON", edit: func(m *flush.Mapping) { m.Source = flush.Documents }},
	})
}

func TestCopyOfEntriesRequiresMissing(t *testing.T) {
	t.Parallel()
	likes := func() flush.Mapping {
		return flush.Mapping{
			Keys: "likes:{post}", Source: flush.Sets, Each: &flush.Each{Name: "{user}"}, Table: "likes",
			Key: flushtest.Columns("post int64", "user int64"),
		}
	}
	const keepsRow = "would keep its row"

	checkRequiredCases(t, likes, []string{"missing: delete", "missing: keep"}, []requiredCase{
		{name: "members", want: keepsRow},
		{name: "created table", edit: func(m *flush.Mapping) { m.Create = true }, want: keepsRow},
		{name: "fixed key", want: keepsRow, edit: func(m *flush.Mapping) {
			m.Keys, m.Each, m.Key = "banned", nil, flushtest.Columns("member text")
		}},
		{name: "JSON array", want: keepsRow, edit: func(m *flush.Mapping) {
			m.Source, m.Each = flush.Documents, &flush.Each{Path: "likes"}
		}},

		{name: "keep", edit: func(m *flush.Mapping) { m.Missing = flush.Keep }},
		{name: "delete", edit: func(m *flush.Mapping) { m.Missing = flush.Delete }},
		{name: "take", edit: func(m *flush.Mapping) { m.Take = true }},
		{name: "insert", edit: func(m *flush.Mapping) { m.Write = flush.Insert }},
		{name: "rows without an owner", edit: func(m *flush.Mapping) { m.Key = m.Key[1:] }},
	})
}

func TestKeyedUpdateRequiresNoRow(t *testing.T) {
	t.Parallel()
	messages := func() flush.Mapping {
		return flush.Mapping{
			Name: "chats", Keys: "message:{id}", Source: flush.Strings, Take: true,
			Values: flushtest.Columns("id int64", "body text"), SQL: []string{"UPDATE chats SET body = :body WHERE id = :id"},
		}
	}
	inserting := func(noRow flush.NoRow) func(*flush.Mapping) {
		return func(m *flush.Mapping) { m.NoRow, m.SQL = noRow, []string{"INSERT INTO log VALUES (:id, :body)"} }
	}

	checkRequiredCases(t, messages, []string{"no_row: park", "no_row: drop"}, []requiredCase{
		{name: "keyed update", want: "finds no row"},

		{name: "park", edit: func(m *flush.Mapping) { m.NoRow = flush.NoRowPark }},
		{name: "drop", edit: func(m *flush.Mapping) { m.NoRow = flush.NoRowDrop }},
		{name: "repeatable", edit: func(m *flush.Mapping) { m.Take, m.Repeatable = false, true }},
		{name: "insert", edit: inserting("")},
		{name: "insert with drop", edit: inserting(flush.NoRowDrop)},
		{name: "path", edit: func(m *flush.Mapping) { m.Each = &flush.Each{Path: "messages"} }},
	})
}

// A tableCase is a table, and whether a mapping must state a setting for it.
type tableCase struct {
	name, server, columns string
	isAsked               bool
}

// checkTableCase flushes the field v of a:1 with the mapping. If it is asked for the setting, nothing may be written
// until answer has edited it.
func checkTableCase(t *testing.T, tt tableCase, m flush.Mapping, setting string, answer func(*flush.Mapping)) {
	flushtest.ForDatabases(t, []string{tt.server}, func(t *testing.T, env *flushtest.Env) {
		if strings.Contains(tt.columns, "gen_random_uuid") && storetest.PostgresMajor(t, env.DB) < 13 {
			t.Skip("gen_random_uuid needs PostgreSQL 13: https://www.postgresql.org/docs/13/release-13.html")
		}
		const count = "SELECT count(*) FROM t"
		env.Exec("CREATE TABLE t (" + tt.columns + ")")
		env.SetMarked("a:1", "v", "2026-01-02T10:00:00Z")

		err := env.Sink.CheckTables(t.Context())
		env.PassUntilIdle(env.NewSession())

		if !tt.isAsked {
			assert.NoError(t, err)
			env.AssertRows(count, "1")
			return
		}
		env.AssertContains(err, "needs "+setting)
		env.AssertRows(count, "0")
		pauses := env.ReadStatus().Pauses
		require.Len(t, pauses, 1)
		assert.Contains(t, pauses[0].Reason, "needs "+setting)

		stated := m
		stated.Columns = slices.Clone(m.Columns)
		stated.Values = slices.Clone(m.Values)
		answer(&stated)
		env.EditMappings(stated)
		env.Resume(pauses[0].Table)
		env.PassUntilFlushed(env.NewSession())
		env.AssertRows(count, "1")
	}, m)
}

func TestGeneratedKeyRequiresWrite(t *testing.T) {
	t.Parallel()
	for _, tt := range []tableCase{
		{name: "serial", server: "PostgreSQL", columns: "id serial PRIMARY KEY", isAsked: true},
		{name: "identity", server: "PostgreSQL", columns: "id int GENERATED BY DEFAULT AS IDENTITY PRIMARY KEY", isAsked: true},
		{name: "gen_random_uuid", server: "PostgreSQL", columns: "id text PRIMARY KEY DEFAULT gen_random_uuid()", isAsked: true},
		{name: "AUTO_INCREMENT", server: "MariaDB", columns: "id int AUTO_INCREMENT PRIMARY KEY", isAsked: true},
		{name: "uuid", server: "MariaDB", columns: "id varchar(36) DEFAULT (uuid()) PRIMARY KEY", isAsked: true},
		{name: "uuid on MySQL", server: "MySQL", columns: "id varchar(36) DEFAULT (uuid()) PRIMARY KEY", isAsked: true},
		{name: "AUTOINCREMENT", server: "SQLite", columns: "id INTEGER PRIMARY KEY AUTOINCREMENT", isAsked: true},
		{name: "randomblob", server: "SQLite", columns: "id TEXT PRIMARY KEY DEFAULT (hex(randomblob(16)))", isAsked: true},

		{name: "natural key", server: "PostgreSQL", columns: "n serial PRIMARY KEY, id int UNIQUE"},
		{name: "constant default", server: "PostgreSQL", columns: "id int PRIMARY KEY DEFAULT 0"},
		{name: "rowid", server: "SQLite", columns: "id INTEGER PRIMARY KEY"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			key := flush.Int64
			if strings.Contains(tt.columns, "DEFAULT (") || strings.HasPrefix(tt.columns, "id text") {
				key = flush.Text
			}
			tt.columns += ", v text"
			m := flushtest.OneColumnMapping("t", key, "v", flush.Text)
			checkTableCase(t, tt, m, "write", func(m *flush.Mapping) { m.Write = flush.Upsert })
		})
	}
}

// ForDatabases puts each database in a local time zone.
func TestColumnWithoutZoneRequiresStoredIn(t *testing.T) {
	t.Parallel()
	custom := flush.Mapping{
		Name: "t", Keys: "a:{id}", Repeatable: true, Values: flushtest.Columns("id int64", "v timestamp"),
		SQL: []string{"INSERT INTO t (id, v) VALUES (:id, :v)"},
	}
	custom.Values[1].Required = true

	for _, tt := range []tableCase{
		{name: "timestamp", server: "PostgreSQL", columns: "v timestamp", isAsked: true},
		{name: "DATETIME", server: "MariaDB", columns: "v DATETIME", isAsked: true},

		{name: "timestamptz", server: "PostgreSQL", columns: "v timestamptz"},
		{name: "text", server: "PostgreSQL", columns: "v text"},
		{name: "TIMESTAMP", server: "MariaDB", columns: "v TIMESTAMP NULL"},
		{name: "SQLite", server: "SQLite", columns: "v datetime"},
	} {
		tt.columns += ", id int PRIMARY KEY"
		t.Run(tt.name, func(t *testing.T) {
			m := flushtest.OneColumnMapping("t", flush.Int64, "v", flush.Timestamp)
			checkTableCase(t, tt, m, "stored_in", func(m *flush.Mapping) { m.Columns[0].StoredIn = "UTC" })
		})
		t.Run(tt.name+" with sql", func(t *testing.T) {
			checkTableCase(t, tt, custom, "stored_in", func(m *flush.Mapping) { m.Values[1].StoredIn = "UTC" })
		})
	}

	t.Run("sql that also truncates the time", func(t *testing.T) {
		truncating := custom
		truncating.SQL = []string{"INSERT INTO t (id, v, day) VALUES (:id, :v, date_trunc('day', :v))"}
		tt := tableCase{server: "PostgreSQL", columns: "id int PRIMARY KEY, v timestamp, day timestamptz"}
		checkTableCase(t, tt, truncating, "stored_in", func(*flush.Mapping) {})
	})
}

func TestStatingDefaultsIsNoEdit(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.LogQueue(), flushtest.Players())
	worker := env.StartWorker("a", env.Sink, nil)
	env.WaitForStatus("the worker has reported", func(s flush.Status) bool { return len(s.Members) == 1 })
	env.WaitFor("the worker is active", worker.IsActive.Load)

	stated := flushtest.LogQueue()
	stated.Each = &flush.Each{Oldest: flush.Left}
	players := flushtest.Players()
	players.Write = flush.Upsert
	players.Absent = flush.AbsentNull
	edited := env.WithMappings(stated, players)
	standby := edited.StartWorker("b", edited.Sink, nil)
	env.WaitFor("both workers report the same hash", func() bool {
		reports := fmt.Sprint(env.Do("HVALS", env.Keys().Members))
		hashes := regexp.MustCompile(`"config":"\w+"`).FindAllString(reports, -1)
		return len(hashes) == 2 && hashes[0] == hashes[1]
	})
	status := edited.ReadStatus()
	standby.Stop()
	worker.Stop()
	recorded := env.Do("HGET", env.Keys().Control, "mappings")
	edited.RunPass()

	require.NotEqual(t, recorded, nil)
	require.Len(t, status.Members, 2)
	assert.Equal(t, status.Members[0].Config, status.Config, "the running worker has the same mappings")
	assert.Equal(t, env.Do("HGET", env.Keys().Control, "mappings"), recorded)
}
