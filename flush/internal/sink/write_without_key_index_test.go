package sink_test

import (
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// INSERT ... ON DUPLICATE KEY UPDATE only updates a row that it finds through a unique index.
func TestMirrorWithoutUniqueIndexUpdatesItsRows(t *testing.T) {
	t.Parallel()
	id := flushtest.Columns("id int64")
	players := flush.Mapping{Keys: "player:{id}", Table: "player", Key: id, Columns: flushtest.Columns("n int64")}
	tags := flush.Mapping{Keys: "tags:{id}", Source: flush.Sets, Table: "tag", Key: id, Columns: flushtest.Columns("member text")}
	for name, extra := range map[string]string{
		"no index":    "",
		"plain index": ", KEY (id)",
		"other index": ", other bigint UNIQUE",
		"versioned":   ", lockkeeper_version bigint NOT NULL DEFAULT 0",
	} {
		t.Run(name, func(t *testing.T) {
			flushtest.ForDatabases(t, []string{"MariaDB", "MySQL"}, func(t *testing.T, env *flushtest.Env) {
				env.Exec("CREATE TABLE player (id bigint, n bigint, note text"+extra+")",
					"CREATE TABLE tag (id bigint, member varchar(20)"+extra+")",
					"INSERT INTO player (id, n, note) VALUES (2, 7, 'a'), (2, 8, 'b')",
					"INSERT INTO tag (id, member) VALUES (1, 'go'), (1, 'go'), (1, 'old')")
				session := env.NewSession()

				for _, n := range []string{"7", "9"} {
					env.SetMarked("player:1", "n", n)
					env.SetMarked("player:2", "n", n)
					env.DoMarked("tags:1", "SADD", "go", n)
					env.PassUntilFlushed(session)
				}
				env.AssertRows("SELECT concat_ws(':', id, n, note) FROM player ORDER BY id, note", "1:9;2:9:a;2:9:b")
				env.AssertRows("SELECT member FROM tag ORDER BY member", "7;9;go;go")

				env.DeleteMarked("player:2")
				env.PassUntilFlushed(session)
				env.AssertRows("SELECT id FROM player", "1")
			}, players, tags)
		})
	}
}

// A unique index on the key and another column means that the key's other rows aren't duplicates.
func TestMirrorWithWiderUniqueIndexKeepsOtherRows(t *testing.T) {
	t.Parallel()
	players := flush.Mapping{
		Keys: "player:{id}", Table: "player", Key: flushtest.Columns("id int64"), Columns: flushtest.Columns("n int64"),
	}
	for name, tc := range map[string]struct{ index, want string }{
		"column with a default": {"PRIMARY KEY (season, id)", "1:10;2:20;3:31"},
		"mapped column":         {"UNIQUE (id, n)", "1:10;2:20;3:30;3:31"},
	} {
		t.Run(name, func(t *testing.T) {
			flushtest.ForDatabases(t, []string{"MariaDB", "MySQL"}, func(t *testing.T, env *flushtest.Env) {
				env.Exec("CREATE TABLE player (id bigint, season int DEFAULT 3, n bigint, "+tc.index+")",
					"INSERT INTO player VALUES (7, 1, 10), (7, 2, 20)")
				session := env.NewSession()

				for _, n := range []string{"30", "31"} {
					env.SetMarked("player:7", "n", n)
					env.PassUntilFlushed(session)
				}
				env.AssertRows("SELECT concat_ws(':', season, n) FROM player ORDER BY season, n", tc.want)
			}, players)
		})
	}
}

func TestMirrorWithoutUniqueIndexIsToldWhichToCreate(t *testing.T) {
	t.Parallel()
	players := flush.Mapping{
		Keys: "player:{id}", Table: "player", Key: flushtest.Columns("id int64"), Columns: flushtest.Columns("n int64"),
	}
	flushtest.ForDatabases(t, []string{"MariaDB", "MySQL"}, func(t *testing.T, env *flushtest.Env) {
		env.Exec("CREATE TABLE player (id bigint, n bigint)")

		err := env.Sink.CheckTables(t.Context())
		require.ErrorContains(t, err, "each write scans the whole table")
		_, statement, _ := strings.Cut(err.Error(), " and run ")
		env.Exec(statement)

		assert.NoError(t, env.Sink.CheckTables(t.Context()))
	}, players)
}
