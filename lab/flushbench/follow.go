package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/lab/rig"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// The writer makes 5,000 writes a second, for 5 s if there are enough keys.
const (
	writeEvery    = 10 * time.Millisecond
	writesPerTick = 50
	maxWrites     = 25_000
)

// patience is how long the program waits for a scan or a row.
const patience = 5 * time.Minute

// poll calls try until it succeeds. If that takes too long, it returns the last error.
func poll(ctx context.Context, every time.Duration, try func() error) error {
	for end := time.Now().Add(patience); ; time.Sleep(every) {
		if err := try(); err == nil || ctx.Err() != nil || time.Now().After(end) {
			return err
		}
	}
}

// measureFollow follows hashes with each method, on one server and on a cluster.
func (b *bench) measureFollow(ctx context.Context) error {
	both, err := b.oneAndThree()
	if err != nil {
		return err
	}

	db := b.preferred(sqlfence.Postgres)
	b.section("Delay with follow", "A writer changes random hashes and marks nothing. Plain SQL watches one write in %d in %s, every %s. "+
		"Redis's CPU time includes the writer's commands. "+
		"The commands while nothing changes are those of the busiest server, with those inside scripts.", writesPerTick, db, writeEvery)
	b.head("llrrrrrr", "Redis", "method", "keys", "writes/s", "change to row: p50, s", "p99, s",
		"Redis CPU per row, µs", "commands/s while nothing changes")
	for i, keys := range []int{b.rows, b.rows / 4} {
		if err := b.followOn(ctx, db, both[i], keys); err != nil {
			return fmt.Errorf("%s: %w", both[i].name, err)
		}
	}

	return nil
}

// followOn writes n keys, and follows them with a new worker for each method.
func (b *bench) followOn(ctx context.Context, db target, on *servers, n int) error {
	if err := b.prepare(ctx, trial{Layout: followed, Entries: n, db: db, on: on}); err != nil {
		return err
	}

	a := &application{servers: on, db: db.pool, editions: make([]int, n)}
	for _, method := range []string{"notifications", "tracking"} {
		b.say("%s, follow with %s", on.name, method)
		if err := on.notify(ctx, method == "notifications"); err != nil {
			return err
		}

		_, err := b.runWorker(ctx, trial{Layout: followed, db: db, on: on, start: running, done: func(c cell) error {
			if c.Method != method {
				return fmt.Errorf("the worker follows with %q", c.Method)
			}

			return b.measureDelays(ctx, a, method)
		}})
		if err != nil {
			return fmt.Errorf("%s: %w", method, err)
		}
	}

	return nil
}

// An application writes keys without marks, and looks at their rows.
type application struct {
	*servers
	db       *sql.DB
	editions []int // of each key
}

// A probe is a write whose row is watched.
type probe struct {
	id, points int64
	sent       time.Time
}

// measureDelays changes random keys once each, and watches the row of one write in each pipeline.
func (b *bench) measureDelays(ctx context.Context, a *application, method string) error {
	cpuBefore, err := a.cpu(ctx)
	if err != nil {
		return err
	}

	keys := rand.Perm(len(a.editions))[:min(maxWrites, len(a.editions))]
	probes, wrote := make(chan probe, len(keys)), make(chan error, 1)
	var took time.Duration
	go func() {
		began := time.Now()
		err := a.changeKeys(ctx, keys, probes)
		took = time.Since(began)
		close(probes)
		wrote <- err
	}()
	delays, err := a.watchRows(ctx, probes)
	if err = errors.Join(err, <-wrote); err != nil {
		return err
	}

	if err := poll(ctx, 100*time.Millisecond, func() error { return checkPoints(ctx, a.db, a.editions) }); err != nil {
		return err
	}

	cpuAfter, err := a.cpu(ctx)
	if err != nil {
		return err
	}
	microsPerRow := float64((cpuAfter - cpuBefore).Microseconds()) / float64(len(keys))

	idle, err := b.countIdleCommands(ctx, a.servers)
	if err != nil {
		return err
	}

	b.row(a.name, method, rig.Thousands(len(a.editions)), rig.Thousands(float64(len(keys))/took.Seconds()), rig.FormatNumber(rig.Percentile(delays, 50).Seconds(), 2),
		rig.FormatNumber(rig.Percentile(delays, 99).Seconds(), 2), rig.FormatNumber(microsPerRow, 1), rig.Thousands(idle))
	return nil
}

func (a *application) changeKeys(ctx context.Context, keys []int, probes chan<- probe) error {
	due := time.Now()
	for some := range slices.Chunk(keys, writesPerTick) {
		sent := time.Now()
		err := inPipelines(ctx, a.rdb, len(some), len(some), func(p redis.Pipeliner, j int) {
			a.editions[some[j]]++
			p.HSet(ctx, key(some[j]), hash(some[j], a.editions[some[j]])...)
		})
		if err != nil {
			return err
		}

		probes <- probe{int64(first + some[0]), pointsOf(some[0], a.editions[some[0]]), sent}
		due = due.Add(writeEvery)
		time.Sleep(time.Until(due))
	}

	return nil
}

// watchRows returns for each probe how long it took until plain SQL showed its value.
func (a *application) watchRows(ctx context.Context, probes <-chan probe) (delays []time.Duration, err error) {
	open := make(map[int64]probe)
	for p := range probes {
		open[p.id] = p
		for ; len(open) > 0; time.Sleep(writeEvery) {
			for range len(probes) {
				p = <-probes
				open[p.id] = p
			}

			if time.Since(p.sent) > patience {
				return nil, fmt.Errorf("%d watched changes have not reached their rows", len(open))
			}

			arrived, err := a.removeArrived(ctx, open)
			if err != nil {
				return nil, err
			}

			delays = append(delays, arrived...)
		}
	}

	return delays, nil
}

// removeArrived removes the probes whose rows have their values, and returns their ages.
func (a *application) removeArrived(ctx context.Context, open map[int64]probe) (ages []time.Duration, err error) {
	var ids []string
	for id := range open {
		ids = append(ids, strconv.FormatInt(id, 10))
	}

	found, err := a.db.QueryContext(ctx, "SELECT id, points FROM "+table+" WHERE id IN ("+strings.Join(ids, ",")+")")
	if err != nil {
		return nil, err
	}
	defer found.Close()

	for found.Next() {
		var id, points int64
		if err := found.Scan(&id, &points); err != nil {
			return nil, err
		}

		if p := open[id]; p.points == points {
			ages = append(ages, time.Since(p.sent))
			delete(open, id)
		}
	}

	return ages, found.Err()
}

// checkPoints checks with plain SQL the number of rows and the sum of their points.
func checkPoints(ctx context.Context, db *sql.DB, editions []int) error {
	var rows, got, want int64
	for i, edition := range editions {
		want += pointsOf(i, edition)
	}

	if err := db.QueryRowContext(ctx, "SELECT COUNT(*), COALESCE(SUM(points), 0) FROM "+table).Scan(&rows, &got); err != nil {
		return err
	}

	if rows != int64(len(editions)) || got != want {
		return fmt.Errorf("the table has %d rows with %d points, want %d with %d", rows, got, len(editions), want)
	}

	return nil
}

// countIdleCommands returns the commands per second of the busiest primary while nothing changes.
func (b *bench) countIdleCommands(ctx context.Context, on *servers) (most float64, err error) {
	span := 3 * time.Second
	if b.rows < 10_000 {
		span = time.Second
	}

	time.Sleep(span / 3) // for the last acknowledgement
	before, err := on.readInfo(ctx, "Stats", "total_commands_processed")
	if err != nil {
		return 0, err
	}

	began := time.Now()
	time.Sleep(span)
	after, err := on.readInfo(ctx, "Stats", "total_commands_processed")
	for i := range after {
		commands := after[i] - before[i] - 1 // without the first INFO
		most = max(most, commands/time.Since(began).Seconds())
	}

	return most, err
}
