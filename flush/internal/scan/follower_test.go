package scan_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// The repair scans of these tests are ten minutes apart. So a row that changes after awaitFollowing proves a report of
// Redis, or a scan for a gap. The classes of notifications:
// https://redis.io/docs/latest/develop/pubsub/keyspace-notifications/#configuration

func redisWithNotifications(t *testing.T, classes string) *redis.Client {
	rdb := flushtest.StartRedis(t)
	require.NoError(t, rdb.ConfigSet(t.Context(), "notify-keyspace-events", classes).Err())
	return rdb
}

// awaitFollow waits until the active process reports a state.
func awaitFollow(w *flushtest.Env, what string, isReached func(f flush.FollowState) bool) {
	w.T.Helper()
	w.WaitForStatus(what, func(s flush.Status) bool {
		return len(s.Members) > 0 && s.Members[0].Follow != nil && isReached(*s.Members[0].Follow)
	})
}

func awaitFollowing(w *flushtest.Env, method string) {
	w.T.Helper()
	awaitFollow(w, "it follows by "+method+" without a gap", func(f flush.FollowState) bool { return f.Method == method && f.Gap == "" })
}

func TestFollowUsesWhatTheServerOffers(t *testing.T) {
	t.Parallel()
	for classes, method := range map[string]string{"KA": "notifications", "Egh": "notifications", "": "tracking", "KEg$x": "tracking"} {
		t.Run(classes, func(t *testing.T) {
			t.Parallel()
			w := flushtest.NewEnv(t, redisWithNotifications(t, classes), flushtest.FollowedPlayers(nil))
			if classes == "Egh" && expiresFieldsAsKeys(w) {
				method = "tracking"
			}
			before := fmt.Sprint(w.Do("CONFIG", "GET", "notify-keyspace-events"))
			w.Do("HSET", "player:1", "name", "before", "points", 1)
			w.StartWorker("a", w.Sink, func(cfg *flush.Config) { cfg.Interval = time.Hour })
			awaitFollowing(w, method)
			w.Do("HSET", "player:2", "name", "after", "points", 2)
			w.Do("HINCRBY", "player:1", "points", 10)
			w.WaitForRows(flushtest.SelectPlayers, "1 before 11;2 after 2")
			if after := fmt.Sprint(w.Do("CONFIG", "GET", "notify-keyspace-events")); after != before {
				t.Errorf("the server's setting was %s, and is %s", before, after)
			}
		})
	}
}

// expiresFieldsAsKeys reports whether the server is a Valkey that has TTLs for fields. It reports them in the class x:
// https://valkey.io/topics/notifications/
func expiresFieldsAsKeys(w *flushtest.Env) bool {
	return hasFieldTTLs(w) && strings.Contains(w.Do("INFO", "server").(string), "valkey_version:")
}

func hasFieldTTLs(w *flushtest.Env) bool {
	return w.Redis.Do(w.T.Context(), "HPEXPIRE", "none", 1, "FIELDS", 1, "none").Err() == nil
}

func TestFollowHearsOfExpiredFields(t *testing.T) {
	t.Parallel()
	for _, classes := range []string{"Kgh", "Kghx"} {
		t.Run(classes, func(t *testing.T) {
			w := flushtest.NewEnv(t, redisWithNotifications(t, classes), flushtest.FollowedPlayers(nil))
			if !hasFieldTTLs(w) {
				t.Skip("the server has no TTLs for fields; make test-all runs newer ones")
			}
			w.Do("HSET", "player:1", "name", "Ann", "points", 1)
			w.StartWorker("a", w.Sink, nil)
			awaitFollow(w, "it has no gap", func(f flush.FollowState) bool { return f.Gap == "" })
			w.WaitForRows("SELECT count(name) FROM player", "1")
			w.Do("HPEXPIRE", "player:1", 500, "FIELDS", 1, "name") // after the batch for this command has read the key
			w.WaitForRows("SELECT count(name) FROM player", "0")
		})
	}
}

// awaitEarlierChanges returns when the changes before it are flushed: it changes a key, and waits for its row.
func awaitEarlierChanges(w *flushtest.Env, points int) {
	w.T.Helper()
	w.Do("HSET", "player:0", "points", points)
	w.WaitForRows("SELECT score FROM player WHERE id = 0", fmt.Sprint(points))
	w.WaitForStatus("no mark is left", flushtest.IsFlushed)
}

func TestFollowSaysThatItMissesExpiredFields(t *testing.T) {
	t.Parallel()
	w := flushtest.NewEnv(t, redisWithNotifications(t, "Kgh"), flushtest.FollowedPlayers(nil))
	if !expiresFieldsAsKeys(w) {
		t.Skip("make test-all runs Valkey 9")
	}
	w.Do("ACL", "SETUSER", "default", "-client|tracking")
	w.StartWorker("a", w.Sink, nil).WaitForLog("add x to notify-keyspace-events")
	awaitFollow(w, "it names the expired fields", func(f flush.FollowState) bool {
		return f.Method == "notifications" && f.Gap == "" && strings.Contains(f.Unheard, "expired hash fields")
	})
	awaitEarlierChanges(w, 1)
	w.Do("CONFIG", "SET", "notify-keyspace-events", "Kghx")
	awaitFollow(w, "it hears all", func(f flush.FollowState) bool { return f == flush.FollowState{Method: "notifications"} })
}

func TestFollowScansWithoutTheRights(t *testing.T) {
	t.Parallel()
	w := flushtest.NewEnv(t, redisWithNotifications(t, "KA"), flushtest.FollowedPlayers(nil))
	w.Do("ACL", "SETUSER", "default", "-psubscribe", "-client|tracking")
	w.StartWorker("a", w.Sink, nil)
	awaitFollow(w, "it names both refusals", func(f flush.FollowState) bool {
		return f.Method == flush.FollowsByScan && strings.Contains(f.Gap, "'psubscribe'") && strings.Contains(f.Gap, "'client|tracking'")
	})
	awaitEarlierChanges(w, 1)
	awaitEarlierChanges(w, 2)
	w.Do("ACL", "SETUSER", "default", "+psubscribe")
	awaitFollowing(w, "notifications")
}

// Each gap comes in one transaction with a change, so that Redis does not report it.
func TestFollowScansAfterAGap(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		classes, before, after string
		gap                    []any
	}{
		"notifications end": {"KA", "notifications", "notifications", []any{"CLIENT", "KILL", "TYPE", "pubsub"}},
		"switched off":      {"KA", "notifications", "tracking", []any{"CONFIG", "SET", "notify-keyspace-events", ""}},
		// The server limits the output buffer of this type of client, so a stopped worker can't fill its memory.
		"tracking ends": {"", "tracking", "tracking", []any{"CLIENT", "KILL", "TYPE", "pubsub"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := flushtest.NewEnv(t, redisWithNotifications(t, c.classes), flushtest.FollowedPlayers(nil))
			worker := w.StartWorker("a", w.Sink, nil)
			awaitFollowing(w, c.before)
			w.DoInTransaction(func(tx redis.Pipeliner) {
				tx.Do(t.Context(), c.gap...)
				tx.HSet(t.Context(), "player:1", "name", "unheard", "points", 1)
			})
			w.WaitForRows(flushtest.SelectPlayers, "1 unheard 1")
			awaitFollowing(w, c.after)
			worker.WaitForLog("change capture is unavailable")
		})
	}
}

func TestFollowScansWhenItsBufferIsFull(t *testing.T) {
	t.Parallel()
	m := flushtest.FollowedPlayers(nil)
	m.Keys = "player:{padding}:{id}"
	w := flushtest.NewEnv(t, redisWithNotifications(t, ""), m)
	w.StartWorker("a", w.Sink, nil)
	awaitFollowing(w, "tracking")
	// Redis reports the writes of a script in one message, so their names fill the buffer at once.
	w.Do("EVAL", `local padding = string.rep('x', 2^20)
		for i = 1, 12 do redis.call('HSET', 'player:' .. padding .. ':' .. i, 'points', 1) end`, 0)
	w.WaitForRows(flushtest.SelectScoreSum, "12 12")
}

func TestFollowDeletesOnlyWhatTheMappingAllows(t *testing.T) {
	t.Parallel()
	const ids = "SELECT id FROM player WHERE id > 0 ORDER BY id"
	for name, c := range map[string]struct {
		change                func(m *flush.Mapping)
		afterOne, afterOthers string
	}{
		"by default":      {nil, "1;2;3;4;9", "1;2;3;4;9"},
		"missing: delete": {func(m *flush.Mapping) { m.Missing = flush.Delete }, "2;3;4;9", "9"},
		"a share":         {func(m *flush.Mapping) { m.ScanDeletes = 0.3 }, "2;3;4;9", "2;3;4;9"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := flushtest.NewEnv(t, redisWithNotifications(t, "KA"), flushtest.FollowedPlayers(c.change))
			for id := range 5 {
				w.Do("HSET", fmt.Sprint("player:", id), "points", 0)
			}
			_, err := w.DB.Exec("INSERT INTO player (id, lockkeeper_version) VALUES (9, 0)")
			require.NoError(t, err)
			w.StartWorker("a", w.Sink, nil)
			awaitFollowing(w, "notifications")
			awaitEarlierChanges(w, 1)
			w.Do("EVAL", "redis.call('SELECT', 1) return redis.call('HSET', 'player:9', 'points', 1)", 0) // another database
			w.Do("PEXPIRE", "player:1", 1)
			w.WaitFor("the key expires", func() bool { return w.Do("EXISTS", "player:1") == int64(0) })
			awaitEarlierChanges(w, 2)
			w.WaitForRows(ids, c.afterOne)
			w.Do("DEL", "player:2", "player:3", "player:4")
			awaitEarlierChanges(w, 3)
			awaitEarlierChanges(w, 4)
			w.WaitForRows(ids, c.afterOthers)
			if name == "a share" {
				awaitFollow(w, "it shows the deletes that wait", func(f flush.FollowState) bool { return strings.Contains(f.Gap, "have disappeared") })
			}
		})
	}
}

func TestFollowDeletesWhatDisappearedInAGap(t *testing.T) {
	t.Parallel()
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.FollowedPlayers(func(m *flush.Mapping) { m.Missing = flush.Delete }))
	first := w.StartWorker("a", w.Sink, nil)
	awaitEarlierChanges(w, 1)
	first.Stop()
	w.Do("DEL", "player:0")
	w.StartWorker("b", w.Sink, nil)
	w.WaitForRows(flushtest.SelectPlayers, "")
}

func followedCounters() []flush.Mapping {
	id := []flush.Column{{Name: "id", Type: flush.Int64}}
	return []flush.Mapping{
		{Keys: "views:{id}", Source: flush.Strings, Take: true, Follow: true, Table: "views", Create: true, Key: id,
			Columns: []flush.Column{{Name: "n", Type: flush.Int64, Merge: flush.Add}}},
		{Keys: "board", Source: flush.SortedSets, Each: &flush.Each{Name: "{id}"}, Follow: true, Table: "board", Create: true, Key: id,
			Columns: []flush.Column{{Name: "points", Field: "score", Type: flush.Int64}}},
	}
}

func TestFollowWithTakeAndEach(t *testing.T) {
	t.Parallel()
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), followedCounters()...)
	w.StartWorker("a", w.Sink, nil)
	awaitFollowing(w, "tracking")
	for n := 1; n <= 3; n++ {
		w.Do("INCRBY", "views:7", 5)
		w.Do("ZINCRBY", "board", 2, 7)
		w.WaitForRows("SELECT n, points FROM views, board", fmt.Sprint(5*n, " ", 2*n))
	}
	if left := w.Do("EXISTS", "views:7"); left != int64(0) {
		t.Error("the counter is still in Redis")
	}
}

// Each primary reports its keys in its own way, and a slot that moves is a gap.
func TestFollowOnCluster(t *testing.T) {
	t.Parallel()
	c := flushtest.StartCluster(t)
	c.Nodes[1].Do(t, "CONFIG", "SET", "notify-keyspace-events", "KA")
	w := flushtest.NewEnv(t, c.Client, flushtest.FollowedPlayers(nil))
	worker := w.StartWorker("a", w.Sink, nil)
	awaitFollowing(w, "notifications and tracking")
	for id := range 30 {
		w.Do("HSET", fmt.Sprint("player:", id), "points", 1)
	}
	w.WaitForRows(flushtest.SelectScoreSum, "30 30")
	redistest.ClusterOf(t, c.Nodes).MoveSlot("player:1", c.Nodes[(c.NodeOf("player:1")+1)%3])
	worker.WaitForLog("change capture is unavailable")
	awaitFollowing(w, "notifications and tracking")
	w.Do("HINCRBY", "player:1", "points", 1)
	w.WaitForRows(flushtest.SelectScoreSum, "30 31")
}
