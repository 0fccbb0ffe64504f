package worker_test

import (
	"errors"
	"sync"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
)

// The query for the rows to delete pauses the mapping. The deleted Redis key has no other change that keeps it dirty.
func TestDeleteThatPausesItsMappingIsAppliedAfterResume(t *testing.T) {
	t.Parallel()
	carts := flushtest.Carts()
	carts.Follow = false // a scan would mark the key again
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), carts)
	session := env.NewSession()
	env.SetMarked("cart:1", "apple", "3")
	env.SetMarked("cart:2", "pear", "4")
	env.PassUntilFlushed(session)

	env.Exec("ALTER TABLE cart RENAME TO migrating")
	env.DeleteMarked("cart:1")
	env.RunPassWith(session)
	env.AssertPauses("cart")

	env.Exec("ALTER TABLE migrating RENAME TO cart")
	env.Resume("cart")
	env.PassUntilFlushed(session)
	env.AssertRows(flushtest.SelectCarts, "2 pear 4")
}

func TestBatchInFlightKeepsRowsImportedAfterPause(t *testing.T) {
	t.Parallel()
	for name, table := range map[string]string{"paused job": "", "paused mapping": "cart"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			carts := flushtest.Carts()
			carts.Follow = false // a scan would mark the key again
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), carts)
			operator := env.NewEngine(env.Conn, nil)
			conn := flushtest.NewHookConn(env)
			session := env.Begin(env.NewEngine(conn, nil))
			env.SetMarked("cart:1", "apple", "3", "fig", "1")
			env.PassUntilFlushed(session)

			// The row of kiwi can be inserted only after that of fig is deleted.
			env.Exec("CREATE UNIQUE INDEX cart_n ON cart (owner, n)")
			env.DoMarked("cart:1", "HDEL", "fig")
			env.SetMarked("cart:1", "kiwi", "1")
			pauseAndImport := sync.OnceFunc(func() {
				env.RequireNoError(operator.Pause(t.Context(), flush.Pause{Table: table, Reason: "import"}))
				env.Exec("INSERT INTO cart (owner, sku, n) VALUES (1, 'pear', 4)")
			})
			conn.After = func(step flushtest.Step) error {
				if step == flushtest.StepRead {
					pauseAndImport()
				}
				return nil
			}
			if _, err := session.Pass(t.Context()); !errors.Is(err, flush.ErrPaused) {
				env.RequireNoError(err)
			}
			env.AssertRows(flushtest.SelectCarts, "1 apple 3;1 fig 1;1 pear 4")

			// The changes only wait.
			env.Do("HSET", "cart:1", "pear", "4")
			env.Resume(table)
			env.PassUntilFlushed(session)
			env.AssertRows(flushtest.SelectCarts, "1 apple 3;1 kiwi 1;1 pear 4")
		})
	}
}
