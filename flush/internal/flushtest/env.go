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
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

// JobName is the name of the job of each Env.
const JobName = "players"

// An Env is a flush job with its own Redis and database. Its methods fail the test on any error.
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

	Fence *atomic.Int64 // the last fencing token that Begin issued
}

// NewEnv creates an Env on SQLite. The mappings default to [Players].
func NewEnv(t *testing.T, rdb redis.UniversalClient, mappings ...flush.Mapping) *Env {
	t.Helper()
	return NewEnvOn(t, storetest.NewDatabase(t, "SQLite"), rdb, mappings...)
}

// NewEnvOn is [NewEnv] on a given database. It creates the job's tables.
func NewEnvOn(t *testing.T, database storetest.Database, rdb redis.UniversalClient, mappings ...flush.Mapping) *Env {
	t.Helper()
	if len(mappings) == 0 {
		mappings = []flush.Mapping{Players()}
	}

	env := &Env{T: t, Redis: rdb, Conn: NoDeadlineConn{goredisconn.New(rdb)}, Database: database, File: strings.TrimPrefix(database.URL, "sqlite:"), Fence: new(atomic.Int64)}
	env.DB = env.Database.Open(t)
	env.Config = flush.Config{Job: JobName, Mappings: mappings}
	env.Sink = env.NewSink(env.DB)
	require.NoError(t, env.Sink.Migrate(t.Context()))

	var err error
	if env.Producer, err = flush.NewProducer(env.Conn, "", JobName); err != nil {
		t.Fatal(err)
	}

	return env
}

// NewSink returns a sink for the job's mappings.
func (env *Env) NewSink(db *sql.DB) *flush.SQL {
	env.T.Helper()
	sink, err := flush.NewSQL(db, env.Database.Kind, env.Config.Mappings)
	require.NoError(env.T, err)

	return sink
}

// NewEngine returns an engine for the job. change may edit a copy of its Config, or be nil.
func (env *Env) NewEngine(conn lockkeeper.Conn, change func(*flush.Config)) *flush.Engine {
	env.T.Helper()
	cfg := env.Config
	if change != nil {
		change(&cfg)
	}

	e, err := flush.New(conn, env.Sink, cfg)
	require.NoError(env.T, err)

	return e
}

// EditMappings replaces the mappings for future workers and creates their tables.
func (env *Env) EditMappings(mappings ...flush.Mapping) {
	env.T.Helper()
	env.Config.Mappings = mappings
	env.Sink = env.NewSink(env.DB)
	env.RequireNoError(env.Sink.Migrate(env.T.Context()))
}

// WithMappings returns a copy of the Env with other mappings. It creates no table.
func (env *Env) WithMappings(mappings ...flush.Mapping) *Env {
	edited := *env
	edited.Config.Mappings = mappings
	edited.Sink = edited.NewSink(env.DB)
	return &edited
}

// WithJobName returns the same job under another name. Only Config changes: Producer still marks keys for the old name.
func (env *Env) WithJobName(name string) *Env {
	other := *env
	other.Config.Job = name
	return &other
}

// RequireNoError ends the test if err is not nil.
func (env *Env) RequireNoError(err error) {
	env.T.Helper()
	require.NoError(env.T, err)
}

// AssertContains checks that the printed form of got contains part.
func (env *Env) AssertContains(got any, part string) {
	env.T.Helper()
	if text := fmt.Sprint(got); !strings.Contains(text, part) {
		env.T.Errorf("got:\n%s\nwant it to contain %q", text, part)
	}
}

// WaitFor is like [redistest.WaitFor], but polls less often, for expensive conditions.
func (env *Env) WaitFor(what string, isReached func() bool) {
	env.T.Helper()
	redistest.WaitFor(env.T, what, func() bool {
		time.Sleep(20 * time.Millisecond)
		return isReached()
	})
}
