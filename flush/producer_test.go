package flush_test

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

func TestProducerDoRunsCommandAndMarksKey(t *testing.T) {
	t.Parallel()
	flushtest.ForEachRedis(t, func(t *testing.T, env *flushtest.Env) {
		for want := int64(10); want <= 30; want += 10 {
			got, err := env.Producer.Do(t.Context(), "player:7", "HINCRBY", "points", "10")
			assert.NoError(t, err)
			assert.Equal[any](t, got, want)
		}
		env.RunPass()
		env.AssertRows(flushtest.SelectPlayers, "7 - 30")

		unlinked, err := env.Producer.Do(t.Context(), "player:7", "unlink")
		assert.NoError(t, err)
		assert.Equal[any](t, unlinked, int64(1))
		env.AssertStats(env.RunPass(), flush.Stats{Keys: 1, Deletes: 1})

		// A key is marked even if the command fails. One flush too many does no harm.
		env.SetMarked("player:8", "name", "Hal", "points", "x")
		_, err = env.Producer.Do(t.Context(), "player:8", "HINCRBY", "points", "1")
		var reply *lockkeeper.ReplyError
		assert.True(t, errors.As(err, &reply), "HINCRBY of text must return a ReplyError", err)

		_, err = env.Producer.Do(t.Context(), "", "DEL")
		assert.Error(t, err, "empty key")
		_, err = env.Producer.Do(t.Context(), "player:1", "")
		assert.Error(t, err, "empty command")
		assert.Error(t, env.Producer.Set(t.Context(), "player:1", "name"), "field without a value")
	})
}

func TestMarkScriptWorksWithoutProducer(t *testing.T) {
	t.Parallel()
	flushtest.ForEachRedis(t, func(t *testing.T, env *flushtest.Env) {
		eval := func(args ...any) any {
			keys := env.Keys().Mark("player:5")
			head := []any{"EVAL", flush.MarkScript(), "4", keys[0], keys[1], keys[2], keys[3]}
			return env.Do(append(head, args...)...)
		}

		assert.Equal[any](t, eval("U", "HSET", "name", "Eve", "points", "50"), int64(2))
		env.RunPass()
		env.AssertRows(flushtest.SelectPlayers, "5 Eve 50")

		assert.Equal[any](t, eval("U", "HINCRBY", "points", "1"), int64(51))
		env.RunPass()
		env.AssertRows(flushtest.SelectPlayers, "5 Eve 51")

		assert.Equal[any](t, eval("D", "DEL"), int64(1))
		env.AssertStats(env.RunPass(), flush.Stats{Keys: 1, Deletes: 1})
		env.AssertRows(flushtest.SelectPlayers, "")

		if want := "lockkeeper:flush:{players}:"; !strings.HasPrefix(env.Keys().Mark("player:5")[1], want) {
			t.Errorf("got the keys %q, want the prefix %q", env.Keys(), want)
		}
	})
}

func TestMarkScriptRejectsUnknownOperation(t *testing.T) {
	t.Parallel()
	flushtest.ForEachRedis(t, func(t *testing.T, env *flushtest.Env) {
		keys := env.Keys().Mark("player:1")
		for _, op := range []string{"", "d", "X"} {
			err := env.Redis.Eval(t.Context(), flush.MarkScript(), keys, op, "HSET", "name", "x").Err()
			assert.ErrorContains(t, err, "U or D", op)
		}

		assert.Equal(t, env.Redis.DBSize(t.Context()).Val(), 0, "nothing may be written")
	})
}

// They would change a key without marking it as dirty.
func TestProducerRejectsMultiKeyCommands(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t))
	for _, command := range [][]string{
		{"rename", "player:2"},
		{"SMOVE", "b", "m"},
		{"DEL", "player:2"},
		{"SORT", "ALPHA", "store", "player:2"},
		{"MSET", "v", "player:2", "v"},
	} {
		_, err := env.Producer.Do(t.Context(), "player:1", command[0], command[1:]...)
		assert.ErrorContains(t, err, "another key", command)
	}
	env.AssertDirtyAndParked(0, 0)
}

// Redis deletes a collection together with its last element.
func TestRemovingLastElementDeletesRows(t *testing.T) {
	t.Parallel()
	flushtest.ForEachRedis(t, func(t *testing.T, env *flushtest.Env) {
		env.DoMarked("player:1:set", "SADD", "a", "b")
		env.DoMarked("player:1:hash", "HSET", "name", "Ann")
		env.RunPass()
		env.AssertRows("SELECT count(*) FROM player_set", "2")

		env.DoMarked("player:1:set", "SREM", "a")
		env.RunPass()
		env.AssertRows("SELECT member FROM player_set", "b")

		env.DoMarked("player:1:set", "SREM", "b")
		env.DoMarked("player:1:hash", "HDEL", "name")
		env.AssertStats(env.RunPass(), flush.Stats{Keys: 2, Deletes: 2})
		env.AssertRows("SELECT count(*) FROM player_set", "0")
		env.AssertRows("SELECT count(*) FROM player_hash", "0")
	}, flushtest.PlayerKeysOfEachType()...)
}

func TestEmptiedKeyLosesRowsButExpiredKeyKeepsThem(t *testing.T) {
	t.Parallel()
	flushtest.ForEachRedis(t, func(t *testing.T, env *flushtest.Env) {
		s := env.NewSession()
		env.DoMarked("tags:1", "SADD", "a")
		env.DoMarked("queue:1", "RPUSH", "a")
		env.DoMarked("board:1", "ZADD", "1", "1")
		env.DoMarked("tags:2", "SADD", "a")
		env.RunPassWith(s)

		env.DoMarked("tags:1", "SREM", "a")
		env.DoMarked("queue:1", "LPOP")
		env.DoMarked("board:1", "ZREM", "1")
		env.DoMarked("tags:2", "SADD", "b")
		env.Do("DEL", "tags:2") // no mark, as if it had expired

		env.AssertStats(env.RunPassWith(s), flush.Stats{Keys: 4, Deletes: 3, Missing: 1})
		env.AssertTables(map[string]string{"id, tag FROM tag": "2 a", "id FROM queue": "", "id FROM board": ""})
	}, flushtest.AllSources()...)
}

// A command that changes nothing doesn't turn a recorded delete into an update.
func TestRecordedDeleteStays(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t))
	for name, after := range map[string]func(){
		"a command without effect":  func() { env.DoMarked("player:1", "EXPIRE", "100") },
		"a mark in the changed set": func() { env.Do("SADD", env.Keys().Changed, "player:1") },
	} {
		env.SetMarked("player:1", "name", "Ann")
		env.RunPass()

		env.DeleteMarked("player:1")
		after()

		env.AssertStats(env.RunPass(), flush.Stats{Keys: 1, Deletes: 1})
		env.AssertRows(flushtest.SelectPlayers, "")
		require.False(t, t.Failed(), "the delete must survive "+name)
	}

	// A new value after the delete counts.
	env.DeleteMarked("player:1")
	env.SetMarked("player:1", "name", "Amy")
	env.AssertStats(env.RunPass(), flush.Stats{Keys: 1, Upserts: 1})
	env.AssertRows(flushtest.SelectPlayers, "1 Amy -")
}

func TestApplicationCanMarkKeysInItsOwnTransaction(t *testing.T) {
	t.Parallel()
	flushtest.ForEachRedis(t, func(t *testing.T, env *flushtest.Env) {
		s := env.NewSession()
		keys := env.Keys()
		ctx := t.Context()

		env.DoInTransaction(func(p redis.Pipeliner) {
			p.HSet(ctx, "player:1", "name", "Ann")
			p.HSet(ctx, "player:2", "name", "Bob")
			p.RPush(ctx, "queue:1", "x")
			p.SAdd(ctx, keys.Changed, "player:1", "player:2", "queue:1")
		})
		require.Equal[any](t, env.Do("SCARD", keys.Changed), int64(3))
		st, err := env.NewEngine(env.Conn, nil).Status(ctx)
		assert.NoError(t, err)
		assert.Equal(t, st.Dirty, 3)
		env.AssertStats(env.RunPassWith(s), flush.Stats{Keys: 3, Upserts: 3})
		env.AssertDirtyAndParked(0, 0)

		env.DoInTransaction(func(p redis.Pipeliner) {
			p.Del(ctx, "player:1", "queue:1")
			p.SAdd(ctx, keys.Deleted, "player:1", "queue:1")
			p.HSet(ctx, "player:2", "points", "2")
			p.SAdd(ctx, keys.Deleted, "player:2") // in deleted, but it exists
			p.SAdd(ctx, keys.Changed, "player:3") // in changed, but it does not exist
		})
		env.AssertStats(env.RunPassWith(s), flush.Stats{Keys: 4, Upserts: 1, Deletes: 2, Missing: 1})
		env.AssertRows(flushtest.SelectPlayers, "2 Bob 2")
		env.AssertRows("SELECT id FROM queue", "")

		// A key in both sets, in either order: what counts is whether it exists.
		env.DoInTransaction(func(p redis.Pipeliner) {
			p.Del(ctx, "player:2")
			p.SAdd(ctx, keys.Deleted, "player:2", "player:4")
			p.SAdd(ctx, keys.Changed, "player:2", "player:4")
			p.HSet(ctx, "player:4", "name", "Dan")
		})
		env.AssertStats(env.RunPassWith(s), flush.Stats{Keys: 2, Upserts: 1, Deletes: 1})
		env.AssertRows(flushtest.SelectPlayers, "4 Dan -")
		env.AssertDirtyAndParked(0, 0)

		// One pass flushes more keys than fit into one request.
		const many = 1100
		env.DoInTransaction(func(p redis.Pipeliner) {
			for i := range many {
				key := fmt.Sprintf("player:%d", 100+i)
				p.HSet(ctx, key, "points", i)
				p.SAdd(ctx, keys.Changed, key)
			}
		})
		env.AssertStats(env.RunPassWith(s), flush.Stats{Keys: many, Upserts: many})
		wantCountAndSum := fmt.Sprint(many, many*(many-1)/2)
		env.AssertRows("SELECT count(*), sum(score) FROM player WHERE id >= 100", wantCountAndSum)
	}, flushtest.AllSources()...)
}

// While a slot moves, Redis refuses a script unless one node has all of its keys, and refuses a command in a script
// on a key that the script has deleted. Writes and deletes get their marks all the same.
func TestMarksWhileTheSlotMoves(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "the move of a slot")
	cluster := &flushtest.Cluster{Nodes: redistest.StartCluster(t, 3, 0)}
	cluster.Client = redis.NewClusterClient(&redis.ClusterOptions{
		Addrs: []string{cluster.Nodes[0].Addr()}, ReadTimeout: flushtest.Timeout, DialTimeout: flushtest.Timeout,
	})
	defer cluster.Client.Close()
	env := flushtest.NewEnv(t, cluster.Client, flushtest.TaggedPlayers())
	for i := range 3 {
		env.SetMarked(flushtest.TaggedPrefix+strconv.Itoa(i), "name", "n", "points", "1")
	}
	s := env.NewSession()
	env.RunPassWith(s)
	env.SetMarked(flushtest.TaggedPrefix+"0", "points", "2") // now all keys of the script exist

	slot := strconv.Itoa(int(script.Slot(flushtest.TaggedPrefix)))
	owner := cluster.NodeOf(flushtest.TaggedPrefix)
	from, to := cluster.Nodes[owner], cluster.Nodes[(owner+1)%3]
	to.Do(t, "CLUSTER", "SETSLOT", slot, "IMPORTING", from.Do(t, "CLUSTER", "MYID").(string))
	from.Do(t, "CLUSTER", "SETSLOT", slot, "MIGRATING", to.Do(t, "CLUSTER", "MYID").(string))
	env.DeleteMarked(flushtest.TaggedPrefix + "1")
	written := make(chan error, 1)
	go func() {
		written <- env.Producer.Set(t.Context(), flushtest.TaggedPrefix+"3", "name", "new", "points", "3")
	}()
	cluster.MoveSlot(t, flushtest.TaggedPrefix, func() {
		env.DeleteMarked(flushtest.TaggedPrefix + "2")
		redistest.WaitFor(t, "the new key is refused", func() bool {
			errorStats := from.Do(t, "INFO", "errorstats").(string) + to.Do(t, "INFO", "errorstats").(string)
			return strings.Contains(errorStats, "TRYAGAIN")
		})
	})

	require.NoError(t, <-written)
	env.RunPassWith(s)
	env.AssertRows(flushtest.SelectPlayers, "0 n 2;3 new 3")
}
