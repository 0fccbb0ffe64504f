package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/lab/rig"
)

// emptyAndLoad empties Redis, and ends the hold with a load beside the writers. It may kill other loads first.
func (r *run) emptyAndLoad(ctx context.Context, prefer flush.Prefer) error {
	mode := writeAll
	if prefer == flush.PreferDatabase {
		mode = writeLosable
	}

	held, err := r.emptyAndHold(ctx, mode)
	if err != nil {
		return err
	}

	kills := slices.Repeat([]func(context.Context) error{func(context.Context) error { return r.killLoad(prefer) }}, r.rng.IntN(3))
	if err := r.writeDuring(ctx, mode, kills...); err != nil {
		return err
	}

	if err := r.checkRowsKept(ctx, held, anyKey); err != nil {
		return err
	}

	if err := r.writeDuring(ctx, mode, func(ctx context.Context) error { return r.loadRedis(ctx, prefer) }); err != nil {
		return err
	}

	return r.writeAfterHold(ctx, held)
}

// emptyAndAccept empties Redis, and ends the hold by accepting that. In the end it loads the keys that are still
// missing, so that each row has its key again. That load must find no key that differs.
func (r *run) emptyAndAccept(ctx context.Context) error {
	held, err := r.emptyAndHold(ctx, writeAll)
	if err != nil {
		return err
	}

	if err := r.writeDuring(ctx, writeAll, r.engine.AcceptEmpty); err != nil {
		return err
	}

	if err := r.writeAfterHold(ctx, held); err != nil {
		return err
	}

	return r.loadRedis(ctx, "")
}

// emptyAndHold empties Redis while the workers flush, lets the writers go on, and restarts the workers. It checks
// that the job holds, and returns the rows.
func (r *run) emptyAndHold(ctx context.Context, mode writeMode) (rows, error) {
	// These writes give each table rows that have to survive, however slow the workers are.
	if err := errors.Join(r.writeDuring(ctx, writeAll, awaitWriteSpan), r.awaitOK(ctx)); err != nil {
		return nil, err
	}

	if err := r.writeDuring(ctx, writeLosable, awaitWriteSpan); err != nil {
		return nil, err
	}

	if err := r.rdb.FlushAll(ctx).Err(); err != nil {
		return nil, err
	}

	var lastNumbers []int64
	for _, w := range r.writerPool.writers {
		lastNumbers = append(lastNumbers, w.next)
		w.enterLoss()
	}

	if err := r.writeDuring(ctx, mode, awaitWriteSpan, func(ctx context.Context) error { return r.restartWorkers(ctx, edit{}) }); err != nil {
		return nil, err
	}

	held, err := stored(ctx, r.db.Kind, r.sql)
	if err != nil {
		return nil, err
	}

	// Until the restart, a batch that was read before the loss could still change rows. After it, nothing may.
	r.verdict.checkNoLaterWrite(held, lastNumbers)
	if err := r.writeDuring(ctx, mode, awaitWriteSpan); err != nil {
		return nil, err
	}

	if err := r.checkRowsKept(ctx, held, anyKey); err != nil {
		return nil, err
	}

	return held, r.awaitState(ctx, monitor.StateEmptied)
}

// writeAfterHold lets the writers go on. Then it checks the rows of the keys that none has written since the loss.
func (r *run) writeAfterHold(ctx context.Context, held rows) error {
	if err := r.writeDuring(ctx, writeAll, awaitWriteSpan); err != nil {
		return err
	}

	if err := r.awaitOK(ctx); err != nil {
		return err
	}

	return r.checkRowsKept(ctx, held, func(key string) bool {
		return !slices.ContainsFunc(r.writerPool.writers, func(w *writer) bool { return w.written[key] })
	})
}

func anyKey(string) bool { return true }

// checkRowsKept checks that no row of the chosen keys was added, changed or deleted.
func (r *run) checkRowsKept(ctx context.Context, before rows, isChosen func(key string) bool) error {
	now, err := stored(ctx, r.db.Kind, r.sql)
	if err != nil {
		return err
	}

	both := maps.Clone(before)
	maps.Copy(both, now)
	for name := range both {
		if was, is := before.describeRow(name), now.describeRow(name); was != is && isChosen(keyOfRow(name)) {
			r.verdict.wrong("harmed: row %q was %s when the job began to hold, and is %s", name, was, is)
		}
	}

	return r.verdict.asError()
}

func (all rows) describeRow(name string) string {
	if text, there := all[name]; there {
		return fmt.Sprintf("%q", text)
	}

	return "missing"
}

// checkNoLaterWrite checks that no row has a number above the last one that its writer had used before the loss.
func (v *verdict) checkNoLaterWrite(all rows, lastNumbers []int64) {
	for name, text := range all {
		var id, number int64
		kind, rest, _ := strings.Cut(keyOfRow(name), ":")
		if _, err := fmt.Sscanf(rest+" "+text, "%d %d", &id, &number); err == nil && strings.Contains("hsjx", kind) && number > lastNumbers[id/idsPerWriter] {
			v.wrong("harmed: row %q has %q, which was written after Redis was emptied", name, text)
		}
	}
}

// loadRedis runs a load, which must leave nothing to decide.
func (r *run) loadRedis(ctx context.Context, prefer flush.Prefer) error {
	result, err := r.engine.Load(ctx, r.sink, flush.LoadOptions{Prefer: prefer})
	for _, table := range result.Tables {
		if !table.IsComplete() {
			r.verdict.wrong("not loaded: %+v", table)
		}
	}

	return errors.Join(err, r.verdict.asError())
}

// killLoad starts a load in a process of its own, and kills it after it has reached one of the tables.
func (r *run) killLoad(prefer flush.Prefer) error {
	child, err := rig.StartChild(asWorker, os.Stderr)
	if err != nil {
		return err
	}
	defer child.Kill()

	r.faults["load killed"]++
	child.Tell(assignment{Name: "load", Redis: r.fleet.redis, Kind: r.db.Kind, URL: r.db.URL, Load: prefer})
	target := mappings()[r.rng.IntN(len(prefixes))].Table
	for e := (event{}); err == nil && e.Table != target && e.Table != counterTable; {
		err = child.Hear(&e)
	}

	return err
}

// loadUntilKilled loads Redis and reports its progress. It stalls in the last table with rows, so it never ends the hold.
func (w *worker) loadUntilKilled(ctx context.Context, sink *flush.SQL) error {
	ctx, cancel := context.WithTimeout(ctx, drainWithin)
	defer cancel()

	_, err := w.engine.Load(ctx, sink, flush.LoadOptions{Prefer: w.Load, Progress: func(p flush.Progress) {
		w.tell(event{Kind: loading, Table: p.Table})
		if p.Table == counterTable {
			<-ctx.Done()
		}
	}})
	return err
}
