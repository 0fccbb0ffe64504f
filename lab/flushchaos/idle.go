package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/lab/rig"
)

// In the episode idle, the job also polls a leaderboard and a hash of counters, which are large enough for the worker
// to skip those polls.
const (
	idleEntries  = 2000
	idleInterval = time.Second

	// idleDeadline is shorter than the 60 intervals after which a repair poll would hide a missed change.
	idleDeadline = 40 * idleInterval

	idleBoard    = "idle-board"
	idleCounters = "idle-counters"
)

func idleMappings() []flush.Mapping {
	id := []flush.Column{{Name: "id", Type: flush.Int64}}
	return []flush.Mapping{
		{
			Keys: idleBoard, Source: flush.SortedSets, Each: &flush.Each{Name: "{id}"}, Recheck: time.Hour, Missing: flush.Delete,
			Table: "idle_board", Create: true, Key: id, Columns: []flush.Column{{Name: "n", Field: "score", Type: flush.Int64}},
		},
		{
			Keys: idleCounters, Each: &flush.Each{Name: "post_{id}"}, Take: true,
			Table: "idle_counters", Create: true, Key: id, Columns: []flush.Column{{Name: "n", Type: flush.Int64, Merge: flush.Add}},
		},
	}
}

// changeWhileIdle lets the job become idle several times, and then changes its keys during a fault. The rows must
// follow without a drain.
func (r *run) changeWhileIdle(ctx context.Context) error {
	if err := r.startIdleJob(ctx); err != nil {
		return err
	}

	n := r.newNemesis(0)
	others := []func(redis.Pipeliner) error{
		func(redis.Pipeliner) error { n.active().Redis.ResetConnections(); return nil },
		func(redis.Pipeliner) error { return n.killActive(ctx) },
		func(redis.Pipeliner) error { return n.restartRedis(ctx) },
	}
	// Each fault can add commands to the transaction that has the changes.
	faults := []func(redis.Pipeliner) error{
		func(redis.Pipeliner) error { return nil },
		func(tx redis.Pipeliner) error { return tx.Do(ctx, "CLIENT", "KILL", "TYPE", "pubsub").Err() },
		others[r.rng.IntN(len(others))],
	}
	for i, strike := range faults {
		if err := r.awaitSkippedPolls(ctx); err != nil {
			return err
		}

		tx := r.rdb.TxPipeline()
		if err := strike(tx); err != nil {
			return err
		}
		tx.ZRem(ctx, idleBoard, 1+i)
		tx.HIncrBy(ctx, idleCounters, "post_1", 1)
		if _, err := tx.Exec(ctx); err != nil {
			return err
		}

		if err := r.awaitIdleRows(ctx, 1+i); err != nil {
			return err
		}
	}

	return errors.Join(r.restartWorkers(ctx, edit{}), r.rdb.Del(ctx, idleBoard, idleCounters).Err())
}

func (r *run) startIdleJob(ctx context.Context) error {
	sink, err := flush.NewSQL(r.sql, r.db.Kind, idleMappings())
	if err != nil {
		return err
	}

	const fill = `for i = 1, ARGV[1] do
  redis.call('ZADD', KEYS[1], 1, i)
  redis.call('HSET', KEYS[2], 'page_' .. i, 1)
end
return 1`
	err = errors.Join(sink.Migrate(ctx), r.rdb.Eval(ctx, fill, []string{idleBoard, idleCounters}, idleEntries).Err())
	if err != nil {
		return err
	}
	if err := r.restartWorkers(ctx, edit{AddsIdleMappings: true}); err != nil {
		return err
	}
	return r.awaitIdleRows(ctx, 0)
}

// awaitSkippedPolls waits until a worker tracks keys, and hasn't read the leaderboard for three intervals.
func (r *run) awaitSkippedPolls(ctx context.Context) error {
	version, err := rig.RedisVersion(ctx)
	if err != nil || strings.HasPrefix(version, "6.") { // with Redis 6, the worker keeps polling
		return err
	}

	readStats := func() string { return r.rdb.InfoMap(ctx, "commandstats").Item("Commandstats", "cmdstat_zscan") }
	err = insist(ctx, func(ctx context.Context) error {
		before := readStats()
		if err := pause(ctx, 3*idleInterval); err != nil {
			return err
		}
		if readStats() != before || !strings.Contains(r.rdb.ClientList(ctx).Val(), "flags=PtB") {
			return errors.New("the worker keeps polling")
		}
		return nil
	})
	if err != nil {
		r.verdict.wrong("not idle: %v", err)
	}
	return r.verdict.asError()
}

// awaitIdleRows waits until the tables show a number of removals and increments.
func (r *run) awaitIdleRows(ctx context.Context, changes int) error {
	const query = "SELECT (SELECT count(*) FROM idle_board), (SELECT coalesce(sum(n), 0) FROM idle_counters)"
	for end := time.Now().Add(idleDeadline); ; {
		var members, views int
		if err := r.sql.QueryRowContext(ctx, query).Scan(&members, &views); err != nil {
			return fmt.Errorf("read the idle tables: %w", err)
		}
		if members == idleEntries-changes && views == changes {
			return nil
		}
		if time.Now().After(end) {
			r.verdict.wrong("missed: %d members and %d views after %d changes in an idle job", members, views, changes)
			return errViolated
		}
		_ = pause(ctx, 4*passEvery) // the next query fails if ctx has ended
	}
}
