package bench

import (
	"context"
	"errors"
	"sync"
	"time"
)

// A worker repeats an operation while log.goesOn, and adds the time of each to log. ctx only ends later, to
// cut short a wait that takes too long.
type worker func(ctx context.Context, log *samples) error

// samples has the measured times of one worker.
type samples struct {
	over        <-chan struct{} // closed when the worker should end
	from, until time.Time       // only operations within this time are counted
	took        histogram
	all         int // number of operations, counted or not
}

func (s *samples) goesOn() bool {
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

// A tally is the sum of all samples of a crew.
type tally struct {
	took    histogram
	elapsed time.Duration // the time in which operations were counted
	all     int
	early   bool // the crew ended before the time was up
}

var errTimeUp = errors.New("the time is up")

// grace is how long workers may take to end. In this time, a waiting worker usually gets its lock. If its
// wait were cut short, the client would need seconds to take back the request.
const grace = time.Second

// crew runs workers for d, and adds up their samples. It does not count the first twentieth of the time, in
// which clients connect and load scripts. The first error ends all workers.
func crew(parent context.Context, d time.Duration, workers []worker) (*tally, error) {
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

	// A timer and no deadline in the context, which would cut the last requests short.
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
			within(grace, ended)
		}

		stopWaiting()
		<-ended
	}

	t := &tally{elapsed: min(time.Since(from), until.Sub(from)), early: time.Now().Before(until)}
	t.add(logs)
	if err := context.Cause(over); err != nil && !errors.Is(err, errTimeUp) {
		return t, err
	}

	return t, nil
}

// mayLinger reports whether workers get the grace time: if the time is up, or if the user has interrupted
// the run, but not after an error.
func mayLinger(parent context.Context, cause error) bool {
	var trouble *troubleError
	return errors.Is(cause, errTimeUp) || parent.Err() != nil && !errors.As(cause, &trouble)
}

// within waits until done is closed, but at most for d.
func within(d time.Duration, done <-chan struct{}) {
	timer := time.NewTimer(d)
	defer timer.Stop()

	select {
	case <-done:
	case <-timer.C:
	}
}

func (t *tally) add(logs []samples) {
	for i := range logs {
		t.took.merge(&logs[i].took)
		t.all += logs[i].all
	}
}
