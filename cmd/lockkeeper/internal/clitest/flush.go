package clitest

import (
	"database/sql"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/sql/sqlopen"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// OpenDatabase opens an SQLite file.
func OpenDatabase(t *testing.T, path string) *sql.DB {
	t.Helper()
	db, _, err := sqlopen.Open(t.Context(), "sqlite:"+path)
	require.NoError(t, err)

	t.Cleanup(func() { _ = db.Close() })
	return db
}

// An Application marks its changes in Redis, and can read the database that they are flushed to.
type Application struct {
	*flush.Producer
	T     *testing.T
	Redis *redis.Client
	DB    *sql.DB
}

// NewApplication returns an Application for the "players" job. An empty prefix selects the default key prefix.
func NewApplication(t *testing.T, rdb *redis.Client, prefix, database string) *Application {
	t.Helper()
	return &Application{Producer(t, rdb, prefix), t, rdb, OpenDatabase(t, database)}
}

// Producer returns a producer of the job players.
func Producer(t *testing.T, rdb redis.UniversalClient, prefix string) *flush.Producer {
	t.Helper()
	p, err := flush.NewProducer(goredisconn.New(rdb), prefix, "players")
	require.NoError(t, err)

	return p
}

// SetPoints changes the points of a player, and marks the change.
func (a *Application) SetPoints(id, points int) {
	a.T.Helper()
	require.NoError(a.T, a.Set(Context(a.T), fmt.Sprintf("player:%d", id), "points", fmt.Sprint(points)))
}

// A FlushEnv is a Redis server and a config file for the "players" flush job, which has two mappings.
type FlushEnv struct {
	T              *testing.T
	Server         *redistest.Server
	Redis          *redis.Client
	File, Database string // paths
	App            *Application
}

// NewFlushEnv starts Redis and writes the config file. settings holds extra YAML lines, and defaults to a 10 ms
// interval.
func NewFlushEnv(t *testing.T, settings string, opts ...redistest.Option) *FlushEnv {
	t.Helper()
	if settings == "" {
		settings = "interval: 10ms\n"
	}

	env := &FlushEnv{T: t, Server: redistest.Start(t, opts...), Database: filepath.Join(t.TempDir(), "players.db")}
	env.Redis = Redis(t, env.Server)
	env.File = WriteFile(t, "players.yaml", "job: players\ndatabase: sqlite:"+env.Database+"\n"+settings+`mappings:
  - keys: "player:{id}"
    table: player
    create: true
    key: {id: int64}
    columns:
      name: text
      score: {type: int64, field: points}
  - {keys: "tags:{id}", source: set, table: tag, create: true, key: {id: int64}, columns: {member: text}}
`)
	return env
}

// Migrate creates the tables, sets App and returns env.
func (env *FlushEnv) Migrate() *FlushEnv {
	env.T.Helper()
	env.Flush("migrate").Assert(env.T, cli.ExitOK, "is ready", "")
	env.App = NewApplication(env.T, env.Redis, "", env.Database)
	return env
}

// Args returns the arguments for a command of flush, such as "parked ls".
func (env *FlushEnv) Args(command string, more ...string) []string {
	args := append([]string{"flush"}, strings.Fields(command)...)
	return append(append(args, "-f", env.File, "--redis", env.Server.URL()), more...)
}

// Flush runs a flush subcommand to completion.
func (env *FlushEnv) Flush(command string, more ...string) Result {
	env.T.Helper()
	if command == "drain" && more == nil {
		more = []string{"--timeout", "1m"} // so that a bug fails the test instead of hanging it
	}

	return Run(env.T, env.Args(command, more...)...)
}

// Exec runs a statement on the database.
func (env *FlushEnv) Exec(statement string) {
	env.T.Helper()
	if _, err := env.App.DB.Exec(statement); err != nil {
		env.T.Fatal(err)
	}
}

// TakeMappings have two counters for the table post, and a queue for a statement.
const TakeMappings = `mappings:
  - {keys: views, each: {name: "post_{id}"}, take: true, table: post, write: update, key: {id: int64}, columns: {views: {type: int64, merge: add}}}
  - {keys: "likes:{id}", source: string, take: true, table: post, write: update, no_row: drop, key: {id: int64}, columns: {likes: {type: int64, merge: add}}}
  - {keys: log, source: list, each: {value: json}, take: true, name: events, values: {n: int64}, sql: ["INSERT INTO event VALUES (:n)"]}
`

// UseTakeMappings switches to a config file with TakeMappings followed by more, and creates their tables with one
// post.
func (env *FlushEnv) UseTakeMappings(more string) *FlushEnv {
	env.T.Helper()
	env.File = WriteFile(env.T, "players.yaml", "job: players\nttl: 1h\ndatabase: sqlite:"+env.Database+"\n"+TakeMappings+more)
	env.App = NewApplication(env.T, env.Redis, "", env.Database)
	env.Exec("CREATE TABLE post (id integer PRIMARY KEY, views integer, likes integer); INSERT INTO post VALUES (1, 100, 10); CREATE TABLE event (n integer)")
	return env.Migrate()
}

// SimulateRestore deletes the database's record of consumed batches, as a restore would, and waits for the job to
// halt. It then stages a batch of 7 views, because a worker may or may not stage one before it detects the restore.
func (env *FlushEnv) SimulateRestore() {
	env.T.Helper()
	env.Server.Do(env.T, "HINCRBY", "views", "post_1", "0")
	env.Flush("drain").Assert(env.T, cli.ExitOK, "is drained", "")
	env.Exec("DELETE FROM lockkeeper_taken")
	env.Flush("drain").Assert(env.T, cli.ExitFailed, "", "flush resume --accept-restored -f ")
	const parcels = "lockkeeper:flush:{players}:parcels"
	ids, _ := env.Server.Do(env.T, "HGET", parcels, "ids").(string)
	env.Server.Do(env.T, "HSET", parcels, "ids", ids+" 0-late", "0-late", "field -6 6 1\nviews"+"post_1"+"7")
}
