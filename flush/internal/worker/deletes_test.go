package worker_test

import (
	"testing"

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
