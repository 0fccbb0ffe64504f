package lockkeeper_test

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// Plain clients and Lockkeeper exclude each other.
func TestPlainClientsExcludeAndAreExcluded(t *testing.T) {
	withRedis(t, func(t *testing.T, redis *realRedis) {
		client := newClient(t, redis.conn, lockkeeper.Config{Prefix: lockkeeper.NoPrefix, TTL: time.Minute})
		lock := client.Mutex("orders")

		if got := redis.Do(t, "SET", "orders", "theirs", "NX", "PX", "60000"); got != "OK" {
			t.Fatalf("SET: %v", got)
		}
		held := requireHeld(t, lock)
		assert.True(t, held.Holder.Foreign)
		assert.Greater(t, held.Left, 0)
		assert.LessOrEqual(t, held.Left, time.Minute)
		redis.Do(t, "PEXPIRE", "orders", "1")
		lease := mustAcquire(t, lock) // after the foreign value has expired
		if got := redis.Do(t, "SET", "orders", "theirs", "NX", "PX", "60000"); got != nil {
			t.Errorf("SET NX beside a lease: %v", got)
		}
		time.Sleep(30 * time.Second) // the lease is renewed meanwhile
		if got := redis.Do(t, "SET", "orders", "theirs", "NX", "PX", "60000"); got != nil {
			t.Errorf("SET NX beside a renewed lease: %v", got)
		}
		mustRelease(t, lease)
		if got := redis.Do(t, "SET", "orders", "theirs", "NX", "PX", "60000"); got != "OK" {
			t.Errorf("SET NX after the release: %v", got)
		}
		result := acquireAsync(t.Context(), lock)
		redistest.WaitFor(t, "the waiter is in the line", func() bool { return redis.Do(t, "EXISTS", "{orders}:lk-line") == int64(1) })
		redis.Do(t, "DEL", "orders") // by its holder, without a wake-up
		got := receiveOrFail(t, "the waiter", result)
		require.NoError(t, got.err)
		mustRelease(t, got.lease)
	})
}

// foreign has many kinds of keys that Lockkeeper did not write.
var foreign = map[string][]string{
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
	"ours, by shape": {"SET", ordersKey, "lk1:x:5:6:y"}, // looks like a lock of Lockkeeper, but has another owner
}

// No call deletes, renews or changes a foreign key. The exception is Break with the fence that the key shows.
func TestForeignValuesAreLeftAlone(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	for name, command := range foreign {
		runOnEmptyServer(t, name, server, func(t *testing.T, redis *realRedis) {
			client := newClient(t, redis.conn, lockkeeper.Config{TTL: time.Second})
			lock := client.Mutex("orders")
			lease := mustTry(t, lock) // and lose it to the foreign value
			redis.Do(t, "DEL", ordersKey)
			redis.Do(t, command...)
			dump, ttl := redis.Do(t, "DUMP", ordersKey), redis.ExpireTime(t, ordersKey)
			for what, err := range useAgainst(t, client, lease) {
				assert.NoError(t, err, what)
				if now := redis.Do(t, "DUMP", ordersKey); !reflect.DeepEqual(now, dump) || redis.ExpireTime(t, ordersKey) != ttl {
					t.Fatalf("%s changed it to %q, expiring at %v", what, now, redis.ExpireTime(t, ordersKey))
				}
			}
		})
	}
}

// useAgainst makes every call on a foreign value, and yields what went wrong with each.
func useAgainst(t *testing.T, client *lockkeeper.Client, lease *lockkeeper.Lease) func(func(string, error) bool) {
	lock := client.Mutex("orders")
	want := func(err, target error) error {
		if errors.Is(err, target) {
			return nil
		}
		return fmt.Errorf("got %w, want %w", err, target)
	}
	steps := []struct {
		name string
		run  func() error
	}{
		{"try", func() error { _, err := lock.Try(t.Context()); return want(err, lockkeeper.ErrHeld) }},
		{"raise", func() error { return want(lease.RaiseFence(t.Context(), 5), lockkeeper.ErrLost) }},
		{"extend", func() error { return want(lease.Extend(t.Context(), time.Minute), lockkeeper.ErrLost) }},
		{"release", func() error { return want(lease.Release(t.Context()), lockkeeper.ErrLost) }},
		{"acquire", func() error {
			ctx, cancel := context.WithTimeout(t.Context(), 300*ms)
			defer cancel()
			_, err := lock.Acquire(ctx)
			return want(err, lockkeeper.ErrHeld)
		}},
		{"break", func() error { return want(client.Break(t.Context(), "orders", lease.Fence()), lockkeeper.ErrHeld) }},
		{"break 6", func() error { return want(client.Break(t.Context(), "orders", 6), lockkeeper.ErrHeld) }},
		{"inspect", func() error {
			state, err := client.Inspect(t.Context(), "orders")
			if err == nil && !state.Held {
				err = errors.New("the lock does not count as held")
			}
			return err
		}},
		{"close", func() error { return client.Close(t.Context()) }},
	}
	return func(yield func(string, error) bool) {
		for _, step := range steps {
			if !yield(step.name, step.run()) {
				return
			}
		}
	}
}

// Break with the fence that a foreign value seems to have does not delete it either.
func TestBreakLeavesForeignValuesAlone(t *testing.T) {
	withRedis(t, func(t *testing.T, redis *realRedis) {
		client := newClient(t, redis.conn, lockkeeper.Config{})
		for name, command := range foreign {
			redis.Do(t, "DEL", ordersKey)
			redis.Do(t, command...)
			err := client.Break(t.Context(), "orders", 5)
			if name == "ours, by shape" {
				if err != nil || redis.exists(t, ordersKey) {
					t.Errorf("%s: %v", name, err)
				}
				continue
			}
			var held *lockkeeper.HeldError
			if !errors.As(err, &held) || !held.Holder.Foreign || !redis.exists(t, ordersKey) {
				t.Errorf("%s: %v, %+v", name, err, held)
			}
		}
	})
}
