package bench

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/backoff"
)

// A worker repeats an operation while log.isRunning, and records each duration in log. ctx is canceled later, to
// abort an operation that takes too long to finish.
type worker func(ctx context.Context, log *samples) error

// samples holds one worker's measurements.
type samples struct {
	over        <-chan struct{} // closed when the worker should stop
	from, until time.Time       // only operations within this window are counted
	took        histogram
	all         int // number of operations, counted or not
}

func (s *samples) isRunning() bool {
	select {
	case <-s.over:
		return false
	default:
		return true
	}
}

func (s *samples) add(began, ended time.Time) {
	s.all++
	if !began.Before(s.from) && !ended.After(s.until) {
		s.took.add(ended.Sub(began))
	}
}

// A tally combines the samples of all workers.
type tally struct {
	took    histogram
	elapsed time.Duration // length of the measurement window
	all     int
	early   bool // the workers stopped before the time was up
}

var errTimeUp = errors.New("the time is up")

// grace is how long workers get to finish, which is usually enough for a waiter to acquire its lock. If the wait
// were canceled instead, the client would need seconds to undo the request.
const grace = time.Second

// runWorkers runs workers for d and merges their samples. The first 5% of the time is a warm-up, in which clients
// connect and load scripts. The first error stops all workers.
func runWorkers(parent context.Context, d time.Duration, workers []worker) (*tally, error) {
	over, end := context.WithCancelCause(parent)
	defer end(nil)

	waiting, stopWaiting := context.WithCancel(context.WithoutCancel(parent))
	defer stopWaiting()

	from := time.Now().Add(d / 20)
	until := from.Add(d - d/20)
	logs := make([]samples, len(workers))
	var wg sync.WaitGroup
	for i, w := range workers {
		logs[i] = samples{over: over.Done(), from: from, until: until}
		wg.Go(func() {
			if err := w(waiting, &logs[i]); err != nil {
				end(err)
			}
		})
	}

	// Use a timer, because a context deadline would abort the final requests.
	timer := time.AfterFunc(d, func() { end(errTimeUp) })
	defer timer.Stop()

	ended := make(chan struct{})
	go func() {
		wg.Wait()
		close(ended)
	}()
	select {
	case <-ended:
	case <-over.Done():
		if mayLinger(parent, context.Cause(over)) {
			_ = backoff.Sleep(waiting, grace, ended)
		}

		stopWaiting()
		<-ended
	}

	t := &tally{elapsed: min(time.Since(from), until.Sub(from)), early: time.Now().Before(until)}
	for i := range logs {
		t.took.merge(&logs[i].took)
		t.all += logs[i].all
	}

	if err := context.Cause(over); err != nil && !errors.Is(err, errTimeUp) {
		return t, err
	}

	return t, nil
}

// mayLinger reports whether workers get the grace period. They do when the time is up or the user interrupts the
// run, but not after an error.
func mayLinger(parent context.Context, cause error) bool {
	return errors.Is(cause, errTimeUp) || parent.Err() != nil && !errors.As(cause, new(*outageError))
}
