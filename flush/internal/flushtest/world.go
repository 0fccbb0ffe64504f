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

// A World is one job with its own Redis and database. Its methods fail the test after an error.
type World struct {
	T *testing.T

	Redis    redis.UniversalClient // the application's client
	Conn     PatientConn           // the same client, for engines
	Producer *flush.Producer

	Place storetest.Place // the kind and the URL of the database
	DB    *sql.DB
	File  string // the path of the database, if that is SQLite

	// Each new engine or worker gets these. A test may change them.
	Sink   *flush.SQL
	Config flush.Config
	TTL    time.Duration // of a worker's lock; 0 means an hour

	Fence *atomic.Int64 // the last fence that Begin has given to a worker
}

// NewWorld makes a World on SQLite. Without mappings, it has [Players].
func NewWorld(t *testing.T, rdb redis.UniversalClient, mappings ...flush.Mapping) *World {
	t.Helper()
	return NewWorldOn(t, storetest.NewPlace(t, "SQLite"), rdb, mappings...)
}

// NewWorldOn is [NewWorld] on a given database. It creates the job's tables.
func NewWorldOn(t *testing.T, p storetest.Place, rdb redis.UniversalClient, mappings ...flush.Mapping) *World {
	t.Helper()
	if len(mappings) == 0 {
		mappings = []flush.Mapping{Players()}
	}
	p.Patient = true
	w := &World{T: t, Redis: rdb, Conn: PatientConn{goredisconn.New(rdb)}, Place: p, File: strings.TrimPrefix(p.URL, "sqlite:"), Fence: new(atomic.Int64)}
	w.DB = w.Place.Open(t)
	w.Config = flush.Config{Job: JobName, Mappings: mappings}
	w.Sink = w.NewSink(w.DB)
	if err := w.Sink.Migrate(t.Context()); err != nil {
		t.Fatal(err)
	}
	var err error
	if w.Producer, err = flush.NewProducer(w.Conn, "", JobName); err != nil {
		t.Fatal(err)
	}
	return w
}

// NewSink returns a sink for the job's mappings.
func (w *World) NewSink(db *sql.DB) *flush.SQL {
	w.T.Helper()
	sink, err := flush.NewSQL(db, w.Place.Kind, w.Config.Mappings)
	if err != nil {
		w.T.Fatal(err)
	}
	sink.Codes(store.ErrorCode)
	return sink
}

// NewEngine returns an engine for the job. change may edit a copy of its Config, or be nil.
func (w *World) NewEngine(conn lockkeeper.Conn, change func(*flush.Config)) *flush.Engine {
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
func (w *World) EditMappings(mappings ...flush.Mapping) {
	w.T.Helper()
	w.Config.Mappings = mappings
	w.Sink = w.NewSink(w.DB)
	w.Must(w.Sink.Migrate(w.T.Context()))
}

// WithMappings returns a copy of the World with other mappings. It creates no table.
func (w *World) WithMappings(mappings ...flush.Mapping) *World {
	edited := *w
	edited.Config.Mappings = mappings
	edited.Sink = edited.NewSink(w.DB)
	return &edited
}

// Renamed returns the same job under another name. Only Config changes: Producer still marks keys for the old name.
func (w *World) Renamed(name string) *World {
	other := *w
	other.Config.Job = name
	return &other
}

// Must ends the test if err is not nil.
func (w *World) Must(err error) {
	w.T.Helper()
	if err != nil {
		w.T.Fatal(err)
	}
}

// WantText checks that the printed form of got contains part.
func (w *World) WantText(got any, part string) {
	w.T.Helper()
	if text := fmt.Sprint(got); !strings.Contains(text, part) {
		w.T.Errorf("%s\nlacks %s", text, part)
	}
}

// Await is redistest.Until for a condition that is too costly to ask every millisecond.
func (w *World) Await(what string, isReached func() bool) {
	w.T.Helper()
	redistest.Until(w.T, what, func() bool {
		time.Sleep(20 * time.Millisecond)
		return isReached()
	})
}
