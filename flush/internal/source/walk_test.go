package source_test

import (
	"context"
	"fmt"
	"iter"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// Each operation needs about as many SCAN commands for many mappings as a resync needs for one.
func TestOneWalkFindsKeysOfAllMappings(t *testing.T) {
	const tables, keys = 30, 60
	var mappings []flush.Mapping
	for i := range tables {
		m := flushtest.Players()
		m.Keys = fmt.Sprintf("m%d:{id}", i)
		m.Table = fmt.Sprintf("m%d", i)
		m.Scan = time.Hour
		mappings = append(mappings, m)
	}
	rdb := flushtest.StartRedis(t)
	env := flushtest.NewEnv(t, rdb, mappings...)
	env.DoInTransaction(func(p redis.Pipeliner) {
		for i := range tables * keys {
			p.HSet(t.Context(), fmt.Sprintf("m%d:%d", i%tables, i), "points", 1)
		}
	})
	one := env.NewEngine(env.Conn, func(cfg *flush.Config) { cfg.Mappings = mappings[:1] })
	all := env.NewEngine(env.Conn, nil)
	scans := func(do func()) int {
		before := commandCalls(t, rdb, "scan")
		do()
		return commandCalls(t, rdb, "scan") - before
	}

	baseline := scans(func() {
		found, err := one.Resync(t.Context(), "", nil)
		assert.NoError(t, err)
		assert.Equal(t, found.Keys, keys)
	})

	for what, do := range map[string]func(){
		"resync": func() {
			found, err := all.Resync(t.Context(), "", nil)
			assert.NoError(t, err)
			assert.Equal(t, found.Keys, tables*keys)
		},
		"verify": func() {
			for table, v := range env.Verify(flush.VerifyOptions{}) {
				assert.Equal(t, v.Keys, keys, table)
			}
		},
		"a sample": func() {
			for table, v := range env.Verify(flush.VerifyOptions{Sample: 7}) {
				assert.Equal(t, v.Keys, 7, table)
			}
		},
		"the worker's scan": func() {
			env.StartWorker("a", env.Sink, nil)
			env.WaitForStatus("all mappings are scanned", func(st flush.Status) bool {
				return len(st.Members) == 1 && len(st.Members[0].Scans) == tables
			})
		},
	} {
		got := scans(do)
		assert.Greater(t, got, 0, what)
		assert.LessOrEqual(t, got, 2*baseline, what) // the server may have resized its hash table
	}
}

// A disturbedConn interrupts its first scan: it lists the keys of one node, calls disturb, and then lists the rest.
type disturbedConn struct {
	flushtest.NoDeadlineConn
	t       *testing.T
	nodes   []*redistest.Server
	first   *redistest.Server
	disturb func()
	scans   int
}

func (c *disturbedConn) Scan(ctx context.Context, match string) iter.Seq2[string, error] {
	c.scans++
	if c.scans > 1 {
		return c.NoDeadlineConn.Scan(ctx, match)
	}
	keys := c.first.Do(c.t, "KEYS", match).([]any)
	c.disturb()
	for _, node := range c.nodes {
		if node != c.first {
			keys = append(keys, node.Do(c.t, "KEYS", match).([]any)...)
		}
	}
	return func(yield func(string, error) bool) {
		for _, key := range keys {
			if !yield(key.(string), nil) {
				return
			}
		}
	}
}

// moveKeys begins to move the slot of a key, and moves n of its keys. finish moves the rest.
func moveKeys(t *testing.T, cluster *redistest.Cluster, key string, to *redistest.Server, n int) (finish func()) {
	from, slot := cluster.Primary(key), strconv.Itoa(int(script.Slot(key)))
	to.Do(t, "CLUSTER", "SETSLOT", slot, "IMPORTING", from.Do(t, "CLUSTER", "MYID").(string))
	from.Do(t, "CLUSTER", "SETSLOT", slot, "MIGRATING", to.Do(t, "CLUSTER", "MYID").(string))
	for _, key := range from.Do(t, "CLUSTER", "GETKEYSINSLOT", slot, strconv.Itoa(n)).([]any) {
		from.Do(t, "MIGRATE", "127.0.0.1", strconv.Itoa(to.Port()), key.(string), "0", "30000")
	}
	return func() { cluster.MoveSlot(key, to) }
}

// The keys move to a node that the walk has already visited. A plan must still count each of them once.
func TestWalkFindsKeysWhileSlotsMove(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	nodes := redistest.StartCluster(t, 2, 1)
	cluster := redistest.ClusterOf(t, nodes)
	rdb := redis.NewClusterClient(&redis.ClusterOptions{
		Addrs: cluster.Addrs(), ContextTimeoutEnabled: true, ReadTimeout: flushtest.Timeout,
		DialTimeout: flushtest.Timeout,
	})
	t.Cleanup(func() { _ = rdb.Close() })
	other := func(key string) *redistest.Server {
		if cluster.Primary(key) == nodes[0] {
			return nodes[1]
		}
		return nodes[0]
	}

	// plan creates 20 keys with a hash tag, checks their plan, and returns the number of scans.
	plan := func(t *testing.T, pattern, tag string, disturb func(to *redistest.Server)) int {
		m := flushtest.Players()
		m.Keys, m.Follow = pattern, true
		env := flushtest.NewEnv(t, rdb, m)
		for i := range 20 {
			env.Do("HSET", fmt.Sprintf("%s:%s:%d", pattern[:1], tag, i), "name", "n")
		}
		to := other(tag)
		conn := &disturbedConn{
			NoDeadlineConn: env.Conn, t: t, nodes: nodes[:2], first: to, disturb: func() { disturb(to) },
		}
		p, err := env.NewEngine(conn, nil).Plan(t.Context(), env.Sink, flush.PlanOptions{})
		require.NoError(t, err)
		assert.Equal(t, p.Entries, 20)
		return conn.scans
	}

	t.Run("a whole slot", func(t *testing.T) {
		plan(t, "a:{{a}}:{id}", "{a}", func(to *redistest.Server) { cluster.MoveSlot("{a}", to) })
	})

	t.Run("half of a slot", func(t *testing.T) {
		var finish func()
		plan(t, "b:{{b}}:{id}", "{b}", func(to *redistest.Server) { finish = moveKeys(t, cluster, "{b}", to, 10) })
		finish()
	})

	t.Run("the job's own slot", func(t *testing.T) {
		plan(t, "c:{{players}}:{id}", "{players}", func(to *redistest.Server) { cluster.MoveSlot("{players}", to) })
	})

	t.Run("another slot than the job's own", func(t *testing.T) {
		scans := plan(t, "d:{{players}}:{id}", "{players}", func(*redistest.Server) {
			cluster.MoveSlot("{a}", other("{a}"))
		})
		const walks, surveys = 1, 1 // a plan also surveys the keyspace for mistakes
		assert.Equal(t, scans, walks+surveys, "none of the job's keys moved")
	})

	t.Run("an atomic migration", func(t *testing.T) {
		slot := strconv.Itoa(int(script.Slot("{e}")))
		help := fmt.Sprint(nodes[0].Do(t, "COMMAND", "INFO", "cluster"))
		if !strings.Contains(help, "syncslots") {
			t.Skip("optional: this needs Redis 8.4 or Valkey 9")
		}
		plan(t, "e:{{e}}:{id}", "{e}", func(to *redistest.Server) {
			from := cluster.Primary("{e}")
			if strings.Contains(help, "migrateslots") {
				id := to.Do(t, "CLUSTER", "MYID").(string)
				from.Do(t, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", slot, slot, "NODE", id)
			} else {
				to.Do(t, "CLUSTER", "MIGRATION", "IMPORT", slot, slot)
			}
			redistest.WaitFor(t, "the slot has moved", func() bool { return len(from.Do(t, "KEYS", "e:*").([]any)) == 0 })
		})
	})

	t.Run("half of a slot rests on a new node", func(t *testing.T) {
		m := flushtest.Players()
		m.Keys, m.Scan = "f:{{f}}:{id}", time.Hour
		env := flushtest.NewEnv(t, rdb, m)
		for i := range 20 {
			env.Do("HSET", fmt.Sprint("f:{f}:", i), "name", "n")
		}
		moveKeys(t, cluster, "{f}", nodes[2], 10)

		found, err := env.NewEngine(env.Conn, nil).Resync(t.Context(), "", nil)

		assert.NoError(t, err)
		assert.Equal(t, found.Marked, 20)
	})
}

// A SCAN cursor is meaningless after Redis restarts.
func TestWalkFindsAllKeysAcrossRestart(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	const keys = 6000
	server := redistest.Start(t)
	env := flushtest.NewEnv(t, flushtest.NewClient(t, server.Addr()))
	env.DoInTransaction(func(p redis.Pipeliner) {
		for i := range keys {
			p.HSet(t.Context(), fmt.Sprint("player:", i), "points", 1)
		}
	})
	server.Do(t, "SAVE")
	tap := flushtest.NewHookConn(env)
	hasRestarted := false
	tap.Before = func(_ flushtest.Step, args []string) error {
		continuesWalk := len(args) == 4 && args[1] == "player:*" && args[0] != "0"
		if continuesWalk && !hasRestarted {
			hasRestarted = true
			server.Kill()
			server.Restart()
		}
		return nil
	}

	found, err := env.NewEngine(tap, nil).Verify(t.Context(), env.Sink, flush.VerifyOptions{Repair: true})

	require.NoError(t, err)
	assert.True(t, hasRestarted, "Redis must restart during the walk")
	assert.Equal(t, found[0].Keys, keys)
	env.AssertDirtyAndParked(keys, 0)
}

// The mapping's pattern matches every key.
func TestWalkSkipsLockkeepersOwnKeys(t *testing.T) {
	t.Parallel()
	m := flushtest.Players()
	m.Keys, m.Key = "{id*}", []flush.Column{{Name: "id", Type: flush.Text}}
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), m)
	env.Do("HSET", "player:1", "name", "Ann")
	env.Do("HSET", "lockkeeper:flush:{other}:control", "name", "no player")
	env.Do("HSET", "{lockkeeper:lock}:lk-places", "name", "no player")
	engine := env.NewEngine(env.Conn, nil)

	found, err := engine.Resync(t.Context(), "", nil)
	assert.NoError(t, err)
	assert.Equal(t, found.Keys, 1)

	_, err = engine.Scan(t.Context(), "player")
	require.NoError(t, err)
	env.RunPass()
	env.AssertRows("SELECT id, name FROM player", "player:1 Ann")
	env.AssertDirtyAndParked(0, 0)
}

func TestScanFindsKeysWithGlobCharacters(t *testing.T) {
	t.Parallel()
	m := flushtest.ScannedPlayers()
	m.Keys = `App\Player[eu]:{id}`
	clients := map[string]redis.UniversalClient{
		"server":  flushtest.StartRedis(t),
		"cluster": flushtest.StartCluster(t).Client,
	}
	for name, rdb := range clients {
		t.Run(name, func(t *testing.T) {
			env := flushtest.NewEnv(t, rdb, m)
			env.Do("HSET", `App\Player[eu]:1`, "name", "Ann")

			assert.Equal(t, env.Resync().Keys, 1)
		})
	}
}
