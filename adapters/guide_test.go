//go:build unix

package adapters_test

// This file runs code quoted in README.md, docs/guides/library.md, docs/guides/moving.md and docs/operations/redis.md
// against real servers.

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func reportUnderLock(ctx context.Context, rdb *redis.Client, buildReport func(context.Context) error) error {
	locks, err := lockkeeper.New(goredisconn.New(rdb), lockkeeper.Config{}) // rdb: your go-redis client
	if err != nil {
		return err
	}
	defer locks.Close(ctx)
	return locks.Mutex("report").Do(ctx, func(ctx context.Context, _ *lockkeeper.Lease) error {
		return buildReport(ctx) // runs in one process at a time
	})
}

func runUntilSignal(locks *lockkeeper.Client, work func(context.Context) error) (err error) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	defer func() { // runs after the cancel and Release below
		closeCtx, cancelClose := context.WithTimeout(context.Background(), 30*time.Second)
		defer cancelClose()
		err = errors.Join(err, locks.Close(closeCtx))
	}()

	lease, err := locks.Mutex("worker").Acquire(ctx)
	if err != nil {
		return err
	}
	defer lease.Release(ctx)
	ctx, cancel := lease.Bind(ctx)
	defer cancel()
	return work(ctx) // runs until ctx is canceled
}

type mutex struct {
	lock   *lockkeeper.Lock // such as locks.Mutex(name, lockkeeper.WithTTL(expiry))
	lease  *lockkeeper.Lease
	unbind context.CancelFunc
}

func (m *mutex) Lock(ctx context.Context) error {
	lease, err := m.lock.Acquire(ctx)
	if err != nil {
		return err
	}
	m.lease = lease
	_, m.unbind = lease.Bind(context.Background()) // makes Close wait for Unlock
	return nil
}

func (m *mutex) Unlock(ctx context.Context) error {
	if m.lease == nil {
		return lockkeeper.ErrNotHeld
	}
	defer m.unbind()
	return m.lease.Release(ctx) // ErrLost: another holder may have run concurrently
}

func TestReadmeLockExcludesOthersAndIsReleased(t *testing.T) {
	other, rdb := guideClient(t)

	var errWhileHeld error
	err := reportUnderLock(t.Context(), rdb, func(ctx context.Context) error {
		_, errWhileHeld = other.Mutex("report").Try(ctx)
		return nil
	})

	require.NoError(t, err)
	assert.ErrorIs(t, errWhileHeld, lockkeeper.ErrHeld)
	_, err = other.Mutex("report").Try(t.Context())
	assert.NoError(t, err, "the lock must be free afterward")
}

// guideClient returns a client for a new server, because the quoted code uses fixed lock names.
func guideClient(t *testing.T) (*lockkeeper.Client, *redis.Client) {
	t.Helper()
	rdb := redis.NewClient(&redis.Options{Addr: redistest.Start(t).Addr()})
	t.Cleanup(func() { rdb.Close() })
	locks, err := lockkeeper.New(goredisconn.New(rdb), lockkeeper.Config{TTL: time.Hour})
	require.NoError(t, err)
	t.Cleanup(func() { locks.Close(t.Context()) })
	return locks, rdb
}

// The safety margin exceeds the deadline of Close, so Close fails if it runs while the lease is still bound.
func TestGuideShutdownReleasesTheLockAfterASignal(t *testing.T) {
	locks, rdb := guideClient(t)

	err := runUntilSignal(locks, func(ctx context.Context) error {
		require.NoError(t, syscall.Kill(os.Getpid(), syscall.SIGTERM))
		<-ctx.Done()
		assert.NoError(t, rdb.Get(t.Context(), "lockkeeper:worker").Err(), "the lock is held while the work stops")
		return nil
	})

	assert.NoError(t, err)
	assert.ErrorIs(t, rdb.Get(t.Context(), "lockkeeper:worker").Err(), redis.Nil)
	_, err = locks.Mutex("worker").Try(t.Context())
	assert.ErrorIs(t, err, lockkeeper.ErrClosed)
}

func TestGuideWrapperHoldsTheLockThroughClose(t *testing.T) {
	locks, rdb := guideClient(t)
	m := &mutex{lock: locks.Mutex("orders")}
	require.NoError(t, m.Lock(t.Context()))
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()

	err := locks.Close(ctx)

	assert.ErrorIs(t, err, context.DeadlineExceeded)
	assert.NoError(t, rdb.Get(t.Context(), "lockkeeper:orders").Err())
	assert.NoError(t, m.Unlock(t.Context()))
	assert.ErrorIs(t, rdb.Get(t.Context(), "lockkeeper:orders").Err(), redis.Nil)
}

func TestGuideWrapperReportsALockThatIsNotHeld(t *testing.T) {
	locks, rdb := guideClient(t)
	m := &mutex{lock: locks.Mutex("orders")}
	assert.ErrorIs(t, m.Unlock(t.Context()), lockkeeper.ErrNotHeld)

	require.NoError(t, m.Lock(t.Context()))
	require.NoError(t, rdb.Del(t.Context(), "lockkeeper:orders").Err())

	assert.ErrorIs(t, m.Unlock(t.Context()), lockkeeper.ErrLost)
}

func TestGuideSentinelClientReplicatesItsLock(t *testing.T) {
	t.Parallel()
	group := redistest.StartSentinel(t)
	group.Set("down-after-milliseconds", "3600000") // a busy host must not cause a failover
	group.WaitForStable()
	name, addrs := group.Name, group.Addrs()

	rdb := redis.NewFailoverClient(&redis.FailoverOptions{
		MasterName:    name,  // such as "mymaster"
		SentinelAddrs: addrs, // host:port of each Sentinel
		DialTimeout:   3 * time.Second,
		ReadTimeout:   time.Second,
	})
	defer rdb.Close()
	locks, err := lockkeeper.New(goredisconn.New(rdb), lockkeeper.Config{
		Sentinel: &lockkeeper.Sentinel{Name: name, Addrs: addrs},
	})
	require.NoError(t, err)
	defer locks.Close(t.Context())
	_, err = locks.Mutex("orders", lockkeeper.WithTTL(time.Hour)).Acquire(t.Context())

	require.NoError(t, err)
	for _, server := range group.Servers {
		assert.Equal(t, server.Do(t, "EXISTS", "lockkeeper:orders"), any(int64(1)), server.Addr())
	}
}
