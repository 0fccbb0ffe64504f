package main

import (
	"context"
	"errors"
	"io"
	"os"
	"time"

	"github.com/lockkeeper/lockkeeper/lab/rig"
)

// setUpWithin is how long a worker may take until it is ready, and for its answer after the work.
const setUpWithin = 30 * time.Second

// bench is the coordinator. It starts servers and workers, and reads the server's counters
// before and after the work.
type bench struct {
	clock    clock
	dir      string // the files of the current cell
	unix     bool   // the workers reach Redis through a Unix socket
	progress io.Writer
}

// withServer runs f with a new redis-server, so its data and counters are empty.
func (b *bench) withServer(ctx context.Context, f func(s *server) error) (err error) {
	if b.dir, err = os.MkdirTemp("", "lockkeeper-bench-"); err != nil {
		return err
	}

	defer func() { err = errors.Join(err, os.RemoveAll(b.dir)) }()

	s, err := startServer(b.dir, b.unix)
	if err != nil {
		return err
	}
	defer s.stop()

	return f(s)
}

// withWorkers starts a worker for each job, runs f when all are ready, and waits until they
// have ended.
func (b *bench) withWorkers(ctx context.Context, jobs []job, f func(workers []*process) error) (err error) {
	var workers []*process
	defer func() {
		for _, w := range workers {
			w.End()
		}

		for _, w := range workers {
			if stopErr := w.stop(); err == nil {
				err = stopErr
			}
		}
	}()

	for _, j := range jobs {
		w, err := startWorker(j)
		if err != nil {
			return err
		}

		workers = append(workers, w)
	}

	starting, cancel := context.WithTimeout(ctx, setUpWithin)
	defer cancel()

	for _, w := range workers {
		if err := w.receive(starting, "ready", nil); err != nil {
			if ctx.Err() == nil {
				w.Quit() // it prints where its goroutines hang
			}

			return err
		}
	}

	return f(workers)
}

// A load is the CPU time at one moment: that of all programs, and that of this process and
// its children.
type load struct {
	start     time.Time
	busy, own time.Duration
}

func newLoad() load {
	return load{time.Now(), rig.Busy(), rig.OwnCPU() + rig.CPUOfEndedChildren()}
}

// others returns how much of the cores other programs have used since newLoad, in per cent.
// The children must have ended.
func (l load) others() float64 {
	now := newLoad()
	used := (now.busy - l.busy) - (now.own - l.own)
	return rig.PercentOfCores(used, now.start.Sub(l.start))
}
