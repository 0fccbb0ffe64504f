package lockkeeper_test

import (
	"errors"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// Lockkeeper and clients that use a plain SET NX exclude each other.
func TestPlainClientsExcludeAndAreExcluded(t *testing.T) {
	withRedis(t, func(t *testing.T, redis *realRedis) {
		client := newClient(t, redis.conn, lockkeeper.Config{Prefix: lockkeeper.NoPrefix, TTL: time.Minute})
		lock := client.Mutex("orders")
		setNX := func() any { return redis.Do(t, "SET", "orders", "theirs", "NX", "PX", "60000") }

		require.Equal(t, setNX(), "OK")
		held := requireHeld(t, lock)
		assert.True(t, held.Holder.Foreign, "want a foreign holder", held)
		assert.Greater(t, held.Left, 0)
		assert.LessOrEqual(t, held.Left, time.Minute)

		redis.Do(t, "PEXPIRE", "orders", "1")
		lease := mustAcquire(t, lock) // after the foreign value has expired
		assert.Equal(t, setNX(), nil, "while the lease is held")
		time.Sleep(30 * time.Second)
		assert.Equal(t, setNX(), nil, "after a renewal")
		mustRelease(t, lease)
		assert.Equal(t, setNX(), "OK", "after the release")

		result := acquireAsync(t.Context(), lock)
		redistest.WaitFor(t, "the waiter is queued", func() bool { return redis.exists(t, "{orders}:lk-line") })
		redis.Do(t, "DEL", "orders") // a plain client releases without a notification
		got := receiveOrFail(t, "the waiter", result)
		require.NoError(t, got.err)
		mustRelease(t, got.lease)
	})
}

// foreignKeyCommands holds commands that create keys that Lockkeeper did not write.
var foreignKeyCommands = map[string][]string{
	"empty":          {"SET", ordersKey, ""},
	"token":          {"SET", ordersKey, "4a7d1ed414474e4033ac29ccb8653d9b"},
	"mark only":      {"SET", ordersKey, "lk1:"},
	"two fields":     {"SET", ordersKey, "lk1:a:b"},
	"no fence":       {"SET", ordersKey, "lk1:x:0:0:y"},
	"no owner":       {"SET", ordersKey, "lk1::5:6:y"},
	"no time":        {"SET", ordersKey, "lk1:x:5:z:y"},
	"odd digits":     {"SET", ordersKey, "lk1:x:05:6:y"},
	"three fields":   {"SET", ordersKey, "lk1:x:5:6"},
	"next version":   {"SET", ordersKey, "lk2:x:5:6:y"},
	"bytes":          {"SET", ordersKey, "\x00\xff\r\n"},
	"number":         {"SET", ordersKey, "5"},
	"hash":           {"HSET", ordersKey, "uuid:1", "1"}, // as Redisson writes it
	"list":           {"RPUSH", ordersKey, "a"},
	"set":            {"SADD", ordersKey, "a"},
	"sorted set":     {"ZADD", ordersKey, "1", "a"},
	"stream":         {"XADD", ordersKey, "1-1", "a", "b"},
	"with a TTL":     {"SET", ordersKey, "x", "PX", "60000"},
	"ours, by shape": {"SET", ordersKey, "lk1:x:5:6:y"}, // a valid lock value with another owner
}

// No call deletes, renews or changes a foreign key, except Break with the key's own fencing token.
func TestForeignValuesAreLeftAlone(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	for name, command := range foreignKeyCommands {
		runOnEmptyServer(t, name, server, func(t *testing.T, redis *realRedis) {
			client := newClient(t, redis.conn, lockkeeper.Config{TTL: time.Second})
			lock := client.Mutex("orders")
			lease := mustTry(t, lock) // about to be overwritten
			redis.Do(t, "DEL", ordersKey)
			redis.Do(t, command...)
			dump := redis.Do(t, "DUMP", ordersKey)
			expiry := redis.ExpireTime(t, ordersKey)
			checkCall := func(method string, err, want error) {
				t.Helper()
				assert.ErrorIs(t, err, want, method)
				require.Equal(t, redis.Do(t, "DUMP", ordersKey), dump, method)
				require.Equal(t, redis.ExpireTime(t, ordersKey), expiry, method)
			}

			ctx := t.Context()
			checkCall("Try", errOf(lock.Try(ctx)), lockkeeper.ErrHeld)
			checkCall("RaiseFence", lease.RaiseFence(ctx, 5), lockkeeper.ErrLost)
			checkCall("Extend", lease.Extend(ctx, time.Minute), lockkeeper.ErrLost)
			checkCall("Release", lease.Release(ctx), lockkeeper.ErrLost)
			checkCall("Acquire", errOf(lock.Acquire(withTimeout(t, 300*ms))), lockkeeper.ErrHeld)
			checkCall("Break", client.Break(ctx, "orders", lease.Fence()), lockkeeper.ErrHeld)
			checkCall("Break with the timestamp as token", client.Break(ctx, "orders", 6), lockkeeper.ErrHeld)
			state, err := client.Inspect(ctx, "orders")
			checkCall("Inspect", err, nil)
			assert.True(t, state.Held, "a foreign key must count as held")
			checkCall("Close", client.Close(ctx), nil)
		})
	}
}

// Break does not delete a malformed value, even if it appears to contain the right fencing token.
func TestBreakLeavesForeignValuesAlone(t *testing.T) {
	withRedis(t, func(t *testing.T, redis *realRedis) {
		client := newClient(t, redis.conn, lockkeeper.Config{})
		for name, command := range foreignKeyCommands {
			redis.Do(t, "DEL", ordersKey)
			redis.Do(t, command...)

			err := client.Break(t.Context(), "orders", 5)

			if name == "ours, by shape" {
				assert.NoError(t, err, name)
				assert.False(t, redis.exists(t, ordersKey), "a valid value must be deleted")
				continue
			}
			var held *lockkeeper.HeldError
			require.True(t, errors.As(err, &held), "want a *HeldError", name, err)
			assert.True(t, held.Holder.Foreign, "want a foreign holder", name, held)
			assert.True(t, redis.exists(t, ordersKey), "the key must be kept", name)
		}
	})
}
