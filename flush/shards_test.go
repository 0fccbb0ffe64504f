package flush_test

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/redistest"
	"github.com/lockkeeper/lockkeeper/internal/script"
	"github.com/lockkeeper/lockkeeper/internal/testcost"
)

// A worker would take the keys of other shards for deleted. Keys with the hash tag of the job are on one shard.
func TestJobOnShards(t *testing.T) {
	t.Parallel()
	a, b := redistest.Start(t), redistest.Start(t)
	ring := redis.NewRing(&redis.RingOptions{Addrs: map[string]string{"a": a.Addr(), "b": b.Addr()}, ReadTimeout: flushtest.Watchdog, DialTimeout: flushtest.Watchdog})
	defer ring.Close()
	w := flushtest.NewWorld(t, ring, flushtest.TaggedPlayers())
	w.SetMarked(flushtest.TaggedPrefix+"1", "name", "n", "points", "1")
	w.WantStats(w.PassOf(w.NewSession()), flush.Stats{Keys: 1, Upserts: 1})

	wantRefused := func(t *testing.T, conn lockkeeper.Conn) {
		a.Do(t, "FLUSHALL")
		b.Do(t, "FLUSHALL")
		w := flushtest.NewWorld(t, ring)
		ctx, cancel := context.WithTimeout(t.Context(), flushtest.Watchdog)
		defer cancel()
		err := w.NewEngine(conn, nil).Run(ctx, w.NewLocks(lockkeeper.Config{}))
		if !errors.Is(err, flush.ErrCluster) || !strings.Contains(err.Error(), "several servers") {
			t.Errorf("Run returns %v", err)
		}
	}
	wantRefused(t, goredisconn.New(ring))
	t.Run("twemproxy", func(t *testing.T) {
		conn := redistest.NewConn(redistest.StartTwemproxy(t, true, a, b))
		defer conn.Close()
		wantRefused(t, conn)
	})
}

// While a slot moves, Redis refuses a script unless one node has all of its keys, and refuses a command in a script
// on a key that the script has deleted. Writes and deletes get their marks all the same.
func TestMarksWhileTheSlotMoves(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "the move of a slot")
	c := &flushtest.Cluster{Nodes: redistest.StartCluster(t, 3, 0)}
	c.Client = redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{c.Nodes[0].Addr()}, ReadTimeout: flushtest.Watchdog, DialTimeout: flushtest.Watchdog})
	defer c.Client.Close()
	w := flushtest.NewWorld(t, c.Client, flushtest.TaggedPlayers())
	for i := range 3 {
		w.SetMarked(flushtest.TaggedPrefix+strconv.Itoa(i), "name", "n", "points", "1")
	}
	s := w.NewSession()
	w.PassOf(s)
	w.SetMarked(flushtest.TaggedPrefix+"0", "points", "2") // now all keys of the script exist

	slot := strconv.Itoa(int(script.Slot(flushtest.TaggedPrefix)))
	from, to := c.Nodes[c.NodeOf(flushtest.TaggedPrefix)], c.Nodes[(c.NodeOf(flushtest.TaggedPrefix)+1)%3]
	to.Do(t, "CLUSTER", "SETSLOT", slot, "IMPORTING", from.Do(t, "CLUSTER", "MYID").(string))
	from.Do(t, "CLUSTER", "SETSLOT", slot, "MIGRATING", to.Do(t, "CLUSTER", "MYID").(string))
	w.DeleteMarked(flushtest.TaggedPrefix + "1")
	written := make(chan error, 1)
	go func() {
		written <- w.Producer.Set(t.Context(), flushtest.TaggedPrefix+"3", "name", "new", "points", "3")
	}()
	c.MoveSlot(t, flushtest.TaggedPrefix, func() {
		w.DeleteMarked(flushtest.TaggedPrefix + "2")
		redistest.Until(t, "the new key is refused", func() bool {
			return strings.Contains(from.Do(t, "INFO", "errorstats").(string)+to.Do(t, "INFO", "errorstats").(string), "TRYAGAIN")
		})
	})
	if err := <-written; err != nil {
		t.Fatal(err)
	}
	w.PassOf(s)
	w.WantRows(flushtest.SelectPlayers, "0 n 2;3 new 3")
}
