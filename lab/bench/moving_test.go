package main

// This file runs the migration code from docs/guides/moving.md alongside the libraries that it replaces.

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
			m := redsync.New(redsyncgoredis.NewPool(rdb)).NewMutex("orders",
				redsync.WithExpiry(time.Hour), redsync.WithRetryDelay(time.Millisecond), redsync.WithTries(1<<30))
			if err := m.LockContext(ctx); err != nil {
				return err
			}
			defer m.Unlock()
			return work(ctx, nil)
		},
		"redislock": func(ctx context.Context, work lockedWork) error {
			opts := &redislock.Options{RetryStrategy: redislock.LinearBackoff(time.Millisecond)}
			lock, err := redislock.Obtain(ctx, rdb, "orders", time.Hour, opts)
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

// runSideBySide runs two instances of each version until all have held the lock several times. No two may overlap.
func runSideBySide(t *testing.T, versions ...deployment) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()

	const minHolds = 5
	var working, finished atomic.Int32
	var instances sync.WaitGroup
	for _, version := range append(versions, versions...) {
		instances.Go(func() {
			for holds := 1; int(finished.Load()) < 2*len(versions); holds++ {
				err := version(ctx, func(context.Context, *lockkeeper.Lease) error {
					defer working.Add(-1)
					assert.LessOrEqual(t, working.Add(1), 1, "concurrent holders")
					time.Sleep(time.Millisecond)
					return nil
				})
				if err != nil {
					t.Errorf("hold %d: unexpected error: %v", holds, err)
					return
				}
				if holds == minHolds {
					finished.Add(1)
				}
				time.Sleep(2 * time.Millisecond)
			}
		})
	}
	instances.Wait()
}

func TestRollingMigrationKeepsMutualExclusion(t *testing.T) {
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
	migrated := locks.Mutex("orders").Do

	for name, old := range oldLibraries(rdb) {
		t.Run(name, func(t *testing.T) {
			both := func(ctx context.Context, work lockedWork) error {
				return old(ctx, func(ctx context.Context, _ *lockkeeper.Lease) error { return migrated(ctx, work) })
			}
			runSideBySide(t, old, both)
			runSideBySide(t, both, migrated)

			// Only the same key excludes the old library.
			err := old(t.Context(), func(ctx context.Context, _ *lockkeeper.Lease) error {
				_, err := unprefixed.Mutex("orders").Try(ctx)
				assert.ErrorIs(t, err, lockkeeper.ErrHeld, "with NoPrefix")
				return migrated(ctx, func(context.Context, *lockkeeper.Lease) error { return nil })
			})
			assert.NoError(t, err)

			err = unprefixed.Mutex("orders").Do(t.Context(), func(ctx context.Context, _ *lockkeeper.Lease) error {
				ctx, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
				defer cancel()
				return old(ctx, func(context.Context, *lockkeeper.Lease) error {
					t.Error("the old library acquired a held lock, want it to time out")
					return nil
				})
			})
			assert.Error(t, err, "the old library must time out")
		})
	}

	rs := redsync.New(redsyncgoredis.NewPool(rdb))
	err := withBothLocks(t.Context(), rs, locks, func(ctx context.Context, _ *lockkeeper.Lease) error {
		assert.Equal(t, rdb.Exists(ctx, "orders", "lockkeeper:orders").Val(), 2, "both locks must be held")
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
