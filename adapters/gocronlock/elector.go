package gocronlock

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/lockkeeper/lockkeeper"
)

const (
	// startupWait is how long a process's first ticks wait for the election result.
	startupWait = 2 * time.Second

	// campaignRetryDelay is the delay after an error that only an operator can fix.
	campaignRetryDelay = 5 * time.Second
)

// An Elector elects one process to run every job while the others stand by. It implements
// [gocron.Elector] for use with [gocron.WithDistributedElector].
type Elector struct {
	election *lockkeeper.Election
	name     string
	began    time.Time
	cancel   context.CancelFunc
	done     chan struct{} // closed when campaign returns

	first   sync.Once
	elected chan struct{} // closed when this process first becomes the leader

	mu    sync.Mutex
	lease *lockkeeper.Lease // of the current term, or nil
	err   error             // why this process can't be elected, or nil
}

var _ gocron.Elector = (*Elector)(nil)

// NewElector joins the leader election among all processes that use the same name. The process remains
// a candidate until Close is called. See [lockkeeper.Client.Mutex] for the name and options.
func NewElector(locks *lockkeeper.Client, name string, options ...lockkeeper.Option) *Elector {
	ctx, cancel := context.WithCancel(context.Background())
	e := &Elector{
		election: locks.Election(name, options...),
		name:     name,
		began:    time.Now(),
		cancel:   cancel,
		done:     make(chan struct{}),
		elected:  make(chan struct{}),
	}

	go e.campaign(ctx)
	return e
}

// Close resigns leadership so that the next process takes over immediately. It blocks until it has
// resigned, or for at most the TTL if Redis is unresponsive. Shut down the scheduler first, so that no
// jobs are still running.
func (e *Elector) Close() {
	e.cancel()
	<-e.done
}

// campaign runs for election until ctx is canceled or the client is closed.
func (e *Elector) campaign(ctx context.Context) {
	defer close(e.done)

	for {
		err := e.election.Run(ctx, e.lead)
		e.mu.Lock()
		e.err = err
		e.mu.Unlock()
		if errors.Is(err, lockkeeper.ErrClosed) || errors.Is(err, lockkeeper.ErrInvalid) {
			return
		}

		select {
		case <-ctx.Done():
			return
		case <-time.After(campaignRetryDelay):
		}
	}
}

// lead publishes the lease for the duration of one term as leader.
func (e *Elector) lead(ctx context.Context, lease *lockkeeper.Lease) error {
	e.mu.Lock()
	e.lease, e.err = lease, nil
	e.mu.Unlock()

	e.first.Do(func() { close(e.elected) })
	<-ctx.Done()
	e.mu.Lock()
	e.lease = nil
	e.mu.Unlock()

	return context.Cause(ctx)
}

// IsLeader returns nil if this process is the leader. gocron calls it whenever a job is due.
//
// It doesn't contact Redis, and blocks only in the first two seconds after NewElector. During that time
// it waits for the election, so that a job due at startup isn't skipped by every process.
func (e *Elector) IsLeader(ctx context.Context) error {
	if left := startupWait - time.Since(e.began); left > 0 {
		select {
		case <-e.elected:
		case <-time.After(left):
		case <-e.done:
		case <-ctx.Done():
		}
	}

	_, err := e.term()
	return err
}

// term returns the lease of the current term, or an error if there is none.
func (e *Elector) term() (*lockkeeper.Lease, error) {
	e.mu.Lock()
	lease, err := e.lease, e.err
	e.mu.Unlock()

	switch {
	case lease != nil:
		return lease, lease.Err()
	case err != nil:
		return nil, fmt.Errorf("gocronlock: election %q: %w", e.name, err)
	}

	return nil, fmt.Errorf("gocronlock: election %q: this process is not the leader: %w", e.name, lockkeeper.ErrNotHeld)
}

// Task wraps fn in a task whose context is canceled before another process can become the leader. An
// ordinary gocron task would keep running. The lease provides the fencing token.
//
// If leadership is lost, gocron's listeners receive a job error that matches [lockkeeper.ErrLost].
func (e *Elector) Task(fn func(ctx context.Context, lease *lockkeeper.Lease) error) gocron.Task {
	return gocron.NewTask(func(ctx context.Context) error {
		lease, err := e.term()
		if err != nil { // leadership was lost since IsLeader
			return err
		}

		return run(ctx, lease, fn)
	})
}
