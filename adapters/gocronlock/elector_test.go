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
	task := c.elector.Task(func(ctx context.Context, _ *lockkeeper.Lease) error {
		c.runs.Add(1)
		return ctx.Err()
	})
	_, err := c.scheduler.NewJob(gocron.DurationJob(10*time.Millisecond), task)
	require.NoError(t, err)
	c.scheduler.Start()
	return c
}

func TestOnlyTheLeaderRunsJobs(t *testing.T) {
	inMemory(t, func(t *testing.T, server *lockkeepertest.Memory) {
		first := newCandidate(t, newClient(t, server))
		redistest.WaitFor(t, "the first runs", func() bool { return first.runs.Load() > 0 })
		second := newCandidate(t, newClient(t, server))
		redistest.WaitFor(t, "the second stands by", func() bool {
			return errors.Is(second.elector.IsLeader(t.Context()), lockkeeper.ErrNotHeld)
		})

		before := first.runs.Load()
		redistest.WaitFor(t, "the first keeps running", func() bool { return first.runs.Load() > before+10 })
		assert.Equal(t, second.runs.Load(), 0, "the standby must not run jobs")

		assert.NoError(t, first.scheduler.StopJobs())
		first.elector.Close()

		redistest.WaitFor(t, "the second runs", func() bool { return second.runs.Load() > 0 })
		assert.Error(t, first.elector.IsLeader(t.Context()), "a closed elector must not be the leader")
	})
}

// A job that is due immediately must not be skipped.
func TestFirstTickWaitsForTheElection(t *testing.T) {
	inMemory(t, func(t *testing.T, server *lockkeepertest.Memory) {
		elector := NewElector(newClient(t, server), "jobs")
		defer elector.Close()

		assert.NoError(t, elector.IsLeader(t.Context()))
	})
}

func TestElectorReportsInvalidName(t *testing.T) {
	inMemory(t, func(t *testing.T, server *lockkeepertest.Memory) {
		elector := NewElector(newClient(t, server), "")
		defer elector.Close()

		assert.ErrorIs(t, elector.IsLeader(t.Context()), lockkeeper.ErrInvalid)
	})
}

func TestClientCloseStopsItsElectors(t *testing.T) {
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
		started := make(chan struct{})
		wasHeld := make(chan bool, 1)
		task := elector.Task(func(ctx context.Context, _ *lockkeeper.Lease) error {
			close(started)
			<-ctx.Done()
			time.Sleep(time.Millisecond)
			_, isHeld := server.Get("lockkeeper:jobs")
			wasHeld <- isHeld
			return nil
		})
		_, err := scheduler.NewJob(gocron.OneTimeJob(gocron.OneTimeJobStartImmediately()), task)
		require.NoError(t, err)
		scheduler.Start()
		<-started

		assert.NoError(t, locks.Close(t.Context()))

		assert.True(t, <-wasHeld, "leadership was released while the task was running")
	})
}
