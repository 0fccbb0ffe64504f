package flush_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/redistest"
)

// The repair scans of these tests are ten minutes apart. So a row that changes after awaitFollowing proves a report of
// Redis, or a scan for a gap. The classes of notifications:
// https://redis.io/docs/latest/develop/pubsub/keyspace-notifications/#configuration

func followed(change func(m *flush.Mapping)) flush.Mapping {
	m := players()
	if m.Follow = true; change != nil {
		change(&m)
	}
	return m
}

func redisWithNotifications(t *testing.T, classes string) *redis.Client {
	rdb := realRedis(t)
	if err := rdb.ConfigSet(t.Context(), "notify-keyspace-events", classes).Err(); err != nil {
		t.Fatal(err)
	}
	return rdb
}

// awaitFollow waits until the active process reports a state.
func (w *world) awaitFollow(what string, isReached func(f flush.FollowState) bool) {
	w.t.Helper()
	w.awaitStatus(what, func(s flush.Status) bool {
		return len(s.Members) > 0 && s.Members[0].Follow != nil && isReached(*s.Members[0].Follow)
	})
}

func (w *world) awaitFollowing(method string) {
	w.t.Helper()
	w.awaitFollow("it follows by "+method+" without a gap", func(f flush.FollowState) bool { return f.Method == method && f.Gap == "" })
}

// settle returns when the changes before it are flushed: it changes a key, and waits for its row.
func (w *world) settle(points int) {
	w.t.Helper()
	w.do("HSET", "player:0", "points", points)
	w.eventually("SELECT score FROM player WHERE id = 0", fmt.Sprint(points))
	w.awaitStatus("no mark is left", isFlushed)
}

func TestFollowUsesWhatTheServerOffers(t *testing.T) {
	t.Parallel()
	for classes, method := range map[string]string{"KA": "notifications", "Egh": "notifications", "": "tracking", "KEg$x": "tracking"} {
		t.Run(classes, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t, redisWithNotifications(t, classes), followed(nil))
			if classes == "Egh" && w.expiresFieldsAsKeys() {
				method = "tracking"
			}
			before := fmt.Sprint(w.do("CONFIG", "GET", "notify-keyspace-events"))
			w.do("HSET", "player:1", "name", "before", "points", 1)
			w.runWorker("a", w.sink, func(cfg *flush.Config) { cfg.Interval = time.Hour })
			w.awaitFollowing(method)
			w.do("HSET", "player:2", "name", "after", "points", 2)
			w.do("HINCRBY", "player:1", "points", 10)
			w.eventually(allPlayers, "1 before 11;2 after 2")
			if after := fmt.Sprint(w.do("CONFIG", "GET", "notify-keyspace-events")); after != before {
				t.Errorf("the server's setting was %s, and is %s", before, after)
			}
		})
	}
}

// expiresFieldsAsKeys reports whether the server is a Valkey that has TTLs for fields. It reports them in the class x:
// https://valkey.io/topics/notifications/
func (w *world) expiresFieldsAsKeys() bool {
	return w.hasFieldTTLs() && strings.Contains(w.do("INFO", "server").(string), "valkey_version:")
}

func (w *world) hasFieldTTLs() bool {
	return w.rdb.Do(w.t.Context(), "HPEXPIRE", "none", 1, "FIELDS", 1, "none").Err() == nil
}

func TestFollowHearsOfExpiredFields(t *testing.T) {
	t.Parallel()
	for _, classes := range []string{"Kgh", "Kghx"} {
		t.Run(classes, func(t *testing.T) {
			w := newWorld(t, redisWithNotifications(t, classes), followed(nil))
			if !w.hasFieldTTLs() {
				t.Skip("the server has no TTLs for fields; make test-all runs newer ones")
			}
			w.do("HSET", "player:1", "name", "Ann", "points", 1)
			w.runWorker("a", w.sink, nil)
			w.awaitFollow("it has no gap", func(f flush.FollowState) bool { return f.Gap == "" })
			w.eventually("SELECT count(name) FROM player", "1")
			w.do("HPEXPIRE", "player:1", 500, "FIELDS", 1, "name") // after the batch for this command has read the key
			w.eventually("SELECT count(name) FROM player", "0")
		})
	}
}

func TestFollowSaysThatItMissesExpiredFields(t *testing.T) {
	t.Parallel()
	w := newWorld(t, redisWithNotifications(t, "Kgh"), followed(nil))
	if !w.expiresFieldsAsKeys() {
		t.Skip("make test-all runs Valkey 9")
	}
	w.do("ACL", "SETUSER", "default", "-client|tracking")
	w.runWorker("a", w.sink, nil).awaitLog("add x to notify-keyspace-events")
	w.awaitFollow("it names the expired fields", func(f flush.FollowState) bool {
		return f.Method == "notifications" && f.Gap == "" && strings.Contains(f.Unheard, "expired fields")
	})
	w.settle(1)
	w.do("CONFIG", "SET", "notify-keyspace-events", "Kghx")
	w.awaitFollow("it hears all", func(f flush.FollowState) bool { return f == flush.FollowState{Method: "notifications"} })
}

func TestFollowScansWithoutTheRights(t *testing.T) {
	t.Parallel()
	w := newWorld(t, redisWithNotifications(t, "KA"), followed(nil))
	w.do("ACL", "SETUSER", "default", "-psubscribe", "-client|tracking")
	w.runWorker("a", w.sink, nil)
	w.awaitFollow("it names both refusals", func(f flush.FollowState) bool {
		return f.Method == flush.FollowsByScan && strings.Contains(f.Gap, "'psubscribe'") && strings.Contains(f.Gap, "'client|tracking'")
	})
	w.settle(1)
	w.settle(2)
	w.do("ACL", "SETUSER", "default", "+psubscribe")
	w.awaitFollowing("notifications")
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
			w := newWorld(t, redisWithNotifications(t, c.classes), followed(nil))
			worker := w.runWorker("a", w.sink, nil)
			w.awaitFollowing(c.before)
			w.pipeline(func(tx redis.Pipeliner) {
				tx.Do(t.Context(), c.gap...)
				tx.HSet(t.Context(), "player:1", "name", "unheard", "points", 1)
			})
			w.eventually(allPlayers, "1 unheard 1")
			w.awaitFollowing(c.after)
			worker.awaitLog("Redis reports no changes")
		})
	}
}

func TestFollowScansWhenItsBufferIsFull(t *testing.T) {
	t.Parallel()
	m := followed(nil)
	m.Keys = "player:{padding}:{id}"
	w := newWorld(t, redisWithNotifications(t, ""), m)
	w.runWorker("a", w.sink, nil)
	w.awaitFollowing("tracking")
	// Redis reports the writes of a script in one message, so their names fill the buffer at once.
	w.do("EVAL", `local padding = string.rep('x', 2^20)
		for i = 1, 12 do redis.call('HSET', 'player:' .. padding .. ':' .. i, 'points', 1) end`, 0)
	w.eventually(sumOfScores, "12 12")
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
			w := newWorld(t, redisWithNotifications(t, "KA"), followed(c.change))
			for id := range 5 {
				w.do("HSET", fmt.Sprint("player:", id), "points", 0)
			}
			if _, err := w.db.Exec("INSERT INTO player (id, lockkeeper_version) VALUES (9, 0)"); err != nil {
				t.Fatal(err)
			}
			w.runWorker("a", w.sink, nil)
			w.awaitFollowing("notifications")
			w.settle(1)
			w.do("EVAL", "redis.call('SELECT', 1) return redis.call('HSET', 'player:9', 'points', 1)", 0) // another database
			w.do("PEXPIRE", "player:1", 1)
			w.await("the key expires", func() bool { return w.do("EXISTS", "player:1") == int64(0) })
			w.settle(2)
			w.eventually(ids, c.afterOne)
			w.do("DEL", "player:2", "player:3", "player:4")
			w.settle(3)
			w.settle(4)
			w.eventually(ids, c.afterOthers)
			if name == "a share" {
				w.awaitFollow("it shows the deletes that wait", func(f flush.FollowState) bool { return strings.Contains(f.Gap, "have disappeared") })
			}
		})
	}
}

func TestFollowDeletesWhatDisappearedInAGap(t *testing.T) {
	t.Parallel()
	w := newWorld(t, realRedis(t), followed(func(m *flush.Mapping) { m.Missing = flush.Delete }))
	first := w.runWorker("a", w.sink, nil)
	w.settle(1)
	first.stop()
	w.do("DEL", "player:0")
	w.runWorker("b", w.sink, nil)
	w.eventually(allPlayers, "")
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
	w := newWorld(t, realRedis(t), followedCounters()...)
	w.runWorker("a", w.sink, nil)
	w.awaitFollowing("tracking")
	for n := 1; n <= 3; n++ {
		w.do("INCRBY", "views:7", 5)
		w.do("ZINCRBY", "board", 2, 7)
		w.eventually("SELECT n, points FROM views, board", fmt.Sprint(5*n, " ", 2*n))
	}
	if left := w.do("EXISTS", "views:7"); left != int64(0) {
		t.Error("the counter is still in Redis")
	}
}

func TestPlanFindsFollowedKeys(t *testing.T) {
	t.Parallel()
	w := newWorld(t, realRedis(t), followed(nil))
	w.do("HSET", "player:1", "name", "unmarked")
	w.set("player:2", "name", "marked")
	plan, err := w.engine(w.conn, nil).Plan(t.Context(), w.sink, flush.PlanOptions{})
	if err != nil || plan.Tables[0].Insert != 2 {
		t.Errorf("got %+v, %v; want 2 inserts", plan, err)
	}
}

// Each primary reports its keys in its own way, and a slot that moves is a gap.
func TestFollowOnCluster(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	c.nodes[1].Do(t, "CONFIG", "SET", "notify-keyspace-events", "KA")
	w := newWorld(t, c.rdb, followed(nil))
	worker := w.runWorker("a", w.sink, nil)
	w.awaitFollowing("notifications and tracking")
	for id := range 30 {
		w.do("HSET", fmt.Sprint("player:", id), "points", 1)
	}
	w.eventually(sumOfScores, "30 30")
	redistest.ClusterOf(t, c.nodes).MoveSlot("player:1", c.nodes[(c.node("player:1")+1)%3])
	worker.awaitLog("Redis reports no changes")
	w.awaitFollowing("notifications and tracking")
	w.do("HINCRBY", "player:1", "points", 1)
	w.eventually(sumOfScores, "30 31")
}

// A roundTripCounter counts the calls of a Conn. A pipeline makes a round trip to each of three primaries.
type roundTripCounter struct {
	patientConn
	trips *atomic.Int64
}

func (c roundTripCounter) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	c.trips.Add(1)
	return c.patientConn.EvalSha(ctx, sha, keys, args)
}

func (c roundTripCounter) Command(ctx context.Context, name, key string, args ...string) (any, error) {
	c.trips.Add(1)
	return c.patientConn.Command(ctx, name, key, args...)
}

func (c roundTripCounter) Pipeline(ctx context.Context, commands []lockkeeper.Command) ([]any, error) {
	c.trips.Add(3)
	return c.patientConn.Pipeline(ctx, commands)
}

// pipelinedOnCluster: keys in all slots cost few round trips, also if they lack a field, or have another type.
func pipelinedOnCluster(t *testing.T, c *cluster) {
	const keys = 3000
	w := newWorld(t, c.rdb, followed(nil))
	conn := roundTripCounter{w.conn, new(atomic.Int64)}
	s := w.begin(w.engine(conn, func(cfg *flush.Config) { cfg.Batch = 1000 })) // on a busy machine, the worker would choose smaller ones
	for _, points := range []int{1, 2} {                                       // the first round loads the scripts, and writes the witnesses
		conn.trips.Store(0)
		if _, err := c.rdb.Pipelined(t.Context(), func(p redis.Pipeliner) error {
			for id := range keys {
				p.HSet(t.Context(), fmt.Sprint("player:", id), "points", points)
			}
			p.Set(t.Context(), "player:-1", "a string", 0)
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		w.passOf(s)
		w.rows(sumOfScores, fmt.Sprint(keys, " ", keys*points))
	}
	w.parked("player:-1", "the key is a string")
	if trips := conn.trips.Load(); trips > keys/15 {
		t.Errorf("a scan and a flush of %d keys took %d round trips", keys, trips)
	}
}
