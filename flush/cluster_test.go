package flush_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/redistest"
	"github.com/lockkeeper/lockkeeper/internal/script"
	"github.com/lockkeeper/lockkeeper/internal/testcost"
)

// TestKeysOnCluster: a job on a Redis Cluster of three primaries.
func TestKeysOnCluster(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	c := startCluster(t)
	for name, test := range map[string]func(*testing.T, *cluster){
		"marked keys":                      markedOnCluster,
		"scanned keys":                     scannedOnCluster,
		"refused mappings and keys":        refusedOnCluster,
		"whole hashes and removed entries": shapesOnCluster,
		"many values":                      manyOnCluster,
		"an emptied primary":               emptiedOnCluster,
		"eviction":                         evictingCluster,
		"emptied at the start":             emptiedWhilePlanting,
		"loaded entries":                   func(t *testing.T, c *cluster) { loadEveryKindOfEntry(t, c.rdb) },
		"pipelines":                        pipelinedOnCluster,
		"one walk":                         walkedOnCluster,
		"a client that checks the keys":    checkedByClient,
	} {
		t.Run(name, func(t *testing.T) {
			for _, node := range c.nodes {
				node.Do(t, "FLUSHALL")
			}
			test(t, c)
		})
	}
}

func TestTakeOnCluster(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	takenByAWorker(t, startCluster(t).rdb)
}

func startCluster(t *testing.T) *cluster {
	c := &cluster{nodes: redistest.StartCluster(t, 3, 0)}
	addrs := make([]string, len(c.nodes))
	for i, node := range c.nodes {
		addrs[i] = node.Addr()
	}
	c.rdb = redis.NewClusterClient(&redis.ClusterOptions{Addrs: addrs, ContextTimeoutEnabled: true, ReadTimeout: watchdog, DialTimeout: watchdog})
	t.Cleanup(func() {
		if err := c.rdb.Close(); err != nil {
			t.Error(err)
		}
	})
	return c
}

type cluster struct {
	nodes []*redistest.Server
	rdb   *redis.ClusterClient
}

// node returns the node that had the slot of a key at the start.
func (c *cluster) node(key string) int { return int(script.Slot(key)) * 3 / 16384 }

// tagged is players for keys with the hash tag of the job.
func tagged() flush.Mapping {
	m := players()
	m.Keys = "player:{{players}}:{id}"
	return m
}

const taggedKey = "player:{players}:"

func markedOnCluster(t *testing.T, c *cluster) {
	w := newWorld(t, c.rdb, tagged())
	for i := range 5 {
		w.set(taggedKey+strconv.Itoa(i), "name", "n", "points", strconv.Itoa(i))
	}
	s := w.session()
	w.want(w.passOf(s), flush.Stats{Keys: 5, Upserts: 5})

	// The application marks in its own transactions.
	k := w.keys()
	w.pipeline(func(tx redis.Pipeliner) {
		tx.HSet(t.Context(), taggedKey+"1", "points", 11)
		tx.SAdd(t.Context(), k.Changed, taggedKey+"1")
	})
	w.pipeline(func(tx redis.Pipeliner) {
		tx.Del(t.Context(), taggedKey+"2")
		tx.SAdd(t.Context(), k.Deleted, taggedKey+"2")
	})
	w.remove(taggedKey + "3")
	w.want(w.passOf(s), flush.Stats{Keys: 3, Upserts: 1, Deletes: 2})
	w.rows(allPlayers, "0 n 0;1 n 11;4 n 4")

	// A transaction can't mark a key of another slot. The mark of such a key does not hold up others.
	w.do("HSET", "player:7", "name", "elsewhere")
	w.do("SADD", k.Deleted, "player:7", taggedKey+"4")
	w.do("DEL", taggedKey+"4")
	w.want(w.passOf(s), flush.Stats{Keys: 2, Deletes: 1, Parked: 1})
	w.parked("player:7", "no mapping fits")

	e := w.engine(w.conn, nil)
	if found, err := e.Resync(t.Context(), "", nil); err != nil || found != (flush.Resync{Keys: 2, Marked: 2}) {
		t.Errorf("resync: %+v, %v", found, err)
	}
	w.status(2, 1)
}

func scannedOnCluster(t *testing.T, c *cluster) {
	ms := everySource()
	for i := range ms {
		ms[i].Scan, ms[i].ScanDeletes = time.Hour, 1
	}
	w := newWorld(t, c.rdb, ms...)
	e := w.engine(w.conn, nil)
	s := w.begin(e)
	const keys = 40
	for i := range keys {
		key := "player:" + strconv.Itoa(i)
		w.do("HSET", key+":hash", "name", "n")
		w.do("SET", key+":string", "text")
		w.do("SADD", key+":set", "a", "b")
		w.do("ZADD", key+":zset", 1, "a")
		w.do("RPUSH", key+":list", "a", "b", "c")
		w.do("XADD", key+":stream", "1-1", "f", "v")
	}
	scan := func(want flush.ScanResult) {
		t.Helper()
		for _, m := range ms {
			got, err := e.Scan(t.Context(), m.Table)
			got.At, got.Took, want.Table = time.Time{}, 0, m.Table
			if err != nil || got != want {
				t.Errorf("scan: %+v, %v; want %+v", got, err, want)
			}
		}
	}
	scan(flush.ScanResult{Keys: keys, Changed: keys})
	w.want(w.allPasses(s), flush.Stats{Keys: 6 * keys, Upserts: keys * (1 + 1 + 2 + 1 + 3 + 1)})

	c.move(t, "player:1:hash", func() {
		w.do("HSET", "player:1:hash", "name", "moved")
		w.do("SET", "player:2:string", "new")
		w.do("SREM", "player:3:set", "a")
		w.do("ZADD", "player:4:zset", 2, "b")
		w.do("LPOP", "player:5:list")
		w.do("XADD", "player:6:stream", "2-1", "f", "v")
		scan(flush.ScanResult{Keys: keys, Changed: 1})
		w.want(w.allPasses(s), flush.Stats{Keys: 6, Upserts: 1 + 1 + 1 + 2 + 2 + 1})
	})
	w.tables(map[string]string{"name FROM player_hash WHERE id = 1": "moved", "text FROM player_string WHERE id = 2": "new", "count(*) FROM player_stream": strconv.Itoa(keys + 1)})

	for _, m := range ms {
		w.do("DEL", strings.Replace(m.Keys, "{id}", "7", 1))
	}
	scan(flush.ScanResult{Keys: keys - 1, Gone: 1, Deleted: 1})
	w.want(w.allPasses(s), flush.Stats{Keys: 6, Deletes: 5}) // the rows of a stream stay
	w.do("SET", "player:8:string", "unmarked")
	w.do("DEL", "player:9:string")
	found, err := e.Verify(t.Context(), w.sink, flush.VerifyOptions{Repair: true, Deletes: 1})
	if err != nil {
		t.Fatal(err)
	}
	for _, v := range found {
		if v.Table == "player_string" && (v.Differ != 1 || v.Repaired != 1 || v.Deleted != 1) || v.Table != "player_string" && v.Same != keys-1 {
			t.Errorf("verify: %+v", v)
		}
	}
	w.want(w.allPasses(s), flush.Stats{Keys: 2, Upserts: 1, Deletes: 1})
}

// move moves the slot of a key to another node. It runs f when the keys have moved and the cluster does
// not know it yet, so their old node sends every client to the new one.
func (c *cluster) move(t *testing.T, key string, f func()) {
	t.Helper()
	slot := strconv.Itoa(int(script.Slot(key)))
	from, to := c.nodes[c.node(key)], c.nodes[(c.node(key)+1)%3]
	ids := []string{from.Do(t, "CLUSTER", "MYID").(string), to.Do(t, "CLUSTER", "MYID").(string)}
	to.Do(t, "CLUSTER", "SETSLOT", slot, "IMPORTING", ids[0])
	from.Do(t, "CLUSTER", "SETSLOT", slot, "MIGRATING", ids[1])
	migrate := []string{"MIGRATE", "127.0.0.1", strconv.Itoa(to.Port()), "", "0", fmt.Sprint(watchdog.Milliseconds()), "KEYS"}
	for _, k := range from.Do(t, "CLUSTER", "GETKEYSINSLOT", slot, "100").([]any) {
		migrate = append(migrate, k.(string))
	}
	from.Do(t, migrate...)
	f()
	for _, node := range []*redistest.Server{to, from, c.nodes[(c.node(key)+2)%3]} {
		node.Do(t, "CLUSTER", "SETSLOT", slot, "NODE", ids[1])
	}
}

// refusedOnCluster: a job that can't work on a cluster says so at the start, with the remedy.
func refusedOnCluster(t *testing.T, c *cluster) {
	w := newWorld(t, c.rdb)
	refused := func(what string, err error, words ...string) {
		t.Helper()
		if !errors.Is(err, flush.ErrCluster) {
			t.Errorf("%s: %v; want ErrCluster", what, err)
			return
		}
		for _, word := range words {
			if !strings.Contains(err.Error(), word) {
				t.Errorf("%s: %v; want %s", what, err, word)
			}
		}
	}
	remedy := []string{`"player:{id}"`, `"{{players}}:player:{id}"`, "scan"}
	refused("run", w.engine(w.conn, nil).Run(t.Context(), w.newLocks(lockkeeper.Config{})), remedy...)
	for what, do := range map[string]func(e *flush.Engine) error{
		"status": func(e *flush.Engine) error { _, err := e.Status(t.Context()); return err },
		"resync": func(e *flush.Engine) error { _, err := e.Resync(t.Context(), "", nil); return err },
		"plan":   func(e *flush.Engine) error { _, err := e.Plan(t.Context(), w.sink, flush.PlanOptions{}); return err },
		"verify": func(e *flush.Engine) error {
			_, err := e.Verify(t.Context(), w.sink, flush.VerifyOptions{})
			return err
		},
		"parked": func(e *flush.Engine) error {
			return e.EachParked(t.Context(), func(flush.Parked) bool { return true })
		},
	} {
		refused(what, do(w.engine(w.conn, nil)), remedy...)
	}
	refused("a producer", w.Set(t.Context(), "player:7", "name", "Ann"), "{players}", "player:7")
	if n := w.do("EXISTS", "player:7"); n != int64(0) {
		t.Error("the producer has written to a key in another slot")
	}
	m := players()
	m.Scan = time.Minute
	bare := struct{ lockkeeper.Conn }{w.conn}
	_, err := w.engine(bare, func(cfg *flush.Config) { cfg.Mappings = []flush.Mapping{m} }).Status(t.Context())
	refused("a Conn with scripts only", err, "Scanner")
}

// manyOnCluster: more values than fit into a batch, some of them large. The user has no right to the witnesses.
func manyOnCluster(t *testing.T, c *cluster) {
	m := players()
	m.Scan = time.Hour
	w := newWorld(t, c.rdb, m)
	pipe := c.rdb.Pipeline()
	for i := range 300 {
		size := 10
		if i%10 == 0 {
			size = 200_000
		}
		pipe.HSet(t.Context(), "player:"+strconv.Itoa(i), "name", strings.Repeat("x", size), "points", i)
	}
	if _, err := pipe.Exec(t.Context()); err != nil {
		t.Fatal(err)
	}
	e := w.engine(checkingConn{w.conn, func(keys []string) error {
		if len(keys) == 1 && strings.HasSuffix(keys[0], ":lk-witness") {
			return lockkeeper.NewReplyError("NOPERM no permissions to access a key")
		}
		return nil
	}}, nil)
	if found, err := e.Scan(t.Context(), "player"); err != nil || found.Changed != 300 {
		t.Fatalf("%+v, %v", found, err)
	}
	w.want(w.allPasses(w.begin(e)), flush.Stats{Keys: 300, Upserts: 300})
	w.rows("SELECT count(*), sum(score), sum(length(name)) FROM player", fmt.Sprintf("300 %d %d", 300*299/2, 30*200_000+270*10))
}

// walkedOnCluster: one walk through the primaries finds the keys of all mappings.
func walkedOnCluster(t *testing.T, c *cluster) {
	ms := everySource()
	for i := range ms {
		ms[i].Scan = time.Hour
	}
	w := newWorld(t, c.rdb, ms...)
	for i := range 100 {
		w.do("HSET", fmt.Sprintf("player:%d:hash", i), "name", "n")
	}
	scans := func(table string) int {
		n := 0
		count := func(sign int) {
			for _, node := range c.nodes {
				n += sign * callsOf(t, client(t, node.Addr()), "scan")
			}
		}
		count(-1)
		if found, err := w.engine(w.conn, nil).Resync(t.Context(), table, nil); err != nil || found.Keys != 100 {
			t.Errorf("%+v, %v", found, err)
		}
		count(1)
		return n
	}
	if one, all := scans("player_hash"), scans(""); all != one || one < len(c.nodes) {
		t.Errorf("%d times SCAN for %d mappings, and %d times for one", all, len(ms), one)
	}
}

// A checkingConn shows the keys of each request to check, which can refuse it. Unlike a tap, it works on a cluster.
type checkingConn struct {
	patientConn
	check func(keys []string) error
}

func (c checkingConn) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	if err := c.check(keys); err != nil {
		return nil, err
	}
	return c.patientConn.EvalSha(ctx, sha, keys, args)
}

func (c checkingConn) Pipeline(ctx context.Context, commands []lockkeeper.Command) ([]any, error) {
	for _, command := range commands {
		if err := c.check([]string{command.Key}); err != nil {
			return nil, err
		}
	}
	return c.patientConn.Pipeline(ctx, commands)
}

// checkedByClient checks the keys of a request like rueidis: builder.go and cmds.go of v1.0.79,
// https://github.com/redis/rueidis/blob/v1.0.79/internal/cmds/cmds.go
func checkedByClient(t *testing.T, c *cluster) {
	w := newWorld(t, c.rdb)
	conn := checkingConn{w.conn, func(keys []string) error {
		if slices.ContainsFunc(keys, func(key string) bool { return script.Slot(key) != script.Slot(keys[0]) }) {
			panic("multi key command with different key slots are not allowed")
		}
		return nil
	}}
	if _, err := w.engine(conn, nil).Status(t.Context()); !errors.Is(err, flush.ErrCluster) {
		t.Errorf("%v; want ErrCluster", err)
	}
	p, err := flush.NewProducer(conn, "", job)
	if err != nil {
		t.Fatal(err)
	}
	if err := p.Delete(t.Context(), "player:7"); !errors.Is(err, flush.ErrCluster) {
		t.Errorf("%v; want ErrCluster", err)
	}
	if err := p.Delete(t.Context(), taggedKey+"7"); err != nil {
		t.Error(err)
	}
}
