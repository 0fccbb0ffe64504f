package flushtest

import (
	"database/sql"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/store"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

// JobName is the name of the job of each World.
const JobName = "players"

// A Env is one job with its own Redis and database. Its methods fail the test after an error.
type Env struct {
	T *testing.T

	Redis    redis.UniversalClient // the application's client
	Conn     NoDeadlineConn        // the same client, for engines
	Producer *flush.Producer

	Database storetest.Database // the kind and the URL of the database
	DB       *sql.DB
	File     string // the path of the database, if that is SQLite

	// Each new engine or worker gets these. A test may change them.
	Sink   *flush.SQL
	Config flush.Config
	TTL    time.Duration // of a worker's lock; 0 means an hour

	Fence *atomic.Int64 // the last fence that Begin has given to a worker
}

// NewEnv makes a World on SQLite. Without mappings, it has [Players].
func NewEnv(t *testing.T, rdb redis.UniversalClient, mappings ...flush.Mapping) *Env {
	t.Helper()
	return NewEnvOn(t, storetest.NewDatabase(t, "SQLite"), rdb, mappings...)
}

// NewEnvOn is [NewWorld] on a given database. It creates the job's tables.
func NewEnvOn(t *testing.T, database storetest.Database, rdb redis.UniversalClient, mappings ...flush.Mapping) *Env {
	t.Helper()
	if len(mappings) == 0 {
		mappings = []flush.Mapping{Players()}
	}
	database.LongTimeouts = true
	env := &Env{T: t, Redis: rdb, Conn: NoDeadlineConn{goredisconn.New(rdb)}, Database: database, File: strings.TrimPrefix(database.URL, "sqlite:"), Fence: new(atomic.Int64)}
	env.DB = env.Database.Open(t)
	env.Config = flush.Config{Job: JobName, Mappings: mappings}
	env.Sink = env.NewSink(env.DB)
	if err := env.Sink.Migrate(t.Context()); err != nil {
		t.Fatal(err)
	}
	var err error
	if env.Producer, err = flush.NewProducer(env.Conn, "", JobName); err != nil {
		t.Fatal(err)
	}
	return env
}

// NewSink returns a sink for the job's mappings.
func (w *Env) NewSink(db *sql.DB) *flush.SQL {
	w.T.Helper()
	sink, err := flush.NewSQL(db, w.Database.Kind, w.Config.Mappings)
	if err != nil {
		w.T.Fatal(err)
	}
	sink.Codes(store.ErrorCode)
	return sink
}

// NewEngine returns an engine for the job. change may edit a copy of its Config, or be nil.
func (w *Env) NewEngine(conn lockkeeper.Conn, change func(*flush.Config)) *flush.Engine {
	w.T.Helper()
	cfg := w.Config
	if change != nil {
		change(&cfg)
	}
	e, err := flush.New(conn, w.Sink, cfg)
	if err != nil {
		w.T.Fatal(err)
	}
	return e
}

// EditMappings gives the next workers other mappings, and creates their tables.
func (w *Env) EditMappings(mappings ...flush.Mapping) {
	w.T.Helper()
	w.Config.Mappings = mappings
	w.Sink = w.NewSink(w.DB)
	w.RequireNoError(w.Sink.Migrate(w.T.Context()))
}

// WithMappings returns a copy of the World with other mappings. It creates no table.
func (w *Env) WithMappings(mappings ...flush.Mapping) *Env {
	edited := *w
	edited.Config.Mappings = mappings
	edited.Sink = edited.NewSink(w.DB)
	return &edited
}

// WithJobName returns the same job under another name. Only Config changes: Producer still marks keys for the old name.
func (w *Env) WithJobName(name string) *Env {
	other := *w
	other.Config.Job = name
	return &other
}

// RequireNoError ends the test if err is not nil.
func (w *Env) RequireNoError(err error) {
	w.T.Helper()
	if err != nil {
		w.T.Fatal(err)
	}
}

// AssertContains checks that the printed form of got contains part.
func (w *Env) AssertContains(got any, part string) {
	w.T.Helper()
	if text := fmt.Sprint(got); !strings.Contains(text, part) {
		w.T.Errorf("%s\nlacks %s", text, part)
	}
}

// WaitFor is redistest.Until for a condition that is too costly to ask every millisecond.
func (w *Env) WaitFor(what string, isReached func() bool) {
	w.T.Helper()
	redistest.WaitFor(w.T, what, func() bool {
		time.Sleep(20 * time.Millisecond)
		return isReached()
	})
}
