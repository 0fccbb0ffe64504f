package reconcile_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
)

func TestRepairDeletesRowsOfEntries(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.Carts())
	env.Do("HSET", "cart:1", "hat", 1, "cap", 2)
	session := env.NewSession()
	env.PassUntilIdle(session)
	env.Exec("INSERT INTO cart (owner, sku, n) VALUES (1, 'left', 1), (2, 'no key', 1)")

	env.Verify(flush.VerifyOptions{Repair: true, Deletes: 0.5})
	env.PassUntilIdle(session)

	env.AssertRows(flushtest.SelectCarts, "1 cap 2;1 hat 1")
}
