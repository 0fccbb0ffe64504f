package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/lab/rig"
)

// measureLoads compares a load with the flush of the same rows, on each database.
func (b *bench) measureLoads(ctx context.Context) error {
	u := buffer{Layout: mirror, Entries: b.rows}
	b.section("Load", "%s hashes are flushed, Redis is emptied, and a load fills it again. Each runs once.", rig.Thousands(u.Entries))
	b.head("lrrrrr", "database", "flush, s", "load, s", "load ÷ flush", "the same in CPU time", "load's peak, MiB")
	for _, db := range b.databases {
		flushed, err := b.measure(ctx, trial{buffer: u, db: db})
		if err != nil {
			return err
		}

		if err := b.one.do(ctx, "FLUSHALL"); err != nil {
			return err
		}

		loaded, err := b.runWorker(ctx, trial{buffer: u, db: db, do: doLoad})
		if err = errors.Join(err, b.checkLoaded(ctx, db, u.Entries)); err != nil {
			return fmt.Errorf("%s: %w", db, err)
		}

		b.row(db.String(), rig.FormatNumber(flushed.Took.Seconds(), 1), rig.FormatNumber(loaded.Took.Seconds(), 1), rig.FormatNumber(loaded.Took.Seconds()/flushed.Took.Seconds(), 2),
			rig.FormatNumber(loaded.totalCPU().Seconds()/flushed.totalCPU().Seconds(), 2), rig.Thousands(loaded.peakMiB()))
	}

	return nil
}

// checkLoaded checks that the keys have the points that plain SQL finds in the rows.
func (b *bench) checkLoaded(ctx context.Context, db target, rows int) error {
	var replies []*redis.StringCmd
	err := inPipelines(ctx, b.one.rdb, 2000, rows, func(p redis.Pipeliner, i int) { replies = append(replies, p.HGet(ctx, key(i), "points")) })
	if err != nil {
		return err
	}

	var got, want int64
	for _, reply := range replies {
		points, _ := reply.Int64() // a wrong value spoils the sum
		got += points
	}

	if err := db.pool.QueryRowContext(ctx, "SELECT SUM(points) FROM "+table).Scan(&want); err != nil {
		return err
	}

	if got != want {
		return fmt.Errorf("the keys have %d points, and the rows %d", got, want)
	}

	return nil
}

// loadRows fills an emptied Redis as lockkeeper flush load does.
func (w *worker) loadRows(ctx context.Context, db *sql.DB) error {
	rdb := newClient(w.Redis, w.Proxies)
	defer func() { _ = rdb.Close() }() // all requests have ended

	sink, err := flush.NewSQL(db, w.Kind, w.Buffer.mappings())
	if err != nil {
		return err
	}

	engine, err := flush.New(goredisconn.New(rdb), sink, flush.Config{Job: job, Mappings: w.Buffer.mappings()})
	if err != nil {
		return err
	}

	if err := errors.Join(sink.Check(ctx), w.begin()); err != nil {
		return err
	}

	loaded, err := engine.Load(ctx, sink, flush.LoadOptions{})
	if err != nil {
		return err
	}

	if !loaded.HoldEnded || loaded.Tables[0].Created != w.Buffer.Entries {
		return fmt.Errorf("the load should create %d keys and end the hold, but returned %+v", w.Buffer.Entries, loaded)
	}

	return w.end(w.Buffer.Entries)
}
