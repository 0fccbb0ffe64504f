package schedulecmd

import (
	"context"
	"sync"
	"time"
)

// maxQueuedReports limits each job's queue. When it is full, the oldest report is dropped.
const maxQueuedReports = 10

// An outbox sends reports in the background, sequentially for each job.
type outbox struct {
	ctx    context.Context
	cancel context.CancelFunc
	work   sync.WaitGroup

	mu      sync.Mutex
	waiting map[string][]func(context.Context) // has an entry for each job with a running goroutine
}

func newOutbox() *outbox {
	o := &outbox{waiting: make(map[string][]func(context.Context))}
	o.ctx, o.cancel = context.WithCancel(context.Background())
	return o
}

// add queues a report without blocking.
func (o *outbox) add(job string, do func(context.Context)) {
	o.mu.Lock()
	defer o.mu.Unlock()

	list, isBusy := o.waiting[job]
	if len(list) == maxQueuedReports {
		list = list[1:]
	}

	o.waiting[job] = append(list, do)
	if !isBusy {
		o.work.Go(func() { o.drain(job) })
	}
}

// drain sends a job's queued reports until none remain.
func (o *outbox) drain(job string) {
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

// close waits for all reports to be sent, and cancels them after the given timeout. Don't call add afterward.
func (o *outbox) close(after time.Duration) {
	timer := time.AfterFunc(after, o.cancel)
	defer timer.Stop()

	o.work.Wait()
	o.cancel()
}
