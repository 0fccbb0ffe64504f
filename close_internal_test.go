package lockkeeper

import (
	"testing"
	"testing/synctest"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
)

// The client is closed after a call was counted and before it joins the line.
func TestAcquireBesideClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, err := New(new(grantor), Config{})
		if err != nil {
			t.Fatal(err)
		}
		c.beginClose(t.Context(), false)
		for _, mode := range []acquireMode{{until: core.Never}, {waits: true, until: core.Never}} {
			if lease, err := obtainExclusive(t.Context(), c.Mutex("orders"), mode); err != ErrClosed || lease != nil {
				t.Errorf("%+v: got %v, %v; want ErrClosed", mode, lease, err)
			}
		}
		c.tasks.Stop()
	})
}

// Work may check its lease after Close has begun, and before it has canceled that lease.
func TestErrDuringCloseIsNoLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, err := New(new(grantor), Config{})
		if err != nil {
			t.Fatal(err)
		}
		defer c.tasks.Stop()
		lease, err := c.Mutex("orders").Try(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		c.beginClose(t.Context(), false)
		if err := lease.Err(); err != ErrClosed {
			t.Errorf("got %v, want ErrClosed", err)
		}
	})
}
