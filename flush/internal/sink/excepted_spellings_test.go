package sink_test

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// https://mariadb.com/kb/en/supported-character-sets-and-collations/ and https://www.sqlite.org/datatype3.html#collation
func TestExceptCoversSpellingsThatShareTheRow(t *testing.T) {
	t.Parallel()
	hits := flush.Mapping{
		Keys: "hits:{id}", Except: []string{"hits:rss"}, Source: flush.Strings, Take: true, Table: "hits",
		Key:     flushtest.Columns("id text"),
		Columns: []flush.Column{{Name: "n", Type: flush.Int64, Merge: flush.Add}},
	}
	spellings := []string{"RSS", "rśs", "rss ", "rs"}

	for _, tt := range []struct {
		name, database, column string
		wantExcepted           []string
	}{
		{name: "case and accents", database: "MariaDB", column: "VARCHAR(9) COLLATE utf8mb4_general_ci", wantExcepted: spellings[:3]},
		{name: "padding", database: "MariaDB", column: "VARCHAR(9) COLLATE utf8mb4_bin", wantExcepted: []string{"rss "}},
		{name: "binary", database: "MariaDB", column: "VARCHAR(9) COLLATE utf8mb4_nopad_bin"},
		{name: "case", database: "SQLite", column: "TEXT COLLATE NOCASE", wantExcepted: []string{"RSS"}},
		{name: "deterministic", database: "PostgreSQL", column: "TEXT"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			flushtest.ForDatabases(t, []string{tt.database}, func(t *testing.T, env *flushtest.Env) {
				env.Exec("CREATE TABLE hits (id "+tt.column+" PRIMARY KEY, n BIGINT)", "INSERT INTO hits VALUES ('rss', 100)")
				env.EditMappings(hits)
				for _, id := range spellings {
					env.Do("SET", "hits:"+id, 5)
				}

				env.ScanAndPass(env.NewSession())

				var left []string
				for _, id := range spellings {
					if env.Do("EXISTS", "hits:"+id) == int64(1) {
						left = append(left, id)
					}
				}
				assert.SliceEqual(t, left, tt.wantExcepted, "the keys that stay in Redis")
				env.AssertRows("SELECT n FROM hits WHERE id = 'rss'", "100")
				env.AssertDirtyAndParked(0, 0)
			})
		})
	}
}

func TestOtherSpellingDoesNotDeleteExceptedRow(t *testing.T) {
	t.Parallel()
	pages := flush.Mapping{
		Keys: "page:{id}", Except: []string{"page:total"}, Source: flush.Strings, Scan: time.Hour, Table: "pages",
		Key: flushtest.Columns("id text"), Columns: flushtest.Columns("n int64"),
	}
	flushtest.ForDatabases(t, []string{"MariaDB"}, func(t *testing.T, env *flushtest.Env) {
		env.Exec("CREATE TABLE pages (id VARCHAR(9) COLLATE utf8mb4_general_ci PRIMARY KEY, n BIGINT)",
			"INSERT INTO pages VALUES ('total', 100)")
		env.EditMappings(pages)
		env.DoMarked("page:Total", "SET", "1")
		assert.Equal(t, env.Verify(flush.VerifyOptions{})["pages"].Keys, 0, "verify must skip the key too")

		env.RunPass()
		env.AssertRows("SELECT n FROM pages", "100")

		env.DeleteMarked("page:Total")
		env.RunPass()
		env.AssertRows("SELECT n FROM pages", "100")
		env.AssertDirtyAndParked(0, 0)
	})
}
