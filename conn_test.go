package lockkeeper_test

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
)

// The network silently drops everything, and closes nothing. Whenever that begins, a lease ends at its
// deadline, and its key outlives it by the margin.
func TestSilentHole(t *testing.T) {
	bubble(t, func(t *testing.T) {
		for begins := time.Duration(0); begins < 7*time.Second; begins += 70 * ms {
			h := holds(t)
			h.wire.breaks(slow(100*ms, 200*ms))
			time.Sleep(begins)
			h.wire.breaks(hangs)
			<-h.ctx.Done()
			if early, left := time.Until(h.lease.Deadline()), h.server.TTL(ordersKey); early != 0 || left < time.Second-ms {
				t.Errorf("a hole after %s: the lease ended %s before its deadline, and %s before its key", begins, early, left)
			}
		}
	})
}

// On the real clock of this machine, too, a lease's deadline is before the expiry of its key.
func TestDeadlineOnARealServer(t *testing.T) {
	t.Parallel()
	s := startReal(t)
	lease := mustAcquire(t, newClient(t, s.conn, lockkeeper.Config{TTL: time.Hour, Margin: 30 * ms}).Mutex("orders"))
	deadline := lease.Deadline()
	if expires := time.UnixMilli(s.Do(t, "PEXPIRETIME", ordersKey).(int64)); !deadline.Before(expires) {
		t.Errorf("the lease lasts until %s, and its key until %s", deadline, expires)
	}
}
