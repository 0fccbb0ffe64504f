package main

// This file has the code with which docs/guides/moving.md moves from another lock library, and runs it beside
// that library.

import (
	"context"
	"crypto/rand"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bsm/redislock"
	"github.com/go-redsync/redsync/v4"
	redsyncgoredis "github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"
	"github.com/redis/rueidis/rueidislock"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

type lockedWork = func(context.Context, *lockkeeper.Lease) error

// A deployment is one version of a service: it does the work under the lock "orders".
type deployment func(ctx context.Context, work lockedWork) error

func withBothLocks(ctx context.Context, rs *redsync.Redsync, locks *lockkeeper.Client, work lockedWork) error {
	old := rs.NewMutex("orders") // exactly as before
	if err := old.LockContext(ctx); err != nil {
		return err
	}
	defer old.UnlockContext(context.WithoutCancel(ctx))
	return locks.Mutex("orders").Do(ctx, work)
}

// oldLibraries returns a service for each library that stores a lock in one Redis key. Each polls every millisecond.
func oldLibraries(rdb *redis.Client) map[string]deployment {
	return map[string]deployment{
		"redsync": func(ctx context.Context, work lockedWork) error {
			m := redsync.New(redsyncgoredis.NewPool(rdb)).NewMutex("orders", redsync.WithExpiry(time.Hour), redsync.WithRetryDelay(time.Millisecond), redsync.WithTries(1<<30))
			if err := m.LockContext(ctx); err != nil {
				return err
			}
			defer m.Unlock()
			return work(ctx, nil)
		},
		"redislock": func(ctx context.Context, work lockedWork) error {
			lock, err := redislock.Obtain(ctx, rdb, "orders", time.Hour, &redislock.Options{RetryStrategy: redislock.LinearBackoff(time.Millisecond)})
			if err != nil {
				return err
			}
			return errors.Join(work(ctx, nil), lock.Release(ctx))
		},
		"SET NX": func(ctx context.Context, work lockedWork) error {
			owner := rand.Text()
			for rdb.SetArgs(ctx, "orders", owner, redis.SetArgs{Mode: "NX", TTL: time.Hour}).Err() != nil {
				if time.Sleep(time.Millisecond); ctx.Err() != nil {
					return ctx.Err()
				}
			}
			return errors.Join(work(ctx, nil), rdb.Eval(ctx, compareAndDelete, []string{"orders"}, owner).Err())
		},
	}
}

// runSideBySide runs two instances of each version until each instance has worked five times. No two may overlap.
func runSideBySide(t *testing.T, versions ...deployment) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	var working, finished atomic.Int32
	var instances sync.WaitGroup
	for _, version := range append(versions, versions...) {
		instances.Go(func() {
			for holds := 1; int(finished.Load()) < 2*len(versions); holds++ {
				err := version(ctx, func(context.Context, *lockkeeper.Lease) error {
					defer working.Add(-1)
					assert.LessOrEqual(t, working.Add(1), 1, "two instances work at the same time")
					time.Sleep(time.Millisecond)
					return nil
				})
				if err != nil {
					t.Errorf("hold %d: %v", holds, err)
					return
				}
				if holds == 5 {
					finished.Add(1)
				}
				time.Sleep(2 * time.Millisecond)
			}
		})
	}
	instances.Wait()
}

func TestMovingWithoutAStop(t *testing.T) {
	rdb := redis.NewClient(&redis.Options{Addr: redistest.Start(t).Addr()})
	defer rdb.Close()
	clientWith := func(prefix string) *lockkeeper.Client {
		locks, err := lockkeeper.New(goredisconn.New(rdb), lockkeeper.Config{Prefix: prefix, TTL: time.Hour})
		require.NoError(t, err)
		return locks
	}
	locks, unprefixed := clientWith(""), clientWith(lockkeeper.NoPrefix)
	defer locks.Close(t.Context())
	defer unprefixed.Close(t.Context())
	moved := locks.Mutex("orders").Do
	for name, old := range oldLibraries(rdb) {
		t.Run(name, func(t *testing.T) {
			both := func(ctx context.Context, work lockedWork) error {
				return old(ctx, func(ctx context.Context, _ *lockkeeper.Lease) error { return moved(ctx, work) })
			}
			runSideBySide(t, old, both)
			runSideBySide(t, both, moved)

			// Only the same key excludes the old library.
			err := old(t.Context(), func(ctx context.Context, _ *lockkeeper.Lease) error {
				_, err := unprefixed.Mutex("orders").Try(ctx)
				assert.ErrorIs(t, err, lockkeeper.ErrHeld)
				return moved(ctx, func(context.Context, *lockkeeper.Lease) error { return nil })
			})
			assert.NoError(t, err)
			err = unprefixed.Mutex("orders").Do(t.Context(), func(ctx context.Context, _ *lockkeeper.Lease) error {
				ctx, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
				defer cancel()
				return old(ctx, func(context.Context, *lockkeeper.Lease) error {
					t.Error("the old library got the lock too")
					return nil
				})
			})
			assert.Error(t, err, "the old library reports no error")
		})
	}
	err := withBothLocks(t.Context(), redsync.New(redsyncgoredis.NewPool(rdb)), locks, func(ctx context.Context, _ *lockkeeper.Lease) error {
		if n := rdb.Exists(ctx, "orders", "lockkeeper:orders").Val(); n != 2 {
			t.Errorf("the guide's code holds %d of 2 locks", n)
		}
		return nil
	})
	assert.NoError(t, err)
}

func withRueidislockToo(ctx context.Context, locker rueidislock.Locker, locks *lockkeeper.Client, work lockedWork) error {
	ctx, release, err := locker.WithContext(ctx, "orders") // exactly as before
	if err != nil {
		return err
	}
	defer release()
	return locks.Mutex("orders").Do(ctx, work)
}

func TestMovingFromRueidislock(t *testing.T) {
	addr := redistest.Start(t).Addr()
	rdb := redis.NewClient(&redis.Options{Addr: addr})
	defer rdb.Close()

	locks, err := lockkeeper.New(goredisconn.New(rdb), lockkeeper.Config{TTL: time.Hour})
	require.NoError(t, err)
	defer locks.Close(t.Context())

	locker, err := rueidislock.NewLocker(rueidislock.LockerOption{
		ClientOption: rueidis.ClientOption{InitAddress: []string{addr}},
		KeyValidity:  time.Hour,
		TryNextAfter: time.Minute, // the request timeout, whose default is too short for a busy host
	})
	require.NoError(t, err)
	defer locker.Close()

	old := func(ctx context.Context, work lockedWork) error {
		ctx, release, err := locker.WithContext(ctx, "orders")
		if err != nil {
			return err
		}
		defer release()

		return work(ctx, nil)
	}
	both := func(ctx context.Context, work lockedWork) error { return withRueidislockToo(ctx, locker, locks, work) }
	moved := locks.Mutex("orders").Do

	runSideBySide(t, old, both)
	runSideBySide(t, both, moved)

	err = old(t.Context(), func(ctx context.Context, _ *lockkeeper.Lease) error {
		return locks.Mutex("orders").TryDo(ctx, func(context.Context, *lockkeeper.Lease) error { return nil })
	})
	assert.NoError(t, err, "the old lock alone must not exclude Lockkeeper")

	err = both(t.Context(), func(ctx context.Context, _ *lockkeeper.Lease) error {
		require.NoError(t, rdb.Del(t.Context(), "rueidislock:0:orders", "rueidislock:1:orders", "rueidislock:2:orders").Err())
		select {
		case <-ctx.Done():
		case <-time.After(time.Minute):
		}

		return ctx.Err()
	})
	assert.ErrorIs(t, err, context.Canceled, "losing the old lock must cancel the work")
}
