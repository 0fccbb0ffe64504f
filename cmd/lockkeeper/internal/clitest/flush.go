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
	"github.com/lockkeeper/lockkeeper/internal/store"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

// OpenDatabase opens an SQLite file.
func OpenDatabase(t *testing.T, path string) *sql.DB {
	t.Helper()
	db, _, err := store.Open(t.Context(), "sqlite:"+path)
	if err != nil {
		t.Fatal(err)
	}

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

// NewApplication returns an application of the job players. prefix is that of the job's keys; "" for the default.
func NewApplication(t *testing.T, rdb *redis.Client, prefix, database string) *Application {
	t.Helper()
	return &Application{Producer(t, rdb, prefix), t, rdb, OpenDatabase(t, database)}
}

// Producer returns a producer of the job players.
func Producer(t *testing.T, rdb redis.UniversalClient, prefix string) *flush.Producer {
	t.Helper()
	p, err := flush.NewProducer(goredisconn.New(rdb), prefix, "players")
	if err != nil {
		t.Fatal(err)
	}

	return p
}

// SetPoints changes the points of a player, and marks the change.
func (a *Application) SetPoints(id, points int) {
	a.T.Helper()
	if err := a.Set(Context(a.T), fmt.Sprintf("player:%d", id), "points", fmt.Sprint(points)); err != nil {
		a.T.Fatal(err)
	}
}

// A FlushEnv is a Redis server, and the file of the flush players, which has two mappings.
type FlushEnv struct {
	T              *testing.T
	Server         *redistest.Server
	Redis          *redis.Client
	File, Database string // paths
	App            *Application
}

// NewFlushEnv starts a server and writes the file. settings are further lines of it; "" for an interval of 10 ms.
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

// Migrate makes the tables and the application, and returns the stage.
func (s *FlushEnv) Migrate() *FlushEnv {
	s.T.Helper()
	s.Flush("migrate").Assert(s.T, cli.ExitOK, "is ready", "")
	s.App = NewApplication(s.T, s.Redis, "", s.Database)
	return s
}

// Args returns the arguments for a command of flush, such as "parked ls".
func (s *FlushEnv) Args(command string, more ...string) []string {
	args := append([]string{"flush"}, strings.Fields(command)...)
	return append(append(args, "-f", s.File, "--redis", s.Server.URL()), more...)
}

// Flush runs a command of flush to its end.
func (s *FlushEnv) Flush(command string, more ...string) Result {
	s.T.Helper()
	if command == "drain" && more == nil {
		more = []string{"--timeout", "1m"} // so that a bug fails the test instead of hanging it
	}

	return Run(s.T, s.Args(command, more...)...)
}

// Exec runs a statement on the database.
func (s *FlushEnv) Exec(statement string) {
	s.T.Helper()
	if _, err := s.App.DB.Exec(statement); err != nil {
		s.T.Fatal(err)
	}
}

// TakeMappings have two counters for the table post, and a queue for a statement.
const TakeMappings = `mappings:
  - {keys: views, each: {name: "post_{id}"}, take: true, table: post, write: update, key: {id: int64}, columns: {views: {type: int64, merge: add}}}
  - {keys: "likes:{id}", source: string, take: true, table: post, write: update, no_row: drop, key: {id: int64}, columns: {likes: {type: int64, merge: add}}}
  - {keys: log, source: list, each: {value: json}, take: true, name: events, values: {n: int64}, sql: ["INSERT INTO event VALUES (:n)"]}
`

// UseTakeMappings gives the stage a file with TakenMappings, and their tables with one post. more are further lines of the file.
func (s *FlushEnv) UseTakeMappings(more string) *FlushEnv {
	s.T.Helper()
	s.File = WriteFile(s.T, "players.yaml", "job: players\nttl: 1h\ndatabase: sqlite:"+s.Database+"\n"+TakeMappings+more)
	s.App = NewApplication(s.T, s.Redis, "", s.Database)
	s.Exec("CREATE TABLE post (id integer PRIMARY KEY, views integer, likes integer); INSERT INTO post VALUES (1, 100, 10); CREATE TABLE event (n integer)")
	return s.Migrate()
}

// SimulateRestore makes the database forget what it has taken, as a restore does, and waits until the worker holds. It then
// adds a parcel with 7 views, since chance decides whether a worker takes one before it notices a restore.
func (s *FlushEnv) SimulateRestore() {
	s.T.Helper()
	s.Server.Do(s.T, "HINCRBY", "views", "post_1", "0")
	s.Flush("drain").Assert(s.T, cli.ExitOK, "is drained", "")
	s.Exec("DELETE FROM lockkeeper_taken")
	s.Flush("drain").Assert(s.T, cli.ExitFailed, "", "flush resume --accept-restored -f ")
	const parcels = "lockkeeper:flush:{players}:parcels"
	ids, _ := s.Server.Do(s.T, "HGET", parcels, "ids").(string)
	s.Server.Do(s.T, "HSET", parcels, "ids", ids+" 0-late", "0-late", "field -6 6 1\nviews"+"post_1"+"7")
}
