package child

import (
	"context"
	"runtime"
	"sync"
	"time"
)

// A Throttle limits how many commands are being started at a time, but not how many run.
//
// A goroutine can't be preempted between fork and exec. Without a limit, a burst of commands occupies all of the Go
// runtime's processors, and lock renewals queue behind it until the leases expire.
type Throttle struct{ slots chan struct{} }

// NewThrottle returns a Throttle that leaves half of the processors to other work.
func NewThrottle() *Throttle {
	return &Throttle{slots: make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2))}
}

// slotTimeout is how long a start may occupy a slot. One that hangs, as on an unresponsive file system, must not block
// other commands.
const slotTimeout = time.Second

// acquire waits for a slot. It fails if ctx is canceled, even if a slot is free. A nil Throttle has no limit.
func (t *Throttle) acquire(ctx context.Context) (release func(), err error) {
	if t == nil || ctx.Err() != nil {
		return func() {}, context.Cause(ctx)
	}

	select {
	case t.slots <- struct{}{}:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}

	free := sync.OnceFunc(func() { <-t.slots })
	timeout := time.AfterFunc(slotTimeout, free)
	return func() {
		timeout.Stop()
		free()
	}, nil
}
