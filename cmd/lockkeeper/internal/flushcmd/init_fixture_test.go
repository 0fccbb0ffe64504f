package flushcmd

import (
	"cmp"
	"database/sql"
	"net/url"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// An application has Redis keys and tables that weren't designed for Lockkeeper.
type application struct {
	tables string // SQL statements, separated by "; "; SERIAL stands for an auto-increment primary key
	keys   string // Redis commands, separated by "; "
}

const (
	articles = "CREATE TABLE articles (id SERIAL, title varchar(40) NOT NULL, view_count integer NOT NULL, " +
		"likes integer NOT NULL); " +
		"INSERT INTO articles (id, title, view_count, likes) VALUES (7, 'a', 1000, 10), (8, 'b', 50, 20)"
	articleCounts = "SELECT id, view_count, likes FROM articles ORDER BY id"
	counters      = "CREATE TABLE counters (id SERIAL, owner_type varchar(9) NOT NULL, owner_id integer NOT NULL, " +
		"views integer NOT NULL); INSERT INTO counters VALUES (1, 'User', 1, 100), (2, 'User', 2, 20)"
)

// An initFixture is an application installed on a Redis server and a database.
type initFixture struct {
	t     *testing.T
	redis *redistest.Server
	db    *sql.DB
	env   []string
}

func (app application) install(t *testing.T, database storetest.Database) *initFixture {
	fixture := &initFixture{t: t, redis: redistest.Start(t), db: database.Open(t)}
	fixture.env = []string{"LOCKKEEPER_REDIS=" + fixture.redis.URL(), cli.EnvDatabase + "=" + database.URL}
	if parsed, err := url.Parse(database.URL); err == nil && parsed.User != nil {
		password, _ := parsed.User.Password()
		fixture.env = append(fixture.env, cli.EnvDatabasePassword+"="+password)
	}

	serial := map[sqlfence.Dialect]string{sqlfence.SQLite: "INTEGER", sqlfence.Postgres: "serial"}[database.Kind]
	tables := strings.ReplaceAll(app.tables, "SERIAL", cmp.Or(serial, "integer AUTO_INCREMENT")+" PRIMARY KEY")
	if database.IsMySQL() {
		tables = strings.ReplaceAll(tables, " timestamp", " datetime(6)")
	}
	for statement := range strings.SplitSeq(tables, "; ") {
		if statement != "" {
			storetest.Exec(t, fixture.db, statement)
		}
	}

	for command := range strings.SplitSeq(app.keys, "; ") {
		fixture.redis.Do(t, strings.Fields(command)...)
	}
	return fixture
}

// flush runs a flush subcommand against the fixture's servers.
func (f *initFixture) flush(command string, args ...string) clitest.Result {
	return clitest.RunWithEnv(f.t, f.env, append([]string{"flush", command}, args...)...)
}

func (f *initFixture) runInit(args ...string) clitest.Result { return f.flush("init", args...) }

func (f *initFixture) runWithConfig(command, text string) clitest.Result {
	return f.flush(command, "-f", clitest.WriteFile(f.t, "f.yaml", text))
}

// selectText returns the rows of a query, with spaces between their values.
func (f *initFixture) selectText(query string) string {
	f.t.Helper()
	var lines []string
	for _, row := range queryCells(f.t, f.db, query) {
		var values []string
		for _, cell := range row {
			values = append(values, cell.String)
		}
		lines = append(lines, strings.Join(values, " "))
	}
	return strings.Join(lines, ", ")
}

func (f *initFixture) assertRows(query, want string) {
	f.t.Helper()
	assert.Equal(f.t, f.selectText(query), want, query)
}

func newSQLite(t *testing.T) storetest.Database { return storetest.NewDatabase(t, "SQLite") }

// forEachDatabase runs test on every installed database, or only on SQLite with -short.
func forEachDatabase(t *testing.T, test func(t *testing.T, database storetest.Database)) {
	kinds := storetest.Installed()
	if testing.Short() {
		kinds = kinds[:1]
	}
	storetest.ForDatabases(t, kinds, test)
}
