package lockkeeper

import (
	"testing"
	"testing/synctest"

	"github.com/lockkeeper/lockkeeper/internal/core"
)

// The client is closed after a call was counted and before it joins the line.
func TestAcquireBesideClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, err := New(new(grantor), Config{})
		if err != nil {
			t.Fatal(err)
		}
		c.beginClose()
		for _, mode := range []acquireMode{{until: core.Never}, {waits: true, until: core.Never}} {
			if lease, err := obtainExclusive(t.Context(), c.Mutex("orders"), mode); err != ErrClosed || lease != nil {
				t.Errorf("%+v: got %v, %v; want ErrClosed", mode, lease, err)
			}
		}
		c.tasks.Stop()
	})
}
