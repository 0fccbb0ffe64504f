package flush_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/internal/redistest"
	"github.com/lockkeeper/lockkeeper/internal/store"
	"github.com/lockkeeper/lockkeeper/internal/storetest"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// eachWorld is for tests in which both Redis and the database matter. MySQL would only repeat MariaDB in them.
func eachWorld(t *testing.T, test func(t *testing.T, w *world), mappings ...flush.Mapping) {
	t.Helper()
	eachRedis(t, test, mappings...)
	onPlaces(t, []string{"PostgreSQL", "MariaDB"}, test, mappings...)
}

// eachRedis runs a test on SQLite, with a real Redis and with the embedded one.
func eachRedis(t *testing.T, test func(t *testing.T, w *world), mappings ...flush.Mapping) {
	t.Helper()
	t.Run("redis", func(t *testing.T) { test(t, newWorld(t, realRedis(t), mappings...)) })
	t.Run("miniredis", func(t *testing.T) { test(t, newWorld(t, embeddedRedis(t), mappings...)) })
}

// onDatabases runs a test on all databases with a real Redis.
func onDatabases(t *testing.T, test func(t *testing.T, w *world), mappings ...flush.Mapping) {
	t.Helper()
	onPlaces(t, storetest.Kinds, test, mappings...)
}

// onPlaces runs a test on the named databases with a real Redis.
func onPlaces(t *testing.T, names []string, test func(t *testing.T, w *world), mappings ...flush.Mapping) {
	t.Helper()
	storetest.On(t, names, func(t *testing.T, p storetest.Place) { test(t, newWorldOn(t, p, realRedis(t), mappings...)) })
}

// sampleIfShort returns every fifth case under -short, and otherwise all.
func sampleIfShort[T any](cases []T) (sample []T) {
	for i, c := range cases {
		if i%5 == 0 || !testing.Short() {
			sample = append(sample, c)
		}
	}
	return sample
}

// watchdog is the timeout of what never hangs in a test that passes.
const watchdog = time.Minute

// A patientConn ignores the deadlines of requests, so that a slow machine does not look like a silent Redis.
type patientConn struct{ *goredisconn.Conn }

func withoutDeadline(ctx context.Context) context.Context {
	if errors.Is(ctx.Err(), context.Canceled) {
		return ctx
	}
	return context.WithoutCancel(ctx)
}

// InProcess saves each engine of the tests the search for shards.
func (patientConn) InProcess() bool { return true }

func (c patientConn) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	return c.Conn.EvalSha(withoutDeadline(ctx), sha, keys, args)
}

func (c patientConn) Eval(ctx context.Context, src string, keys, args []string) (any, error) {
	return c.Conn.Eval(withoutDeadline(ctx), src, keys, args)
}

func (c patientConn) Command(ctx context.Context, name, key string, args ...string) (any, error) {
	return c.Conn.Command(withoutDeadline(ctx), name, key, args...)
}

func (c patientConn) Pipeline(ctx context.Context, commands []lockkeeper.Command) ([]any, error) {
	return c.Conn.Pipeline(withoutDeadline(ctx), commands)
}

func realRedis(t *testing.T) *redis.Client {
	t.Helper()
	return client(t, redistest.Start(t).Addr())
}

func embeddedRedis(t *testing.T) *redis.Client {
	t.Helper()
	return client(t, miniredis.RunT(t).Addr())
}

func client(t *testing.T, addr string) *redis.Client {
	t.Helper()
	rdb := redis.NewClient(&redis.Options{Addr: addr, ContextTimeoutEnabled: true, ReadTimeout: watchdog, DialTimeout: watchdog})
	t.Cleanup(func() {
		if err := rdb.Close(); err != nil {
			t.Error(err)
		}
	})
	return rdb
}

const job = "players"

// players is the mapping of most tests.
func players() flush.Mapping {
	return flush.Mapping{
		Keys:   "player:{id}",
		Table:  "player",
		Create: true,
		Key:    []flush.Column{{Name: "id", Type: flush.Int64}},
		Columns: []flush.Column{
			{Name: "name", Type: flush.Text},
			{Name: "score", Field: "points", Type: flush.Int64},
		},
	}
}

// A world is one job with its Redis, its database and its workers.
type world struct {
	t     *testing.T
	rdb   redis.UniversalClient
	conn  patientConn
	place storetest.Place
	db    *sql.DB
	file  string // of SQLite
	sink  *flush.SQL
	cfg   flush.Config
	ttl   time.Duration // of the workers; 0 means an hour
	*flush.Producer

	fence *atomic.Int64 // of the last hold
}

// newWorld makes a world on SQLite.
func newWorld(t *testing.T, rdb redis.UniversalClient, mappings ...flush.Mapping) *world {
	t.Helper()
	return newWorldOn(t, storetest.NewPlace(t, "SQLite"), rdb, mappings...)
}

func newWorldOn(t *testing.T, p storetest.Place, rdb redis.UniversalClient, mappings ...flush.Mapping) *world {
	t.Helper()
	if len(mappings) == 0 {
		mappings = []flush.Mapping{players()}
	}
	p.Patient = true
	w := &world{t: t, rdb: rdb, conn: patientConn{goredisconn.New(rdb)}, place: p, file: strings.TrimPrefix(p.URL, "sqlite:"), fence: new(atomic.Int64)}
	w.db = w.place.Open(t)
	w.cfg = flush.Config{Job: job, Mappings: mappings}
	w.sink = w.newSink(w.db)
	if err := w.sink.Migrate(t.Context()); err != nil {
		t.Fatal(err)
	}
	var err error
	if w.Producer, err = flush.NewProducer(w.conn, "", job); err != nil {
		t.Fatal(err)
	}
	return w
}

func (w *world) newSink(db *sql.DB) *flush.SQL {
	w.t.Helper()
	sink, err := flush.NewSQL(db, w.place.Kind, w.cfg.Mappings)
	if err != nil {
		w.t.Fatal(err)
	}
	sink.Codes(store.ErrorCode)
	return sink
}

func (w *world) keys() flush.Keys { return flush.KeysOf("", job) }

// engine makes an engine; change may be nil.
func (w *world) engine(conn lockkeeper.Conn, change func(*flush.Config)) *flush.Engine {
	w.t.Helper()
	cfg := w.cfg
	if change != nil {
		change(&cfg)
	}
	e, err := flush.New(conn, w.sink, cfg)
	if err != nil {
		w.t.Fatal(err)
	}
	return e
}

func (w *world) begin(e *flush.Engine) *flush.Session {
	w.t.Helper()
	s, err := e.Begin(w.t.Context(), storetest.NewHolder(lockkeeper.Fence(w.fence.Add(1))))
	if err != nil {
		w.t.Fatal(err)
	}
	return s
}

// session begins a term of a new, ordinary engine.
func (w *world) session() *flush.Session {
	w.t.Helper()
	return w.begin(w.engine(w.conn, nil))
}

// pass flushes everything in a new term.
func (w *world) pass() flush.Stats {
	w.t.Helper()
	return w.passOf(w.session())
}

func (w *world) passOf(s *flush.Session) flush.Stats {
	w.t.Helper()
	stats, err := s.Pass(w.t.Context())
	if err != nil {
		w.t.Fatal(err)
	}
	return stats
}

// passUntilFree is passOf for large values. On a busy machine, MySQL can take so long to lock their rows that the
// flush takes the rows for busy, and leaves them to a later pass.
func (w *world) passUntilFree(s *flush.Session) (total flush.Stats) {
	w.t.Helper()
	redistest.Until(w.t, "no row is busy", func() bool {
		stats, err := s.Pass(w.t.Context())
		if err != nil && !errors.Is(err, dialect.ErrBusy) {
			w.t.Fatal(err)
		}
		total.Add(stats)
		return err == nil
	})
	return total
}

// allPasses passes until a pass finds no key, because a pass that reads many bytes leaves some keys.
func (w *world) allPasses(s *flush.Session) flush.Stats {
	w.t.Helper()
	var total flush.Stats
	for {
		stats := w.passOf(s)
		if total.Add(stats); stats.Keys == 0 {
			return total
		}
	}
}

func (w *world) set(key string, fieldsAndValues ...string) {
	w.t.Helper()
	if err := w.Set(w.t.Context(), key, fieldsAndValues...); err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) remove(key string) {
	w.t.Helper()
	if err := w.Delete(w.t.Context(), key); err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) do(args ...any) any {
	w.t.Helper()
	v, err := w.rdb.Do(w.t.Context(), args...).Result()
	if err != nil && !errors.Is(err, redis.Nil) {
		w.t.Fatalf("%v: %v", args, err)
	}
	return v
}

// want compares the counts of a pass.
func (w *world) want(got, want flush.Stats) {
	w.t.Helper()
	if repeated := got.Held - want.Held; repeated > 0 && w.place.Kind != sqlfence.SQLite {
		// The flush also gives way to short locks of a server's own work, such as autovacuum, and reads those keys again.
		got.Keys -= repeated
		got.Held -= repeated
	}
	if got != want {
		w.t.Errorf("the pass did %+v, want %+v", got, want)
	}
}

// rows compares the result of a query: rows with ";" between them, columns with a space, NULL as "-".
func (w *world) rows(query, want string) {
	w.t.Helper()
	if got := dump(w.t, w.db, query); got != want {
		w.t.Errorf("%s:\ngot  %s\nwant %s", query, got, want)
	}
}

// dump returns the result of a query in the form of rows, the same for all databases.
func dump(t *testing.T, db *sql.DB, query string) string {
	t.Helper()
	return strings.Join(lines(t, db, query, " "), ";")
}

// lines returns the rows of a query, with a text between the columns.
func lines(t *testing.T, db *sql.DB, query, between string) []string {
	t.Helper()
	rows, err := db.QueryContext(t.Context(), query)
	if err != nil {
		t.Fatalf("%s: %v", query, err)
	}
	defer func() { _ = rows.Close() }()
	types, err := rows.ColumnTypes()
	if err != nil {
		t.Fatal(err)
	}
	var found []string
	for rows.Next() {
		values, places := make([]any, len(types)), make([]any, len(types))
		for i := range values {
			places[i] = &values[i]
		}
		if err := rows.Scan(places...); err != nil {
			t.Fatal(err)
		}
		words := make([]string, len(types))
		for i, v := range values {
			words[i] = word(v, types[i].DatabaseTypeName())
		}
		found = append(found, strings.Join(words, between))
	}
	if err := rows.Err(); err != nil {
		t.Fatal(err)
	}
	return found
}

// word returns one value of a database as text, and bytes as x with hexadecimal digits.
func word(v any, typ string) string {
	switch v := v.(type) {
	case nil:
		return "-"
	case []byte:
		if typ == "BYTEA" || strings.Contains(typ, "BLOB") || strings.Contains(typ, "BINARY") {
			return fmt.Sprintf("x%x", v)
		}
		return string(v)
	case bool:
		return map[bool]string{false: "0", true: "1"}[v]
	case time.Time:
		if typ == "DATE" {
			return v.Format(time.DateOnly)
		}
		return v.UTC().Format(time.RFC3339Nano)
	}
	return fmt.Sprint(v)
}

const allPlayers = "SELECT id, name, score FROM player ORDER BY id"

func (w *world) readStatus() flush.Status {
	w.t.Helper()
	s, err := w.engine(w.conn, nil).Status(w.t.Context())
	if err != nil {
		w.t.Fatal(err)
	}
	return s
}

// awaitStatus waits until running workers have brought the job into a state.
func (w *world) awaitStatus(what string, isReached func(s flush.Status) bool) {
	w.t.Helper()
	w.await(what, func() bool { return isReached(w.readStatus()) })
}

func isFlushed(s flush.Status) bool { return s.Dirty == 0 }

// await is redistest.Until for a condition that is too costly to ask every millisecond.
func (w *world) await(what string, isReached func() bool) {
	w.t.Helper()
	redistest.Until(w.t, what, func() bool {
		time.Sleep(20 * time.Millisecond)
		return isReached()
	})
}

// pipeline sends many commands in one transaction.
func (w *world) pipeline(queue func(p redis.Pipeliner)) {
	w.t.Helper()
	if _, err := w.rdb.TxPipelined(w.t.Context(), func(p redis.Pipeliner) error { queue(p); return nil }); err != nil {
		w.t.Fatal(err)
	}
}

// status compares how many keys are dirty and parked.
func (w *world) status(dirty, parked int) {
	w.t.Helper()
	s := w.readStatus()
	if s.Dirty != dirty || s.Parked != parked {
		w.t.Errorf("%d dirty and %d parked, want %d and %d", s.Dirty, s.Parked, dirty, parked)
	}
	if versions := w.do("HLEN", w.keys().Versions); versions != int64(dirty) {
		w.t.Errorf("%v versions for %d dirty keys", versions, dirty)
	}
}

// parked checks that a key is parked, with this text in its reason.
func (w *world) parked(key, want string) {
	w.t.Helper()
	if reason, _ := w.do("HGET", w.keys().Parked, key).(string); !strings.Contains(reason, want) {
		w.t.Errorf("%s is parked with %q, want %q", key, reason, want)
	}
}

// A step is a request of an engine to Redis.
type step string

const (
	install step = "install" // the epoch
	page    step = "page"    // read marks
	read    step = "read"    // read values
	ack     step = "ack"
	poll    step = "poll" // for the requests of operators
	other   step = "other"
)

// A tap is a Conn that calls functions of a test before and after each step of an engine. They can do
// other things, or fail.
type tap struct {
	lockkeeper.Conn
	keys   flush.Keys
	before func(s step, args []string) error
	after  func(s step) error
}

// OneServer saves the engine the request that finds out whether this is a cluster.
func (c *tap) OneServer() bool { return true }

func (c *tap) step(keys, args []string) step {
	switch {
	case len(keys) == 1 && keys[0] == c.keys.Control && len(args) == 0:
		return poll
	case len(keys) == 0, strings.HasSuffix(keys[0], ":lk-registry"):
		return other
	case len(keys) == 1 && keys[0] == c.keys.Epoch:
		return install
	case len(keys) > 5 && keys[4] == c.keys.Parked:
		return page
	case len(keys) > 3 && keys[0] == c.keys.Epoch && keys[3] == c.keys.Parked:
		return ack
	case strings.HasPrefix(keys[0], c.keys.Epoch[:len(c.keys.Epoch)-len("epoch")]):
		return other
	}
	return read
}

func (c *tap) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	if c.before != nil {
		if err := c.before(c.step(keys, args), args); err != nil {
			return nil, err
		}
	}
	reply, err := c.Conn.EvalSha(ctx, sha, keys, args)
	var notLoaded *lockkeeper.ReplyError
	if c.after != nil && !errors.As(err, &notLoaded) {
		if err := c.after(c.step(keys, args)); err != nil {
			return nil, err
		}
	}
	return reply, err
}

// tap returns a Conn with functions for a test. If the server does not know a script yet, after is not
// called for it, so flush once before you use it.
func (w *world) tap() *tap { return &tap{Conn: w.conn, keys: w.keys()} }
