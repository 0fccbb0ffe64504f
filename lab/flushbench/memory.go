package main

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/lockkeeper/lockkeeper/lab/rig/database"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// sizes returns the numbers of dirty keys with which a worker begins.
func (o options) sizes() []int {
	switch {
	case o.rows < 10_000:
		return []int{o.rows}
	case o.quick:
		return []int{10_000, 100_000, 1_000_000}
	}
	return []int{10_000, 100_000, 1_000_000, 5_000_000}
}

// counts returns the numbers of dirty keys for the measurement of Redis's memory. Redis doubles its
// hash tables, so just above a power of two a key needs the most.
func (o options) counts() []int {
	switch {
	case o.rows < 10_000:
		return []int{o.rows}
	case o.quick:
		return []int{10_000, 100_000}
	}
	return []int{10_000, 100_000, 131_073, 262_144}
}

// peaks measures a worker's peak memory, from few dirty keys to many.
func (b *bench) peaks(ctx context.Context, kinds []sqlfence.Dialect) error {
	fmt.Fprintf(b.out, "\n## Peak memory of the worker, by dirty keys at its start\n\n")
	fmt.Fprintf(b.out, "| Database | keys | peak MiB | rows/s |\n|---|---:|---:|---:|\n")
	for _, kind := range kinds {
		if err := b.peaksOn(ctx, kind); err != nil {
			return fmt.Errorf("%s: %w", kind, err)
		}
	}
	return nil
}

func (b *bench) peaksOn(ctx context.Context, kind sqlfence.Dialect) (err error) {
	db, err := b.start(ctx, kind)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	for _, n := range b.sizes() {
		b.say("%s, memory with %s dirty keys", kind, thousands(float64(n)))
		c, err := b.flushNewRows(ctx, db, n)
		if err != nil {
			return err
		}
		fmt.Fprintf(b.out, "| %s | %s | %.0f | %s |\n", kind, thousands(float64(n)), float64(c.Peak)/(1<<20), thousands(c.perSecond()))
	}
	return nil
}

// flushNewRows measures the flush of n marked keys into an empty table.
func (b *bench) flushNewRows(ctx context.Context, db *database.Database, n int) (cell, error) {
	if err := errors.Join(empty(ctx, db), fillMarked(ctx, b.rdb, n, 0)); err != nil {
		return cell{}, err
	}
	c, err := b.runWorker(db, order{Do: doFlush, Kind: db.Kind, URL: db.URL, Redis: b.redis.Addr(), Rows: n, Batch: b.batchOf(doFlush)})
	if err != nil {
		return c, err
	}
	return c, b.flushedAll(ctx, db, n)
}

// start starts a database. It empties Redis first, which remembers the job's previous database. The job does
// not hold, because the new database has no claim of it.
func (b *bench) start(ctx context.Context, kind sqlfence.Dialect) (*database.Database, error) {
	if err := b.rdb.FlushAll(ctx).Err(); err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp(b.dir, "database-")
	if err != nil {
		return nil, err
	}
	return database.Start(ctx, kind, dir)
}

// outageWrites is the number of writes of each key while no worker flushes.
const outageWrites = 20

// marks measures Redis's memory per dirty key without its data, and whether it grows when keys are
// written again and again.
func (b *bench) marks(ctx context.Context) error {
	fmt.Fprintf(b.out, "\n## Redis's memory for marks, keys of %d bytes\n\n", len(key(0)))
	fmt.Fprintf(b.out, "| keys | bytes per dirty key | more per further write, %d writes per key |\n|---:|---:|---:|\n", outageWrites)
	for _, n := range b.counts() {
		b.say("memory of %s marks", thousands(float64(n)))
		if err := b.rdb.FlushAll(ctx).Err(); err != nil {
			return err
		}
		if err := fill(ctx, b.rdb, n, 0); err != nil {
			return err
		}
		data, err := b.redis.UsedMemory(ctx)
		if err != nil {
			return err
		}
		if err := fillMarked(ctx, b.rdb, n, 0); err != nil {
			return err
		}
		marked, err := b.redis.UsedMemory(ctx)
		if err != nil {
			return err
		}
		for edition := 1; edition < outageWrites; edition++ {
			if err := fillMarked(ctx, b.rdb, n, edition); err != nil {
				return err
			}
		}
		after, err := b.redis.UsedMemory(ctx)
		if err != nil {
			return err
		}
		fmt.Fprintf(b.out, "| %s | %.0f | %.2f |\n", thousands(float64(n)), float64(marked-data)/float64(n),
			float64(after-marked)/float64(n*(outageWrites-1)))
	}
	return nil
}
