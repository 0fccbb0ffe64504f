package gocronlock

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/lockkeepertest"
)

// A candidate is a process with one job, which counts its runs.
type candidate struct {
	elector   *Elector
	scheduler gocron.Scheduler
	runs      atomic.Int32
}

func newCandidate(t *testing.T, locks *lockkeeper.Client) *candidate {
	t.Helper()
	c := &candidate{elector: NewElector(locks, "jobs")}
	t.Cleanup(c.elector.Close)
	c.scheduler = newScheduler(t, gocron.WithDistributedElector(c.elector))
	_, err := c.scheduler.NewJob(gocron.DurationJob(10*time.Millisecond), c.elector.Task(func(ctx context.Context, lease *lockkeeper.Lease) error {
		c.runs.Add(1)
		return ctx.Err()
	}))
	require.NoError(t, err)
	c.scheduler.Start()
	return c
}

// One scheduler runs all jobs. After its end, the other one does.
func TestElector(t *testing.T) {
	inMemory(t, func(t *testing.T, server *lockkeepertest.Memory) {
		first := newCandidate(t, newClient(t, server))
		redistest.WaitFor(t, "the first runs", func() bool { return first.runs.Load() > 0 })
		second := newCandidate(t, newClient(t, server))
		redistest.WaitFor(t, "the second stands by", func() bool {
			return errors.Is(second.elector.IsLeader(t.Context()), lockkeeper.ErrNotHeld)
		})
		before := first.runs.Load()
		redistest.WaitFor(t, "the first goes on", func() bool { return first.runs.Load() > before+10 })
		if n := second.runs.Load(); n != 0 {
			t.Errorf("the second has run %d times beside the first", n)
		}
		assert.NoError(t, first.scheduler.StopJobs())
		first.elector.Close()
		redistest.WaitFor(t, "the second runs", func() bool { return second.runs.Load() > 0 })
		assert.Error(t, first.elector.IsLeader(t.Context()), "the first is elected after Close")
	})
}

// A job that is due at once waits for the election, and is not left out.
func TestFirstTickWaitsForTheElection(t *testing.T) {
	inMemory(t, func(t *testing.T, server *lockkeepertest.Memory) {
		elector := NewElector(newClient(t, server), "jobs")
		defer elector.Close()
		assert.NoError(t, elector.IsLeader(t.Context()))
	})
}

// An elector that can't be elected returns the reason, and ends.
func TestElectorThatCannotWork(t *testing.T) {
	inMemory(t, func(t *testing.T, server *lockkeepertest.Memory) {
		elector := NewElector(newClient(t, server), "")
		defer elector.Close()
		assert.ErrorIs(t, elector.IsLeader(t.Context()), lockkeeper.ErrInvalid)
	})
}

// Closing a client ends its electors.
func TestElectorOfAClosedClient(t *testing.T) {
	inMemory(t, func(t *testing.T, server *lockkeepertest.Memory) {
		locks := newClient(t, server)
		elector := NewElector(locks, "jobs")
		defer elector.Close()
		redistest.WaitFor(t, "it is elected", func() bool { return elector.IsLeader(t.Context()) == nil })
		assert.NoError(t, locks.Close(t.Context()))
		<-elector.done
		assert.ErrorIs(t, elector.IsLeader(t.Context()), lockkeeper.ErrClosed)
	})
}

func TestClientCloseWaitsForTheLeadersTask(t *testing.T) {
	inMemory(t, func(t *testing.T, server *lockkeepertest.Memory) {
		locks := newClient(t, server)
		elector := NewElector(locks, "jobs")
		defer elector.Close()
		scheduler := newScheduler(t, gocron.WithDistributedElector(elector))
		started, wasHeld := make(chan struct{}), make(chan bool, 1)
		_, err := scheduler.NewJob(gocron.OneTimeJob(gocron.OneTimeJobStartImmediately()), elector.Task(func(ctx context.Context, _ *lockkeeper.Lease) error {
			close(started)
			<-ctx.Done()
			time.Sleep(time.Millisecond)
			_, isHeld := server.Get("lockkeeper:jobs")
			wasHeld <- isHeld
			return nil
		}))
		require.NoError(t, err)
		scheduler.Start()
		<-started
		assert.NoError(t, locks.Close(t.Context()))
		assert.True(t, <-wasHeld, "leadership was released while the task was running")
	})
}
