package flush

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// This variant of the parent simulation tests liveness. A queue of orders has a backlog with orphans, and its job has
// two unrelated mappings: a live counter, and a log that may be paused. Every valid entry has a deadline.

const (
	// maxOrderWait allows for one search for parents and for writing the backlog, but not for a wait that times out.
	maxOrderWait = 40 * time.Second
	maxHitWait   = 10 * time.Second
)

// Orphans in a backlog hold up neither the valid entries behind them nor other mappings for long.
func TestSimulationOfBacklogs(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	const relativeCost = 50 // of one run, compared with the other simulations
	simulateParents(t, firstSeed(), max(1, runCount(400)/relativeCost), (*parentWorld).runBacklog)
}

// sqlQueue consumes a list or stream, and inserts its entries with custom SQL into the table of the same name.
func sqlQueue(table string, source Source) Mapping {
	m := Mapping{
		Name: table, Keys: table, Source: source, Take: true,
		Values: []Column{{Name: "id", Type: Int64}, {Name: "parent", Type: Int64}},
		SQL:    []string{"INSERT INTO " + table + " (id, parent) VALUES (:id, :parent)"},
	}
	if source == Streams {
		m.Values[0].Field = "n"
	} else {
		m.Each = &Each{Value: EachJSON, Oldest: Left}
	}
	return m
}

func (w *parentWorld) drawBacklogJob() *parentJob {
	storetest.Exec(w.t, w.db, "CREATE TABLE hits (id bigint, parent bigint)")
	storetest.Exec(w.t, w.db, "CREATE TABLE users_log (id bigint, parent bigint)")

	orders := sqlQueue("orders", oneOf(w.rng, Lists, Streams))
	if w.rng.IntN(3) == 0 { // map columns instead of using custom SQL
		orders.Table = "orders"
		orders.NoRow = oneOf(w.rng, NoRowPark, NoRowDrop)
		orders.Key, orders.Columns = orders.Values[:1], orders.Values[1:]
		orders.Columns[0].Overwrite = true
		orders.Values, orders.SQL = nil, nil
	}

	shop := w.addJob("shop")
	shop.cfg.Interval = time.Second
	for _, m := range []Mapping{w.drawMapping("users"), orders, sqlQueue("hits", Lists), sqlQueue("users_log", Lists)} {
		w.addMapping(shop, m)
	}
	return shop
}

func (w *parentWorld) runBacklog() {
	shop := w.drawBacklogJob()
	w.startWorker(shop)
	w.runFor(time.Second)
	if w.rng.IntN(2) == 0 {
		w.t.Log("pausing users_log")
		require.NoError(w.t, shop.admin.Pause(w.t.Context(), Pause{Table: "users_log"}))
	}

	// Only requests advance the fake clock, so small batches make a short backlog behave like a long one.
	backlog := min(300*shop.cfg.Batch, 3000)
	orphanEvery := oneOf(w.rng, 100, backlog)
	w.t.Logf("backlog=%d batch=%d orphanEvery=%d", backlog, shop.cfg.Batch, orphanEvery)
	w.send("users", 1, 0)
	w.sendOrders(backlog, orphanEvery)

	for second := 1; second <= int(maxOrderWait.Seconds()); second++ {
		w.send("hits", second, 0)
		w.runFor(time.Second)
		due := second - int(maxHitWait.Seconds())
		if got := storetest.QueryValue[int](w.t, w.db, "SELECT count(*) FROM hits"); got < due {
			w.t.Fatalf("after %d s, got %d hits, want the %d that are older than %s", second, got, due, maxHitWait)
		}
	}
	w.assertRowCount("orders", backlog)
}

// sendOrders atomically writes orders of user 1, with an orphan before every orphanEvery of them.
func (w *parentWorld) sendOrders(count, orphanEvery int) {
	w.redis.mu.Lock()
	defer w.redis.mu.Unlock()
	for i := range count {
		if i%orphanEvery == 0 {
			w.orphans++
			w.write("orders", firstOrphan+w.orphans, absentParentID)
		}
		w.write("orders", i, 1)
	}
}
