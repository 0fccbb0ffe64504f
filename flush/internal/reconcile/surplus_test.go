package reconcile_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
)

func TestRepairDeletesRowsOfEntries(t *testing.T) {
	t.Parallel()
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.Carts())
	w.Do("HSET", "cart:1", "hat", 1, "cap", 2)
	s := w.NewSession()
	w.PassUntilIdle(s)
	w.Exec("INSERT INTO cart (owner, sku, n) VALUES (1, 'left', 1), (2, 'no key', 1)")
	w.Verify(flush.VerifyOptions{Repair: true, Deletes: 0.5})
	w.PassUntilIdle(s)
	w.AssertRows(flushtest.SelectCarts, "1 cap 2;1 hat 1")
}
