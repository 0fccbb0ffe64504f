package flushcmd

import (
	"cmp"
	"database/sql"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// An application has Redis keys and tables that weren't designed for Lockkeeper. As a test case, it also says how to
// run init and what to expect.
type application struct {
	name   string
	tables string // SQL statements, separated by "; "; SERIAL stands for an auto-increment primary key
	keys   string // Redis commands, separated by "; "
	args   string // for init; see also firstCommand

	wantQuestion       bool   // init asks a question, whose first option is correct
	wantText           string // in init's output
	query, wantRows    string // checked after the flush
	command, wantReply string // likewise, in Redis
}

const (
	articles = "CREATE TABLE articles (id SERIAL, title varchar(40) NOT NULL, view_count integer NOT NULL, " +
		"likes integer NOT NULL); " +
		"INSERT INTO articles (id, title, view_count, likes) VALUES (7, 'a', 1000, 10), (8, 'b', 50, 20)"
	articleCounts = "SELECT id, view_count, likes FROM articles ORDER BY id"
	usersAndPosts = "CREATE TABLE users (id SERIAL); INSERT INTO users VALUES (1), (2); " +
		"CREATE TABLE posts (id SERIAL); INSERT INTO posts VALUES (41), (42); "
	orderEvents = "CREATE TABLE order_events (id SERIAL, kind varchar(9))"
	likes       = "CREATE TABLE likes (post_id integer, user_id integer, PRIMARY KEY (post_id, user_id)); " +
		"INSERT INTO likes VALUES (1, 11), (1, 12)"
	carts = "CREATE TABLE cart_items (user_id integer, sku varchar(9), quantity integer, note varchar(9), " +
		"PRIMARY KEY (user_id, sku)); INSERT INTO cart_items VALUES (1, 'a', 1, NULL), "
	orderLines = "CREATE TABLE order_lines (id SERIAL, order_id integer, sku varchar(9), qty integer, " +
		"UNIQUE (order_id, sku))"
	products = "CREATE TABLE products (id SERIAL, sold integer, price integer); " +
		"INSERT INTO products VALUES (1, 100, 9)"
	timestamps = "created_at timestamp NOT NULL, updated_at timestamp NOT NULL"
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

// maxInitRuns limits how often a test runs init while following its suggestions.
const maxInitRuns = 4

var (
	printedCommand = regexp.MustCompile(`(?m)lockkeeper flush init( -.*)?$`)
	commentBreak   = regexp.MustCompile(`\n *# *`)
	shellWord      = regexp.MustCompile(`'[^']*'|\S+`)
)

// commandsIn returns the arguments of each init command that text suggests.
func commandsIn(text string) (commands [][]string) {
	for _, match := range printedCommand.FindAllStringSubmatch(text, -1) {
		var args []string
		for _, word := range shellWord.FindAllString(match[1], -1) {
			args = append(args, strings.Trim(word, "'"))
		}
		commands = append(commands, args)
	}
	return commands
}

// firstCommand returns app.args. If they lack --keys, it appends them to the first command that a bare init lists.
func (f *initFixture) firstCommand(app application) []string {
	args := strings.Fields(app.args)
	if slices.Contains(args, "--keys") {
		return args
	}

	list := f.runInit()
	list.Assert(f.t, cli.ExitOK, "lockkeeper flush init --redis "+f.redis.URL()+" --keys", "")
	f.t.Log(list.Stdout)
	return append(commandsIn(list.Stdout)[0], args...)
}

// takeFirstOptions runs init, and answers each question with its first option. It returns the file.
func (f *initFixture) takeFirstOptions(args []string) (file string, wasAsked bool) {
	f.t.Helper()
	for range maxInitRuns {
		result := f.runInit(args...)
		f.t.Log(result.Stdout, result.Stderr)
		commands := commandsIn(result.Stderr)
		if result.Code == cli.ExitOK || len(commands) == 0 {
			return fillFirstOptions(result.Stdout), wasAsked || result.Code != cli.ExitOK
		}
		args, wasAsked = commands[0], true
	}

	f.t.Fatalf("init still asks a question after %d runs, want a config file", maxInitRuns)
	return "", true
}

var firstOption = regexp.MustCompile(`# Replace (\S+) with one of these:\n *#   (.*?)(?: +# .*)?\n`)

// fillFirstOptions puts the first option of each question into the blank above it.
func fillFirstOptions(file string) string {
	for at := firstOption.FindStringSubmatchIndex(file); at != nil; at = firstOption.FindStringSubmatchIndex(file) {
		before, after := file[:at[0]], file[at[1]:]
		blank, option := file[at[2]:at[3]], file[at[4]:at[5]]
		i := strings.LastIndex(before, blank)
		before = before[:i] + option + before[i+len(blank):]
		file = before + "\n" + after
	}
	return file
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
