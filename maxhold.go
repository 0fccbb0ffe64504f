package lockkeeper

import (
	"time"

	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/internal/core"
)

// startMaxHold begins the time of WithMaxHold for a lease whose call has deferred it, and for an inner lease.
func (l *Lease) startMaxHold() {
	c, longest := l.lock.c, l.lock.maxHold
	if longest == 0 {
		return
	}
	now := c.clock.now()
	c.mu.Lock()
	defer c.mu.Unlock()
	if l.outer == nil {
		if validity := &l.hold.core.Lease; validity.End() == core.NotEnded {
			c.keeper.Limit(validity, now, longest)
			c.wakeKeeper(now)
		}
		return
	}
	done := l.doneLocked()
	c.tasks.start(func() {
		timer := time.NewTimer(longest)
		defer timer.Stop()
		select {
		case <-timer.C:
			l.endOverlong()
		case <-done:
		case <-c.tasks.ctx.Done():
		}
	})
}

// endOverlong ends an inner lease at its WithMaxHold. After the margin it counts as released, as the key of another
// lease would expire then. Otherwise work that hangs would keep its turn and the lock for ever.
func (l *Lease) endOverlong() {
	c := l.lock.c
	l.loseFamily(core.HeldMost)
	if backoff.Sleep(c.tasks.ctx, l.lock.kind.Terms.Margin, nil) != nil || !c.tasks.beginCall() {
		return
	}
	defer c.tasks.endWork()
	c.mu.Lock()
	family, ctx := l.familyLocked(nil), l.hold.background
	c.mu.Unlock()
	for _, lease := range family {
		r := lease.beginRelease(ctx)
		r.isTraced = false // its own Release is still to come, and reports the loss
		_ = r.finish(ctx)
	}
}
