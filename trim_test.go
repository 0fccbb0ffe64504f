package lockkeeper_test

// These tests set the server's clock back, which makes every key live longer. See internal/lock/core/trim.go.

import (
	"context"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestRenewalRestoresTTLAfterClockIsSetBack(t *testing.T) {
	tests := []struct {
		name    string
		slots   int // 0 for a mutex
		holders int
	}{
		{name: "mutex", holders: 1},
		{name: "one slot holder", slots: 2, holders: 1},
		{name: "two slot holders", slots: 2, holders: 2},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			withFakeClock(t, func(t *testing.T) {
				redis := newFakeRedis()
				client := newClient(t, redis.newConn(), lockkeeper.Config{})
				lock := client.Mutex("orders")
				if tt.slots > 0 {
					lock = client.Semaphore("orders", tt.slots)
				}
				var leases []*lockkeeper.Lease
				for range tt.holders {
					leases = append(leases, mustTry(t, lock))
				}

				redis.StepClock(-time.Hour)
				advanceClock(renewInterval + time.Second)

				assertInRange(t, redis.TTL(ordersKey), lockkeeper.DefaultTTL-renewInterval, lockkeeper.DefaultTTL)
				advanceClock(time.Minute)
				for _, lease := range leases {
					assert.NoError(t, lease.Err())
				}
			})
		})
	}
}

func TestRenewalKeepsTTLThatHolderRequested(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		env := setupLease(t)
		require.NoError(t, env.lease.Extend(t.Context(), time.Hour))
		require.NoError(t, env.lease.Extend(t.Context(), time.Second))

		advanceClock(time.Minute)

		assert.GreaterOrEqual(t, env.redis.TTL(ordersKey), time.Hour-time.Minute)
		assert.Equal(t, env.conn.requestCount("trim"), 0)
	})
}

func TestRenewalKeepsMinimumHold(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		env := setupLease(t)
		hold := lockproto.Expire{Key: ordersKey, Owner: env.lease.Owner(), TTL: time.Hour}.Encode()
		for range 2 { // the second is a retry
			reply, err := hold.Script.Run(t.Context(), env.redis, new(script.ShebangSupport), hold.Keys, hold.Args)
			require.NoError(t, err)
			require.Equal(t, script.Number(reply), 1)
		}

		advanceClock(time.Minute)

		assert.Equal(t, env.redis.TTL(ordersKey), time.Hour-time.Minute)
	})
}

// The request that restores the TTL is delayed until after an Extend. The lease must still end before its key expires.
func TestLateTrimDoesNotCutLeaseShort(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		env := setupLease(t)
		delayed := make(chan func() (any, error), 1)
		env.conn.injectFault(forScripts(func(_ context.Context, c call, run func() (any, error)) (any, error) {
			if len(delayed) > 0 {
				return run()
			}
			delayed <- run
			return nil, errNetwork
		}, "trim"))
		loadTrim := lockproto.Trim{Keys: new(lockproto.Keys), Owner: "x", TTL: "1"}.Encode(lockproto.Load(lockproto.Settings{FenceTTL: lockkeeper.DefaultFenceTTL}))
		require.NoError(t, errOf(loadTrim.Script.Run(t.Context(), env.redis, new(script.ShebangSupport), loadTrim.Keys, loadTrim.Args)))
		env.redis.StepClock(-time.Hour)
		advanceClock(renewInterval + time.Second)
		require.Equal(t, len(delayed), 1, "delayed requests")
		require.NoError(t, env.lease.Extend(t.Context(), 30*time.Minute))
		advanceClock(0)

		require.NoError(t, errOf((<-delayed)()))

		assert.Less(t, time.Until(env.lease.Deadline()), env.redis.TTL(ordersKey))
	})
}
