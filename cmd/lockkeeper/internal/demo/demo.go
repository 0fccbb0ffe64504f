package demo

import (
	"cmp"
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
	"github.com/lockkeeper/lockkeeper/internal/sql/sqlopen"
)

// An environment holds the demo's Redis server and database, and the parent process's connections to them.
type environment struct {
	options      *Options
	app          *cli.App
	dir          string // temporary directory for the logs and, without --db, the database
	dbPath       string
	redis        string // the address of the server, or "embedded"
	job          string
	data         *dataset
	mapping      flush.Mapping
	dashboardURL string // the dashboard's URL, or ""

	embedded *embedded
	server   *cli.Server
	db       *sql.DB
	sink     *flush.SQL
	engine   *flush.Engine
	locks    *lockkeeper.Client
}

// Run runs the demo. It returns an error if the demo can't start, and reports later failures through Summary.OK.
// Without --redis on the command line, it starts an embedded Redis and ignores all other Redis settings.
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

	return s.runScenario(ctx)
}

var errNoStop = errors.New("demo: suspending processes is not supported on this operating system; use Linux, macOS or WSL")

func build(ctx context.Context, a *cli.App, o *Options) (*environment, error) {
	s := &environment{options: o, app: a, job: "demo-" + strings.ToLower(rand.Text()[:8]), data: sampleDataset(400)}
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

	s.dbPath = cmp.Or(o.DB, filepath.Join(s.dir, "demo.db"))

	if err := s.connectRedis(ctx); err != nil {
		return s, err
	}

	return s, s.connectDB(ctx)
}

func (e *environment) connectRedis(ctx context.Context) (err error) {
	if !e.app.RedisFlag {
		if e.embedded, err = startEmbedded(); err != nil {
			return err
		}

		e.app.UseRedis("redis://" + e.embedded.server.Addr())
	}

	if e.server, err = e.app.Connect(); err != nil {
		return err
	}

	if e.redis = e.server.Address; e.embedded != nil {
		e.redis = "embedded"
	}

	requestCtx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()

	err = e.ping(requestCtx)
	if reply, ok := errors.AsType[redis.Error](err); ok {
		err = lockkeeper.NewReplyError(reply.Error())
	}

	return e.server.Explain(err)
}

// ping sends a request to the server that has the keys of this run.
func (e *environment) ping(ctx context.Context) error {
	return e.server.Redis.Exists(ctx, dataKey(e.job, "")).Err()
}

// redisName describes the server for use in messages.
func (e *environment) redisName() string {
	if e.embedded != nil {
		return "the embedded Redis"
	}

	return "Redis at " + e.redis
}

func (e *environment) connectDB(ctx context.Context) error {
	db, dialect, err := sqlopen.Open(ctx, "sqlite:"+e.dbPath)
	if err != nil {
		return cli.Unavailable(err)
	}

	e.db = db
	mappings := []flush.Mapping{e.mapping, viewsMapping(e.job)}
	if e.sink, err = flush.NewSQL(db, dialect, mappings); err != nil {
		return err
	}

	if err := e.sink.Migrate(ctx); err != nil {
		return err
	}

	if err := e.checkEmpty(ctx); err != nil {
		return err
	}

	silent := slog.New(slog.DiscardHandler) // log lines would corrupt the screen
	if e.engine, err = flush.New(e.server.Conn, e.sink, flush.Config{Prefix: e.app.KeyPrefix(), Job: e.job, Mappings: mappings, Logger: silent}); err != nil {
		return err
	}

	e.locks, err = lockkeeper.New(e.server.Conn, lockkeeper.Config{Prefix: e.app.KeyPrefix(), TTL: e.options.TTL, Logger: silent})
	return err
}

// checkEmpty rejects a database with rows from an earlier run, which would count as differences.
func (e *environment) checkEmpty(ctx context.Context) error {
	for _, table := range []string{e.mapping.Table, viewsTable} {
		switch n, err := e.countRows(ctx, table); {
		case err != nil:
			return err
		case n > 0:
			return fmt.Errorf("%w: --db %s: table %s already contains %d rows; use a new file", ErrUsage, e.dbPath, table, n)
		}
	}

	return nil
}

func (e *environment) countRows(ctx context.Context, table string) (n int, err error) {
	err = e.db.QueryRowContext(ctx, `SELECT count(*) FROM "`+table+`"`).Scan(&n)
	return n, err
}

func (e *environment) runScenario(ctx context.Context) (*Summary, error) {
	producer, err := flush.NewProducer(e.server.Conn, e.app.KeyPrefix(), e.job)
	if err != nil {
		return nil, err
	}

	fleet, err := startFleet(e.app, e.options.Workers, e.dir, assignment{DB: e.dbPath, Job: e.job, Mapping: e.mapping, TTL: e.options.TTL})
	if err != nil {
		return nil, err
	}

	sc := &scenario{
		environment: e,
		fleet:       fleet,
		board:       newBoard(fleet.names()),
		writer:      newWriter(producer, e.job, e.data, e.options.Rate),
		views:       viewCounter{conn: e.server.Conn, job: e.job},
		heartbeat:   newHeartbeat(e.ping),
	}
	return sc.run(ctx)
}

// A scenario is one run of the demo.
type scenario struct {
	*environment
	fleet     *fleet
	board     *board
	writer    *writer
	views     viewCounter
	heartbeat *heartbeat
}

// run generates writes and injects faults, then drains the backlog and compares Redis with the database. An
// embedded Redis is then emptied and reloaded. If the demo stops early, the summary gives the reason instead of a
// comparison, which would be meaningless with changes still pending.
func (s *scenario) run(ctx context.Context) (*Summary, error) {
	events := make(chan struct{})
	go func() { // runs until fleet.stop closes the channel
		defer close(events)

		for r := range s.fleet.events {
			s.board.apply(r)
		}
	}()

	screen := newScreen(s)
	var parts sync.WaitGroup
	watching, stopWatching := context.WithCancel(context.WithoutCancel(ctx))
	parts.Go(func() { screen.run(watching) })

	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)

	parts.Go(func() { s.heartbeat.run(watching, func() { end(fmt.Errorf("%s %w", s.redisName(), errUnresponsive)) }) })

	sum := &Summary{Redis: s.redis, Database: s.dbPath}
	sum.fail(s.runWorkload(ctx))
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

	s.cleanUp(ctx, sum, reason)
	sum.finish(s, c, reason != nil)
	return sum, nil
}

// cleanUp deletes this run's keys unless --keep is set, and lists what remains in the summary.
func (s *scenario) cleanUp(ctx context.Context, sum *Summary, reason error) {
	if s.options.Keep {
		sum.addKept("database: %s; worker logs: %s", s.dbPath, s.dir)
		if s.embedded == nil {
			sum.addKept("Redis keys: %s", s.keys())
		}

		return
	}

	cleaning, cancel := context.WithTimeout(context.WithoutCancel(ctx), 15*time.Second)
	defer cancel()

	if err := s.deleteKeys(cleaning); err != nil {
		if reason == nil {
			sum.fail(err)
		}

		sum.addKept("Redis keys: %s", s.keys())
	}
}

// runWorkload runs the writers and the fault injector until the time is up.
func (s *scenario) runWorkload(ctx context.Context) error {
	total := time.Duration(s.options.Seconds * float64(time.Second))
	writing, stop := context.WithCancel(ctx)
	defer stop()

	var writer sync.WaitGroup
	writer.Go(func() { s.writer.run(ctx, writing) })
	writer.Go(func() { s.views.run(ctx, writing) })

	d := &faultInjector{board: s.board, fleet: s.fleet, ttl: s.options.TTL, total: total}
	err := d.run(ctx)
	if err == nil {
		d.sleepUntil(ctx, total)
		err = context.Cause(ctx)
	}

	stop()
	writer.Wait()
	if reason := endedEarly(ctx); reason != nil {
		s.board.log("the demo ended early: %s", reason)
	} else {
		s.board.log("the writer is done; flushing the remaining changes")
	}

	return err
}

// drain waits until the workers have flushed all changes.
func (s *scenario) drain(ctx context.Context, sum *Summary) error {
	start := time.Now()
	status, err := s.awaitStatus(ctx, "flush the last changes", isDrained)
	if err == nil {
		sum.drained, sum.DrainMS, sum.Parked = true, millis(time.Since(start)), status.Parked
	}

	return err
}

func isDrained(status flush.Status) bool { return status.Dirty == 0 }

// awaitStatus polls the job's status until isDone returns true. task describes the goal in the timeout error.
func (s *scenario) awaitStatus(ctx context.Context, task string, isDone func(flush.Status) bool) (flush.Status, error) {
	const timeout = time.Minute
	ctx, cancel := context.WithTimeout(ctx, timeout)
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
		case ctx.Err() == nil: // keep waiting
		case dirty < 0:
			return status, fmt.Errorf("the backlog is unknown because Redis has not reported it for %s: %w", timeout, err)
		default:
			return status, fmt.Errorf("the workers did not %s within %s; %d keys are still dirty", task, timeout, dirty)
		}

		pause(ctx, 20*time.Millisecond)
	}
}

// deleteKeys deletes the keys of this run, unless the server is embedded.
func (s *scenario) deleteKeys(ctx context.Context) error {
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

	err := s.server.Redis.HDel(ctx, flushstate.RegistryKey(s.locks.Prefix()), s.job).Err()
	if err != nil && !strings.HasPrefix(err.Error(), "NOPERM") { // without permission, the workers couldn't register the job either
		return fmt.Errorf("remove this run from the list of jobs: %w", err)
	}

	return nil
}

// keys returns a pattern that matches all of this run's keys. The data, dirty set and lock share a hash tag.
func (e *environment) keys() string { return "*{" + e.job + "}*" }

func (e *environment) close() {
	if e.locks != nil {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()

		_ = e.locks.Close(ctx) // this client has no lease to lose
	}

	if e.db != nil {
		_ = e.db.Close()
	}

	if e.server != nil {
		e.server.Close()
	}

	if e.embedded != nil {
		e.embedded.close()
	}

	if e.options.Keep {
		_ = os.Remove(e.dir) // removes the directory only if it is empty
		return
	}

	_ = os.RemoveAll(e.dir)
}
