package scan_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// In these tests, repair scans are ten minutes apart. A row that changes after awaitFollowing therefore proves that
// Redis sent a notification, or that a gap triggered a scan. The notification classes are listed at
// https://redis.io/docs/latest/develop/pubsub/keyspace-notifications/#configuration

func redisWithNotifications(t *testing.T, classes string) *redis.Client {
	rdb := flushtest.StartRedis(t)
	require.NoError(t, rdb.ConfigSet(t.Context(), "notify-keyspace-events", classes).Err())
	return rdb
}

// awaitFollowState waits until the active worker's change capture satisfies isReached.
func awaitFollowState(env *flushtest.Env, what string, isReached func(f flush.FollowState) bool) {
	env.T.Helper()
	env.WaitForStatus(what, func(s flush.Status) bool {
		return len(s.Members) > 0 && s.Members[0].Follow != nil && isReached(*s.Members[0].Follow)
	})
}

func awaitFollowing(env *flushtest.Env, method string) {
	env.T.Helper()
	awaitFollowState(env, "it follows by "+method+" without a gap", func(f flush.FollowState) bool {
		return f.Method == method && f.Gap == ""
	})
}

func TestFollowUsesWhatTheServerOffers(t *testing.T) {
	t.Parallel()
	for classes, method := range map[string]string{
		"KA":    "notifications",
		"Egh":   "notifications",
		"":      "tracking",
		"KEg$x": "tracking",
	} {
		t.Run(classes, func(t *testing.T) {
			t.Parallel()
			env := flushtest.NewEnv(t, redisWithNotifications(t, classes), flushtest.FollowedPlayers(nil))
			if classes == "Egh" && expiresFieldsAsKeys(env) {
				method = "tracking"
			}
			before := fmt.Sprint(env.Do("CONFIG", "GET", "notify-keyspace-events"))
			env.Do("HSET", "player:1", "name", "before", "points", 1)

			env.StartWorker("a", env.Sink, func(cfg *flush.Config) { cfg.Interval = time.Hour })
			awaitFollowing(env, method)
			env.Do("HSET", "player:2", "name", "after", "points", 2)
			env.Do("HINCRBY", "player:1", "points", 10)

			env.WaitForRows(flushtest.SelectPlayers, "1 before 11;2 after 2")
			env.AssertReply(before, "CONFIG", "GET", "notify-keyspace-events")
		})
	}
}

// expiresFieldsAsKeys reports whether the server is a Valkey that has TTLs for fields. It reports them in the class x:
// https://valkey.io/topics/notifications/
func expiresFieldsAsKeys(env *flushtest.Env) bool {
	return hasFieldTTLs(env) && strings.Contains(env.Do("INFO", "server").(string), "valkey_version:")
}

func hasFieldTTLs(env *flushtest.Env) bool {
	return env.Redis.Do(env.T.Context(), "HPEXPIRE", "none", 1, "FIELDS", 1, "none").Err() == nil
}

func TestFollowCapturesExpiredFields(t *testing.T) {
	t.Parallel()
	for _, classes := range []string{"Kgh", "Kghx"} {
		t.Run(classes, func(t *testing.T) {
			env := flushtest.NewEnv(t, redisWithNotifications(t, classes), flushtest.FollowedPlayers(nil))
			if !hasFieldTTLs(env) {
				t.Skip("the server has no TTLs for fields; make test-all runs newer ones")
			}
			env.Do("HSET", "player:1", "name", "Ann", "points", 1)
			env.StartWorker("a", env.Sink, nil)
			awaitFollowState(env, "it has no gap", func(f flush.FollowState) bool { return f.Gap == "" })
			env.WaitForRows("SELECT count(name) FROM player", "1")

			env.Do("HPEXPIRE", "player:1", 500, "FIELDS", 1, "name") // after the batch for this command has read the key
			env.WaitForRows("SELECT count(name) FROM player", "0")
		})
	}
}

// awaitEarlierChanges returns when the changes before it are flushed: it changes a key, and waits for its row.
func awaitEarlierChanges(env *flushtest.Env, points int) {
	env.T.Helper()
	env.Do("HSET", "player:0", "points", points)
	env.WaitForRows("SELECT score FROM player WHERE id = 0", fmt.Sprint(points))
	env.WaitForStatus("no mark is left", flushtest.IsFlushed)
}

func TestFollowReportsThatItMissesExpiredFields(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, redisWithNotifications(t, "Kgh"), flushtest.FollowedPlayers(nil))
	if !expiresFieldsAsKeys(env) {
		t.Skip("make test-all runs Valkey 9")
	}

	env.Do("ACL", "SETUSER", "default", "-client|tracking")
	env.StartWorker("a", env.Sink, nil).WaitForLog("add x to notify-keyspace-events")
	awaitFollowState(env, "it names the expired fields", func(f flush.FollowState) bool {
		return f.Method == "notifications" && f.Gap == "" && strings.Contains(f.Unheard, "expired hash fields")
	})
	awaitEarlierChanges(env, 1)

	env.Do("CONFIG", "SET", "notify-keyspace-events", "Kghx")
	awaitFollowState(env, "it captures every change", func(f flush.FollowState) bool {
		return f == flush.FollowState{Method: "notifications"}
	})
}

func TestFollowFallsBackToScansWithoutPermissions(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, redisWithNotifications(t, "KA"), flushtest.FollowedPlayers(nil))
	tracking := redistest.ACLName(t, "client|tracking")

	env.Do("ACL", "SETUSER", "default", "-psubscribe", "-"+tracking)
	env.StartWorker("a", env.Sink, nil)
	awaitFollowState(env, "it names both denied commands", func(f flush.FollowState) bool {
		return f.Method == flush.FollowsByScan &&
			strings.Contains(f.Gap, "'psubscribe'") && strings.Contains(f.Gap, "'"+tracking+"'")
	})
	awaitEarlierChanges(env, 1)
	awaitEarlierChanges(env, 2)

	env.Do("ACL", "SETUSER", "default", "+psubscribe")
	awaitFollowing(env, "notifications")
}

// Each gap comes in one transaction with a change, so that Redis does not report it.
func TestFollowScansAfterAGap(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		classes, before, after string
		gap                    []any
	}{
		"notifications end": {
			classes: "KA", before: "notifications", after: "notifications",
			gap: []any{"CLIENT", "KILL", "TYPE", "pubsub"},
		},
		"switched off": {
			classes: "KA", before: "notifications", after: "tracking",
			gap: []any{"CONFIG", "SET", "notify-keyspace-events", ""},
		},
		// The server limits the output buffer of this type of client, so a stopped worker can't fill its memory.
		"tracking ends": {before: "tracking", after: "tracking", gap: []any{"CLIENT", "KILL", "TYPE", "pubsub"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			env := flushtest.NewEnv(t, redisWithNotifications(t, tt.classes), flushtest.FollowedPlayers(nil))
			worker := env.StartWorker("a", env.Sink, nil)
			awaitFollowing(env, tt.before)

			env.DoInTransaction(func(tx redis.Pipeliner) {
				tx.Do(t.Context(), tt.gap...)
				tx.HSet(t.Context(), "player:1", "name", "unheard", "points", 1)
			})

			env.WaitForRows(flushtest.SelectPlayers, "1 unheard 1")
			awaitFollowing(env, tt.after)
			worker.WaitForLog("change capture is unavailable")
		})
	}
}

func TestFollowScansWhenItsBufferIsFull(t *testing.T) {
	t.Parallel()
	m := flushtest.FollowedPlayers(nil)
	m.Keys = "player:{padding}:{id}"
	env := flushtest.NewEnv(t, redisWithNotifications(t, ""), m)
	env.StartWorker("a", env.Sink, nil)
	awaitFollowing(env, "tracking")

	// Redis reports the writes of a script in one message, so their names fill the buffer at once.
	env.Do("EVAL", `local padding = string.rep('x', 2^20)
		for i = 1, 12 do redis.call('HSET', 'player:' .. padding .. ':' .. i, 'points', 1) end`, 0)

	env.WaitForRows(flushtest.SelectScoreSum, "12 12")
}

func TestFollowDeletesOnlyWhatTheMappingAllows(t *testing.T) {
	t.Parallel()
	const ids = "SELECT id FROM player WHERE id > 0 ORDER BY id"
	for name, tt := range map[string]struct {
		change                func(m *flush.Mapping)
		afterOne, afterOthers string
	}{
		"by default": {afterOne: "1;2;3;4;9", afterOthers: "1;2;3;4;9"},
		"missing: delete": {
			change:   func(m *flush.Mapping) { m.Missing = flush.Delete },
			afterOne: "2;3;4;9", afterOthers: "9",
		},
		"a share": {
			change:   func(m *flush.Mapping) { m.ScanDeletes = 0.3 },
			afterOne: "2;3;4;9", afterOthers: "2;3;4;9",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			env := flushtest.NewEnv(t, redisWithNotifications(t, "KA"), flushtest.FollowedPlayers(tt.change))
			for id := range 5 {
				env.Do("HSET", fmt.Sprint("player:", id), "points", 0)
			}
			_, err := env.DB.Exec("INSERT INTO player (id, lockkeeper_version) VALUES (9, 0)")
			require.NoError(t, err)
			env.StartWorker("a", env.Sink, nil)
			awaitFollowing(env, "notifications")
			awaitEarlierChanges(env, 1)

			// A change in another Redis database must be ignored.
			env.Do("EVAL", "redis.call('SELECT', 1) return redis.call('HSET', 'player:9', 'points', 1)", 0)
			env.Do("PEXPIRE", "player:1", 1)
			env.WaitFor("the key expires", func() bool { return env.Do("EXISTS", "player:1") == int64(0) })
			awaitEarlierChanges(env, 2)
			env.WaitForRows(ids, tt.afterOne)

			env.Do("DEL", "player:2", "player:3", "player:4")
			awaitEarlierChanges(env, 3)
			awaitEarlierChanges(env, 4)
			env.WaitForRows(ids, tt.afterOthers)
			if name == "a share" {
				awaitFollowState(env, "it shows the deletes that wait", func(f flush.FollowState) bool {
					return strings.Contains(f.Gap, "have disappeared")
				})
			}
		})
	}
}

func TestFollowDeletesWhatDisappearedInAGap(t *testing.T) {
	t.Parallel()
	players := flushtest.FollowedPlayers(func(m *flush.Mapping) { m.Missing = flush.Delete })
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), players)
	first := env.StartWorker("a", env.Sink, nil)
	awaitEarlierChanges(env, 1)

	first.Stop()
	env.Do("DEL", "player:0")
	env.StartWorker("b", env.Sink, nil)

	env.WaitForRows(flushtest.SelectPlayers, "")
}

func followedCounters() []flush.Mapping {
	id := []flush.Column{{Name: "id", Type: flush.Int64}}
	return []flush.Mapping{
		{
			Keys: "views:{id}", Source: flush.Strings, Take: true, Follow: true, Table: "views", Create: true,
			Key:     id,
			Columns: []flush.Column{{Name: "n", Type: flush.Int64, Merge: flush.Add}},
		},
		{
			Keys: "board", Source: flush.SortedSets, Each: &flush.Each{Name: "{id}"}, Follow: true, Missing: flush.Keep, Table: "board",
			Create:  true,
			Key:     id,
			Columns: []flush.Column{{Name: "points", Field: "score", Type: flush.Int64}},
		},
	}
}

func TestFollowCapturesTakeAndEachMappings(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), followedCounters()...)
	env.StartWorker("a", env.Sink, nil)
	awaitFollowing(env, "tracking")

	for n := 1; n <= 3; n++ {
		env.Do("INCRBY", "views:7", 5)
		env.Do("ZINCRBY", "board", 2, 7)
		env.WaitForRows("SELECT n, points FROM views, board", fmt.Sprint(5*n, " ", 2*n))
	}
	env.AssertReply("0", "EXISTS", "views:7")
}

// Each primary uses its own capture method, and a slot migration counts as a gap.
func TestFollowCapturesChangesOnEveryPrimary(t *testing.T) {
	t.Parallel()
	c := flushtest.StartCluster(t)
	c.Nodes[1].Do(t, "CONFIG", "SET", "notify-keyspace-events", "KA")
	env := flushtest.NewEnv(t, c.Client, flushtest.FollowedPlayers(nil))
	worker := env.StartWorker("a", env.Sink, nil)
	awaitFollowing(env, "notifications and tracking")

	for id := range 30 {
		env.Do("HSET", fmt.Sprint("player:", id), "points", 1)
	}
	env.WaitForRows(flushtest.SelectScoreSum, "30 30")

	redistest.ClusterOf(t, c.Nodes).MoveSlot("player:1", c.Nodes[(c.NodeOf("player:1")+1)%3])
	worker.WaitForLog("change capture is unavailable")
	awaitFollowing(env, "notifications and tracking")
	env.Do("HINCRBY", "player:1", "points", 1)
	env.WaitForRows(flushtest.SelectScoreSum, "30 31")
}

// Checking a reported key would cause another miss, and so on forever.
func TestFollowIgnoresKeyMisses(t *testing.T) {
	t.Parallel()
	for _, classes := range []string{"KAm", "EAm"} {
		t.Run(classes, func(t *testing.T) {
			env := flushtest.NewEnv(t, redisWithNotifications(t, classes), flushtest.FollowedPlayers(nil))
			env.StartWorker("a", env.Sink, nil)
			awaitFollowing(env, "notifications")
			const missingKey, end = "player:404", "end"
			misses := env.Redis.Subscribe(t.Context(), "__keyspace@0__:"+missingKey, "__keyevent@0__:keymiss", end)
			defer misses.Close()
			_, err := misses.Receive(t.Context())
			require.NoError(t, err)

			env.Do("HLEN", missingKey)
			env.Do("HSET", "player:1", "name", "Ann")
			env.WaitForRows("SELECT name FROM player", "Ann")
			env.Do("PUBLISH", end, "")

			lookups := 0
			for {
				message, err := misses.ReceiveMessage(t.Context())
				require.NoError(t, err)
				if message.Channel == end {
					break
				}
				if message.Payload == missingKey || message.Payload == "keymiss" {
					lookups++
				}
			}
			assert.Equal(t, lookups, 1, "only the application may look up the missing key")
		})
	}
}
