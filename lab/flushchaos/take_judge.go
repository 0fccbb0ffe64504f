package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
)

// judgeTakes drains the job, adds the missing row, retries what is parked, and compares the tables with the tallies.
func (r *takeRun) judgeTakes(ctx context.Context) error {
	if err := r.restartWorkersIfDeaf(); err != nil {
		return err
	}

	addRow := func(ctx context.Context) error {
		return r.execute(ctx, fmt.Sprintf("INSERT INTO views (id, n) VALUES (%d, 0)", posts))
	}
	for _, step := range []func(context.Context) error{r.drain, addRow, r.retryParked, r.checkViewsRetried, r.drain} {
		if err := insist(ctx, step); err != nil {
			r.verdict.wrong("not drained: %v", err)
			return errViolated
		}
	}

	kept := int64(0)
	for table, keys := range map[string][]string{"views": {"views"}, "hits": numbered("hits:", pages+rarePages), "queue": numbered("queue:", r.writers)} {
		want, err := r.readTallies(ctx, keys)
		if err != nil {
			return err
		}

		for _, n := range want {
			kept += n
		}

		if err := r.compareTable(ctx, table, want); err != nil {
			return err
		}
	}

	if err := r.judgeTickets(ctx); err != nil {
		return err
	}

	confirmed := r.confirmed.Load()
	if kept <= confirmed/2 || (r.take == oneServer && kept < confirmed) { // only a failover may lose confirmed writes
		r.verdict.wrong("ledger: Redis has kept %d of %d confirmed writes", kept, confirmed)
	}

	fmt.Fprintf(r.out, "%s, Redis as %s, seed %d: %d increments and entries confirmed to the writers, %d kept by Redis and compared\n",
		r.db, r.take, r.seed, confirmed, kept)
	return nil
}

// restartWorkersIfDeaf replaces the workers that do not answer the request of a drain.
func (r *takeRun) restartWorkersIfDeaf() (err error) {
	for _, s := range r.fleet.slots {
		if s.deaf {
			err = errors.Join(err, r.fleet.replace(s, false))
		}
	}

	return err
}

// insist repeats a step until it succeeds, because a fault may have broken connections or still be going on.
func insist(ctx context.Context, step func(context.Context) error) error {
	for end := time.Now().Add(drainWithin); ; {
		err := step(ctx)
		if err == nil || errors.Is(err, flush.ErrRestored) || errors.Is(err, flush.ErrEmptied) || time.Now().After(end) || pause(ctx, passEvery) != nil {
			return err
		}
	}
}

func (r *takeRun) execute(ctx context.Context, statement string) error {
	_, err := r.sql.ExecContext(ctx, statement)
	return err
}

func (r *takeRun) retryParked(ctx context.Context) error { return r.retrySome(ctx, -1) }

// checkViewsRetried fails while views are still parked. A drain can return before a requested retry has run.
func (r *takeRun) checkViewsRetried(ctx context.Context) error {
	var parked int
	err := r.sql.QueryRowContext(ctx, "SELECT count(*) FROM lockkeeper_parked WHERE redis_key = 'views'").Scan(&parked)
	if err != nil {
		return err
	}
	if parked > 0 {
		return fmt.Errorf("%d entries of views are still parked after their retry", parked)
	}
	return nil
}

// retrySome asks for a retry of n parked entries, or with -1 of all.
func (r *takeRun) retrySome(ctx context.Context, n int) error {
	var list []flush.Parked
	err := r.engine.EachParked(ctx, func(p flush.Parked) bool {
		list = append(list, p)
		return len(list) != n
	})
	if err == nil {
		_, err = r.engine.RetryParked(ctx, list...)
	}

	return err
}

func numbered(prefix string, n int) (keys []string) {
	for i := range n {
		keys = append(keys, prefix+strconv.Itoa(i))
	}

	return keys
}

// readTallies returns how many writes each row or queue has had.
func (r *takeRun) readTallies(ctx context.Context, keys []string) (map[string]int64, error) {
	counts := make(map[string]int64)
	for _, key := range keys {
		tally, err := r.client.HGetAll(ctx, tallyOf(key)).Result()
		if err != nil {
			return nil, err
		}

		for id, text := range tally {
			counts[id], _ = strconv.ParseInt(text, 10, 64) // HINCRBY has made it
		}

		if r.client.Exists(ctx, key).Val() > 0 {
			r.verdict.wrong("left over: Redis has %s after a drain", key)
		}
	}

	return counts, nil
}

func (r *takeRun) compareTable(ctx context.Context, table string, want map[string]int64) (err error) {
	got := make(map[string]int64)
	if table == "queue" {
		err = r.countEntries(ctx, got)
	} else {
		err = r.eachPair(ctx, "SELECT id, n FROM "+table, func(id string, n int64) { got[id] = n })
	}

	for id, n := range want {
		if got[id] < n {
			r.verdict.wrong("lost: %s %s has %d, want %d", table, id, got[id], n)
		}
	}

	for id, n := range got {
		if n > want[id] {
			r.verdict.wrong("doubled: %s %s has %d, want %d", table, id, n, want[id])
		}
	}

	return err
}

// countEntries counts the entries of each queue. The table must have them in their order and without a gap, except for
// the refused ones. Exactly these must be parked.
func (r *takeRun) countEntries(ctx context.Context, counts map[string]int64) error {
	last := make(map[string]int64)
	follows := func(queue string, n, want int64) {
		if n != want {
			r.verdict.wrong("order: %s has the entry %d after %d", queue, n, last[queue])
		}

		last[queue] = n
	}
	return errors.Join(
		r.eachPair(ctx, "SELECT writer, n FROM queue ORDER BY id", func(writer string, n int64) {
			next := last["queue:"+writer] + 1
			if next%refusedEvery == 0 {
				next++
			}

			follows("queue:"+writer, n, next)
			counts[writer]++
		}),
		r.eachPair(ctx, "SELECT redis_key, value FROM lockkeeper_parked ORDER BY id", func(key string, n int64) {
			follows("parked "+key, n, last["parked "+key]+refusedEvery)
			counts[strings.TrimPrefix(key, "queue:")]++
		}))
}

func (r *takeRun) eachPair(ctx context.Context, query string, visit func(name string, n int64)) error {
	found, err := r.sql.QueryContext(ctx, query)
	if err != nil {
		return err
	}
	defer found.Close()

	for found.Next() {
		var name string
		var n int64
		if err := found.Scan(&name, &n); err != nil {
			return err
		}

		visit(name, n)
	}

	return found.Err()
}
