package demo

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/store"
)

// A stage has the server and the database of a show, and the parent's connections to them.
type stage struct {
	options *Options
	app     *cli.App
	dir     string // temporary, for the logs, and for the database unless --db names one
	dbPath  string
	redis   string // the address of the server, or "embedded"
	job     string
	data    *dataset
	mapping flush.Mapping
	page    string // the URL of the web page, or ""

	embedded *embedded
	server   *cli.Server
	db       *sql.DB
	sink     *flush.SQL
	engine   *flush.Engine
	locks    *lockkeeper.Client
}

// Run runs a show and returns its result. If the show has run and failed, OK is false in the Summary. Run
// returns an error if the show could not start. Without --redis on the command line, Run starts an
// embedded Redis, and ignores all other settings of Redis.
func Run(ctx context.Context, a *cli.App, o Options) (*Summary, error) {
	if err := o.Check(); err != nil {
		return nil, err
	}

	if !canStop {
		return nil, errNoStop
	}

	s, err := build(ctx, a, &o)
	if s != nil {
		defer s.close()
	}

	if err != nil {
		return nil, err
	}

	if o.Serve {
		stop, err := s.serve(ctx)
		if err != nil {
			return nil, err
		}
		defer stop()
	}

	return s.play(ctx)
}

var errNoStop = errors.New("demo: suspending processes is not supported on this operating system; use Linux, macOS or WSL")

func build(ctx context.Context, a *cli.App, o *Options) (*stage, error) {
	s := &stage{options: o, app: a, job: "demo-" + strings.ToLower(rand.Text()[:8]), data: madeUp(400)}
	var err error
	if o.Input != "" {
		if s.data, err = loadInput(o.Input); err != nil {
			return nil, err
		}
	}

	s.mapping = s.data.mapping(s.job)
	if s.dir, err = os.MkdirTemp("", "lockkeeper-demo-"); err != nil {
		return nil, err
	}

	if s.dbPath = o.DB; s.dbPath == "" {
		s.dbPath = filepath.Join(s.dir, "demo.db")
	}

	if err := s.connectRedis(ctx); err != nil {
		return s, err
	}

	return s, s.connectDB(ctx)
}

func (s *stage) connectRedis(ctx context.Context) (err error) {
	if !s.app.RedisFlag {
		if s.embedded, err = startEmbedded(); err != nil {
			return err
		}

		s.app.UseRedis("redis://" + s.embedded.server.Addr())
	}

	if s.server, err = s.app.Connect(); err != nil {
		return err
	}

	if s.redis = s.server.Address; s.embedded != nil {
		s.redis = "embedded"
	}

	asking, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()

	err = s.ping(asking)
	var reply redis.Error
	if errors.As(err, &reply) {
		err = lockkeeper.NewReplyError(reply.Error())
	}

	return s.server.Explain(err)
}

// ping sends a request to the server that has the keys of this run.
func (s *stage) ping(ctx context.Context) error {
	return s.server.Redis.Exists(ctx, dataKey(s.job, "")).Err()
}

// redisName returns a name of the server for messages.
func (s *stage) redisName() string {
	if s.embedded != nil {
		return "the embedded Redis"
	}

	return "Redis at " + s.redis
}

// A DatabaseError means that the database can't be opened.
type DatabaseError struct{ Err error }

func (e *DatabaseError) Error() string { return e.Err.Error() }

// Unwrap returns the error of the database.
func (e *DatabaseError) Unwrap() error { return e.Err }

func (s *stage) connectDB(ctx context.Context) error {
	db, dialect, err := store.Open(ctx, "sqlite:"+s.dbPath)
	if err != nil {
		return &DatabaseError{err}
	}

	s.db = db
	mappings := []flush.Mapping{s.mapping, viewsMapping(s.job)}
	if s.sink, err = flush.NewSQL(db, dialect, mappings); err != nil {
		return err
	}

	if err := s.sink.Migrate(ctx); err != nil {
		return err
	}

	if err := s.wantEmpty(ctx); err != nil {
		return err
	}

	silent := slog.New(slog.DiscardHandler) // log lines would corrupt the screen
	if s.engine, err = flush.New(s.server.Conn, s.sink, flush.Config{Prefix: s.app.KeyPrefix(), Job: s.job, Mappings: mappings, Logger: silent}); err != nil {
		return err
	}

	s.locks, err = lockkeeper.New(s.server.Conn, lockkeeper.Config{Prefix: s.app.KeyPrefix(), TTL: s.options.TTL, Logger: silent})
	return err
}

// wantEmpty refuses a database with rows of another run, which would count as differences.
func (s *stage) wantEmpty(ctx context.Context) error {
	for _, table := range []string{s.mapping.Table, viewsTable} {
		switch n, err := s.countRows(ctx, table); {
		case err != nil:
			return err
		case n > 0:
			return fmt.Errorf("%w: --db %s: table %s already contains %d rows; use a new file", ErrUsage, s.dbPath, table, n)
		}
	}

	return nil
}

func (s *stage) countRows(ctx context.Context, table string) (n int, err error) {
	err = s.db.QueryRowContext(ctx, `SELECT count(*) FROM "`+table+`"`).Scan(&n)
	return n, err
}

func (s *stage) play(ctx context.Context) (*Summary, error) {
	producer, err := flush.NewProducer(s.server.Conn, s.app.KeyPrefix(), s.job)
	if err != nil {
		return nil, err
	}

	fleet, err := startFleet(s.app, s.options.Workers, s.dir, assignment{DB: s.dbPath, Job: s.job, Mapping: s.mapping, TTL: s.options.TTL})
	if err != nil {
		return nil, err
	}

	show := &show{
		stage:  s,
		fleet:  fleet,
		board:  newBoard(fleet.names()),
		writer: newWriter(producer, s.job, s.data, s.options.Rate),
		views:  viewCounter{conn: s.server.Conn, job: s.job},
		pulse:  newPulse(s.ping),
	}
	return show.run(ctx)
}

// A show is one run: workers, writer, director, screen.
type show struct {
	*stage
	fleet  *fleet
	board  *board
	writer *writer
	views  viewCounter
	pulse  *pulse
}

// run runs all parts until the time is up and the faults have had their effects. Then it flushes the
// remaining changes, and compares. An embedded Redis is then emptied and loaded. If the show ends early, the
// summary has only the reason: without the remaining changes, a comparison would prove nothing.
func (s *show) run(ctx context.Context) (*Summary, error) {
	events := make(chan struct{})
	go func() { // until fleet.stop closes the events
		defer close(events)

		for r := range s.fleet.events {
			s.board.take(r)
		}
	}()
	screen := newScreen(s)
	var parts sync.WaitGroup
	watching, stopWatching := context.WithCancel(context.WithoutCancel(ctx))
	parts.Go(func() { screen.run(watching) })
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)

	parts.Go(func() { s.pulse.run(watching, func() { end(&silenceError{s.redisName()}) }) })

	sum := &Summary{Redis: s.redis, Database: s.dbPath}
	sum.fail(s.perform(ctx))
	if endedEarly(ctx) == nil {
		sum.fail(s.drain(ctx, sum))
	}

	var c *Comparison
	var err error
	if endedEarly(ctx) == nil {
		c, err = compare(ctx, s.server.Redis, s.db, s.job, &s.mapping)
		sum.fail(err)
		sum.Views, err = s.compareViews(ctx)
		sum.fail(err)
	}

	if s.embedded != nil && sum.Failures == nil && c != nil && c.Rows > 0 {
		sum.Reloaded, err = s.emptyAndLoad(ctx)
		sum.fail(err)
	}

	stopping, cancel := context.WithTimeout(context.WithoutCancel(ctx), 15*time.Second)
	defer cancel()

	sum.fail(s.fleet.stop(stopping))
	<-events

	reason := endedEarly(ctx)
	stopWatching()
	parts.Wait()
	if reason != nil {
		sum.Failures, sum.Reloaded, sum.Views, c = []string{reason.Error()}, nil, nil, nil
	}

	s.leave(ctx, sum, reason)
	sum.finish(s, c, reason != nil)
	return sum, nil
}

// leave deletes this run's keys, and notes in the summary what is kept.
func (s *show) leave(ctx context.Context, sum *Summary, reason error) {
	if s.options.Keep {
		sum.left("database: %s; worker logs: %s", s.dbPath, s.dir)
		if s.embedded == nil {
			sum.left("Redis keys: %s", s.keys())
		}

		return
	}

	cleaning, cancel := context.WithTimeout(context.WithoutCancel(ctx), 15*time.Second)
	defer cancel()

	if err := s.clean(cleaning); err != nil {
		if reason == nil {
			sum.fail(err)
		}

		sum.left("Redis keys: %s", s.keys())
	}
}

// perform runs the writer and the director until the time is up.
func (s *show) perform(ctx context.Context) error {
	total := time.Duration(s.options.Seconds * float64(time.Second))
	enough, stop := context.WithCancel(ctx)
	defer stop()

	var writer sync.WaitGroup
	writer.Go(func() { s.writer.run(ctx, enough) })
	writer.Go(func() { s.views.run(ctx, enough) })
	d := &director{board: s.board, fleet: s.fleet, ttl: s.options.TTL, total: total}
	err := d.run(ctx)
	if err == nil {
		d.at(ctx, total)
		err = context.Cause(ctx)
	}

	stop()
	writer.Wait()
	if reason := endedEarly(ctx); reason != nil {
		s.board.tell("the demo ended early: %s", reason)
	} else {
		s.board.tell("the writer is done; flushing the remaining changes")
	}

	return err
}

// drain waits until the workers have flushed all changes.
func (s *show) drain(ctx context.Context, sum *Summary) error {
	start := time.Now()
	status, err := s.awaitStatus(ctx, "flush the last changes", isDrained)
	if err == nil {
		sum.drained, sum.DrainMS, sum.Parked = true, millis(time.Since(start)), status.Parked
	}

	return err
}

func isDrained(status flush.Status) bool { return status.Dirty == 0 }

// awaitStatus waits until the status of the job shows that the workers have done a task.
func (s *show) awaitStatus(ctx context.Context, task string, isDone func(flush.Status) bool) (flush.Status, error) {
	const most = time.Minute
	ctx, cancel := context.WithTimeout(ctx, most)
	defer cancel()

	dirty := -1
	for {
		status, err := s.engine.Status(ctx)
		if err == nil {
			dirty = status.Dirty
		}

		switch {
		case err == nil && isDone(status):
			return status, nil
		case ctx.Err() == nil: // go on waiting
		case dirty < 0:
			return status, fmt.Errorf("the backlog is unknown because Redis has not reported it for %s: %w", most, err)
		default:
			return status, fmt.Errorf("the workers did not %s within %s; %d keys are still dirty", task, most, dirty)
		}

		pause(ctx, 20*time.Millisecond)
	}
}

// clean deletes the keys of this run, unless the server is embedded.
func (s *show) clean(ctx context.Context) error {
	if s.embedded != nil {
		return nil
	}

	var all []string
	for key, err := range s.server.Conn.Scan(ctx, s.keys()) {
		if err != nil {
			return fmt.Errorf("find this run's keys: %w", err)
		}

		all = append(all, key)
	}

	for some := range slices.Chunk(all, 1000) { // all keys are in one slot
		if err := s.server.Redis.Unlink(ctx, some...).Err(); err != nil {
			return fmt.Errorf("delete this run's keys: %w", err)
		}
	}

	if s.locks == nil { // so no worker has run
		return nil
	}

	err := s.server.Redis.HDel(ctx, flushstate.RegistryKey(s.locks.Prefix()), s.job).Err()
	if err != nil && !strings.HasPrefix(err.Error(), "NOPERM") { // without the right, the workers have not written there either
		return fmt.Errorf("remove this run from the list of jobs: %w", err)
	}

	return nil
}

// keys returns a pattern for all keys of this run: data, marks and the lock have the same hash tag.
func (s *stage) keys() string { return "*{" + s.job + "}*" }

func (s *stage) close() {
	if s.locks != nil {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()

		_ = s.locks.Close(ctx) // this client has no lease to lose
	}

	if s.db != nil {
		_ = s.db.Close()
	}

	if s.server != nil {
		s.server.Close()
	}

	if s.embedded != nil {
		s.embedded.close()
	}

	if s.options.Keep {
		_ = os.Remove(s.dir) // fails if the folder has files, which are kept
		return
	}

	_ = os.RemoveAll(s.dir)
}
