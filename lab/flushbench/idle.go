package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/lab/rig"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// An idleWork is data that is flushed once, and then doesn't change.
type idleWork struct {
	name    string
	size    int
	fill    string // the arguments of a Redis command in Lua, for each i up to size
	mapping flush.Mapping
	steps   []idleStep
}

// An idleStep is something whose load on Redis is measured.
type idleStep struct {
	name string
	run  func(*idleJob, context.Context) error
}

func (b *bench) idleWorks() []idleWork {
	board := buffer{Change: oneScore, Recheck: 5 * time.Minute}.boardMapping()
	board.Follow = false
	mirror := flush.Mapping{
		Keys: "article:{id}", Follow: true, Table: "articles", Create: true,
		Key:     []flush.Column{{Name: "id", Type: flush.Int64}},
		Columns: []flush.Column{{Name: "views", Type: flush.Int64}},
	}
	counters := mirror
	counters.Follow = false
	counters.Take = true
	counters.Columns = []flush.Column{{Name: "views", Type: flush.Int64, Merge: flush.Add}}

	const article = "'HSET', 'article:' .. i, 'title', 'Hello', 'views', "
	rest := []idleStep{{"idle", (*idleJob).rest}}
	commands := []idleStep{{"drain", (*idleJob).drain}, {"verify", (*idleJob).verify}, {"restart", (*idleJob).restart}}
	return []idleWork{
		{name: "leaderboard", size: b.rows / 10, fill: "'ZADD', 'leaderboard', i, 'player' .. i", mapping: board, steps: rest},
		{name: "hashes with a consumed field", size: b.rows / 40, fill: article + "1", mapping: counters, steps: rest},
		{name: "parked keys", size: b.rows * 3 / 1000, fill: article + "'n/a'", mapping: mirror, steps: rest},
		{name: "followed keys", size: b.rows / 4, fill: article + "1", mapping: mirror, steps: commands},
	}
}

// measureIdle measures the load on Redis while nothing changes.
func (b *bench) measureIdle(ctx context.Context) error {
	db := b.preferred(sqlfence.Postgres)
	span := 30 * time.Second
	if b.rows < 10_000 {
		span = time.Second
	}
	b.section("Unchanged data", "The load on Redis after the data is flushed to %s, including commands in scripts. "+
		"An idle period lasts %s, and ends before the first repair poll.", db, span)
	b.head("lrlrr", "data", "size", "work", "commands", "KB sent")

	for _, work := range b.idleWorks() {
		if err := b.measureIdleWork(ctx, work, db, span); err != nil {
			return fmt.Errorf("%s: %w", work.name, err)
		}
	}
	return nil
}

func (b *bench) measureIdleWork(ctx context.Context, work idleWork, db target, span time.Duration) (err error) {
	fill := "for i = 1, ARGV[1] do redis.call(" + work.fill + ") end return 1"
	if err := errors.Join(b.tidy(ctx), b.one.do(ctx, "EVAL", fill, 0, work.size)); err != nil {
		return err
	}

	j, err := openIdleJob(ctx, b.one, db, work.mapping, span)
	if err != nil {
		return err
	}
	j.start(ctx)
	defer func() {
		j.stop()
		err = errors.Join(err, j.locks.Close(context.WithoutCancel(ctx)))
	}()
	if err := errors.Join(j.awaitScan(ctx), j.drain(ctx), backoff.Sleep(ctx, span/2, nil)); err != nil {
		return err
	}

	for _, step := range work.steps {
		if err := errors.Join(b.one.do(ctx, "CONFIG", "RESETSTAT"), step.run(j, ctx)); err != nil {
			return err
		}
		bytes, bytesErr := b.one.readInfo(ctx, "Stats", "total_net_output_bytes")
		commands, err := b.one.readInfo(ctx, "Stats", "total_commands_processed")
		if err := errors.Join(bytesErr, err); err != nil {
			return err
		}
		b.row(work.name, rig.Thousands(work.size), step.name, rig.Thousands(commands[0]), rig.Thousands(bytes[0]/1000))
	}
	return nil
}

// An idleJob is a worker in this process. Only its load on Redis is measured.
type idleJob struct {
	locks  *lockkeeper.Client
	engine *flush.Engine
	span   time.Duration

	startedAt time.Time
	stop      func()
}

func openIdleJob(ctx context.Context, on *servers, db target, m flush.Mapping, span time.Duration) (*idleJob, error) {
	log := slog.New(slog.DiscardHandler) // the parked keys would fill it
	locks, err := lockkeeper.New(goredisconn.New(on.rdb), lockkeeper.Config{Logger: log})
	if err != nil {
		return nil, err
	}

	cfg := flush.Config{Job: job, Mappings: []flush.Mapping{m}, MaxParked: 1, Logger: log}
	engine, err := flush.Open(ctx, locks, db.pool, db.Kind, cfg)
	if err != nil {
		return nil, errors.Join(err, locks.Close(ctx))
	}
	return &idleJob{locks: locks, engine: engine, span: span}, nil
}

func (j *idleJob) start(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	j.startedAt = time.Now()
	running.Go(func() { _ = j.engine.Run(ctx, j.locks) }) // after a failure, the waits time out
	j.stop = func() {
		cancel()
		running.Wait()
	}
}

// awaitScan waits until the worker has scanned since it started, and has no gap in its change capture.
func (j *idleJob) awaitScan(ctx context.Context) error {
	return poll(ctx, time.Second, func() error {
		s, err := j.engine.Status(ctx)
		for _, m := range s.Members {
			hasGap := m.Follow != nil && m.Follow.Gap != ""
			if len(m.Scans) > 0 && m.Scans[0].At.After(j.startedAt) && !hasGap {
				return nil
			}
		}
		return errors.Join(err, errors.New("the worker hasn't scanned"))
	})
}

func (j *idleJob) rest(ctx context.Context) error { return backoff.Sleep(ctx, j.span, nil) }

func (j *idleJob) restart(ctx context.Context) error {
	j.stop()
	j.start(ctx)
	return j.awaitScan(ctx)
}

func (j *idleJob) drain(ctx context.Context) error {
	drain, err := j.engine.BeginDrain(ctx)
	if err != nil {
		return err
	}
	return poll(ctx, time.Second, func() error {
		left, err := drain.Remaining(ctx)
		if err == nil && left.Keys > 0 {
			return fmt.Errorf("%d keys are left", left.Keys)
		}
		return err
	})
}

func (j *idleJob) verify(ctx context.Context) error {
	results, err := j.engine.Verify(ctx, nil, flush.VerifyOptions{})
	if err == nil && results[0].Same != results[0].Keys {
		return fmt.Errorf("verify has found differences: %+v", results[0])
	}
	return err
}
