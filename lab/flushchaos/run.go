package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/lab/rig"
	"github.com/lockkeeper/lockkeeper/lab/rig/database"
)

// A run is the chaos on one database.
type run struct {
	options
	out io.Writer
	dir string

	redis      *rig.Redis
	rdb        *redis.Client
	db         *database.Database
	sql        *sql.DB
	sink       *flush.SQL
	engine     *flush.Engine      // for an operator's requests
	locks      *lockkeeper.Client // for the status
	rng        *rand.Rand         // for the episodes
	fleet      *fleet
	writerPool *writerPool

	mu      sync.Mutex // guards faults and verbose output
	faults  map[string]int
	drained time.Duration

	verdict verdict
}

// run starts the servers, the workers and the writers, plays the episodes, makes the faults, waits until no key
// is dirty, and fills the verdict. If a violation ends it early, the error matches errViolated.
func (r *run) run(ctx context.Context, variant database.Variant) (err error) {
	if err := os.MkdirAll(r.dir, 0o700); err != nil {
		return err
	}

	// Redis answers only after a write is on the disk, so marks and values survive a kill together.
	if r.redis, err = rig.StartRedis(rig.Redis{Dir: r.dir, Args: []string{"--appendonly", "yes", "--appendfsync", "always"}}); err != nil {
		return err
	}

	defer func() { r.redis.Kill() }()

	if r.db, err = database.Start(ctx, variant, r.dir); err != nil {
		return err
	}

	defer func() { err = errors.Join(err, r.db.Close()) }()

	if err := r.open(ctx); err != nil {
		return err
	}

	defer func() { _ = errors.Join(r.locks.Close(ctx), r.rdb.Close(), r.sql.Close()) }() // all requests have ended

	r.fleet = &fleet{Dir: r.dir, Variable: asWorker, redis: access{Servers: []string{r.redis.Addr()}}, db: r.db, plant: r.plant}
	defer r.fleet.Destroy()

	if err := r.fleet.start(r.workers); err != nil {
		return err
	}

	if r.writerPool, err = newWriterPool(r.redis.Addr(), r.writers, r.seed); err != nil {
		return err
	}

	defer r.writerPool.closeClients()

	if err = r.playEpisodes(ctx); err == nil {
		err = r.storm(ctx)
	}

	if err == nil {
		if err := r.drain(ctx); err != nil {
			r.verdict.wrong("not drained: %v", err)
		}
	}

	for _, text := range r.fleet.end() {
		r.verdict.wrong("worker: %s", text)
	}

	if err != nil {
		return err
	}

	return r.judge(ctx)
}

// open connects this process to the servers, and creates the tables.
func (r *run) open(ctx context.Context) (err error) {
	r.rdb = redis.NewClient(&redis.Options{Addr: r.redis.Addr()})
	if r.sql, err = database.Open(r.db.URL); err != nil {
		return err
	}

	if r.sink, err = flush.NewSQL(r.sql, r.db.Kind, mappings()); err != nil {
		return err
	}

	r.engine, err = flush.New(goredisconn.New(r.rdb), r.sink, flush.Config{Job: job, Mappings: mappings(), MaxParked: 1})
	if err != nil {
		return err
	}

	if r.locks, err = lockkeeper.New(goredisconn.New(r.rdb), lockkeeper.Config{}); err != nil {
		return err
	}

	return migrate(ctx, r.db.Kind, r.sql, r.sink)
}

// storm runs the writers and the faults for the duration of the run. It begins with all workers but one deaf.
func (r *run) storm(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	for _, s := range r.fleet.slots[1:] {
		if err := r.fleet.replace(s, true); err != nil {
			return err
		}
	}

	r.writerPool.start(ctx, writeAndPlant)
	faulty, calm := context.WithCancel(ctx)
	defer calm()

	sorts := [][]fault{ofProcesses, ofConnections}
	if r.db.Server != nil {
		sorts[1] = append(append([]fault(nil), ofServers...), ofConnections...)
	}

	ends := make(chan error, len(sorts))
	var nemeses []*nemesis
	for i, faults := range sorts {
		n := r.newNemesis(i)
		nemeses = append(nemeses, n)
		go func() { ends <- n.run(faulty, faults) }()
	}

	err := r.wait(ctx, ends)
	// The writers finish while faults still happen.
	err = errors.Join(err, r.writerPool.finish())
	calm()
	for range sorts {
		err = errors.Join(err, <-ends)
	}

	for _, n := range nemeses {
		r.verdict.violations = append(r.verdict.violations, n.accepted...)
	}

	r.fleet.heal()
	return err
}

func (r *run) newNemesis(number int) *nemesis {
	return &nemesis{
		fleet: r.fleet, redis: r.redis, engine: r.engine, say: r.say, mu: &r.mu, count: r.faults,
		rng:  rand.New(rand.NewPCG(r.seed, uint64(1000+number))),
		rest: func(ctx context.Context, began time.Time) { _ = pause(ctx, time.Until(began.Add(faultInterval))) },
	}
}

// overtime is how much longer a run may last on a slow machine, until the database and Redis have
// each refused a stale worker.
const overtime = 3 * time.Minute

// wait waits until the run's time is over. If a nemesis ends earlier, it has failed.
func (r *run) wait(ctx context.Context, ends chan error) error {
	half, end := time.After(r.duration/2), time.After(r.duration)
	last := time.Now().Add(r.duration + overtime)
	for {
		select {
		case <-half:
			close(r.writerPool.middle)
		case <-end:
			if r.fleet.refusedBoth() || time.Now().After(last) {
				return nil
			}

			end = time.After(time.Second)
		case err := <-ends:
			ends <- err // storm reads it again
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// drainWithin is how long the workers may take to flush the remaining keys. After several errors in a
// row, a worker pauses for up to half a minute.
const drainWithin = 2 * time.Minute

// drain waits for a scan, and then until no key is dirty any more. If that takes too long, the error describes the rest.
func (r *run) drain(ctx context.Context) error {
	start := time.Now()
	ctx, cancel := context.WithTimeout(ctx, drainWithin)
	defer cancel()

	if err := r.engine.AwaitScans(ctx); err != nil {
		return err
	}

	for {
		s, err := r.engine.Status(ctx)
		if err == nil && s.Dirty == 0 {
			r.drained = time.Since(start)
			return nil
		}

		if ctx.Err() == nil {
			_ = pause(ctx, 50*time.Millisecond) // the next Status fails if ctx has ended
			continue
		}

		r.drained = time.Since(start)
		return fmt.Errorf("after %s, %d keys are still dirty, %d of them wait, pauses %v, members %+v, error %w", drainWithin, s.Dirty, s.Waiting, s.Pauses, s.Members, err)
	}
}

func (r *run) say(format string, args ...any) {
	if !r.verbose {
		return
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	fmt.Fprintf(r.out, "%s "+format+"\n", append([]any{time.Now().Format("15:04:05.000")}, args...)...)
}
