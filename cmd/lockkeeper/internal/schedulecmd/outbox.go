package schedulecmd

import (
	"context"
	"sync"
	"time"
)

// mostWaiting is how many reports can wait for each job. A new one replaces the oldest.
const mostWaiting = 10

// An outbox sends reports about jobs in the background, one after the other for each job.
type outbox struct {
	ctx  context.Context
	end  context.CancelFunc
	work sync.WaitGroup

	mu      sync.Mutex
	waiting map[string][]func(context.Context) // by job, for those that have a goroutine
}

func newOutbox() *outbox {
	o := &outbox{waiting: make(map[string][]func(context.Context))}
	o.ctx, o.end = context.WithCancel(context.Background())
	return o
}

// add queues a report of a job. It does not wait.
func (o *outbox) add(job string, do func(context.Context)) {
	o.mu.Lock()
	defer o.mu.Unlock()

	list, isBusy := o.waiting[job]
	if len(list) == mostWaiting {
		list = list[1:]
	}

	o.waiting[job] = append(list, do)
	if !isBusy {
		o.work.Go(func() { o.empty(job) })
	}
}

// empty sends the waiting reports of a job until none is left.
func (o *outbox) empty(job string) {
	for {
		o.mu.Lock()
		list := o.waiting[job]
		if len(list) == 0 {
			delete(o.waiting, job)
			o.mu.Unlock()
			return
		}

		o.waiting[job] = list[1:]
		o.mu.Unlock()
		list[0](o.ctx)
	}
}

// close waits until all reports are sent, but cuts them short after some time. Nothing can be added any
// more.
func (o *outbox) close(after time.Duration) {
	timer := time.AfterFunc(after, o.end)
	defer timer.Stop()

	o.work.Wait()
	o.end()
}
