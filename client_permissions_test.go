package lockkeeper_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// minimalACL is what a client with the default prefix needs, as listed in docs/operations/redis-acl.md. Client
// libraries need a few more commands to connect, such as HELLO, CLIENT SETINFO and PING.
var minimalACL = []string{
	"resetkeys", "~lockkeeper:*", "~{lockkeeper:*", // the locks, and the keys that derive from them
	"resetchannels", "&lockkeeper:wake:*",
	"-@all", "+eval", "+evalsha", "+time", "+get", "+set", "+del", "+exists", "+pttl", "+pexpire",
	"+zadd", "+zrem", "+zrange", "+zcard", "+zrank", "+hset", "+hget", "+hdel", "+publish", "+subscribe",
	"+pubsub|numsub", "+info", // to know whether a waiter is dead
	"+scan", // for List only
}

// allowPing is needed by redistest.Conn, which pings an idle subscription.
const allowPing = "+ping"

// minimalACLWithout returns the rules for a test connection that lacks one permission.
func minimalACLWithout(missing string) []string {
	rules := append([]string{allowPing}, minimalACL...)
	return slices.DeleteFunc(rules, func(rule string) bool { return rule == missing })
}

// requiredCommands returns the commands that minimalACL allows.
func requiredCommands() (commands []string) {
	for _, rule := range minimalACL {
		if command, ok := strings.CutPrefix(rule, "+"); ok {
			commands = append(commands, command)
		}
	}
	return commands
}

func TestMinimalPermissionsAreSufficient(t *testing.T) {
	withRedis(t, func(t *testing.T, redis *realRedis) {
		denied, err := redis.useAllFeatures(t, append([]string{allowPing}, minimalACL...))

		require.NoError(t, err, denied)
		assert.Len(t, denied, 0)
	})
}

func TestEveryMinimalPermissionIsNeeded(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	for _, rule := range minimalACL {
		if grantsAccess := strings.ContainsAny(rule[:1], "+~&"); !grantsAccess {
			continue
		}
		runOnEmptyServer(t, rule, server, func(t *testing.T, redis *realRedis) {
			denied, _ := redis.useAllFeatures(t, minimalACLWithout(rule))

			require.NotEqual(t, len(denied), 0, "everything works without this permission")
			if command, ok := strings.CutPrefix(rule, "+"); ok {
				want := "command " + redistest.ACLName(t, command)
				assert.True(t, slices.Contains(denied, want), "the command was never denied", denied)
			}
		})
	}
}

// useAllFeatures exercises every feature as a user with the given ACL rules, and returns what the server denied.
func (r *realRedis) useAllFeatures(t *testing.T, rules []string) (denied []string, err error) {
	t.Helper()
	ctx := withTimeout(t, 10*time.Second)
	conn := r.connWithPermissions(t, rules...)
	r.Do(t, "ACL", "LOG", "RESET")
	var log logBuffer
	cfg := lockkeeper.Config{TTL: time.Minute, Logger: log.logger()}
	a, b := newClient(t, conn, cfg), newClient(t, conn, cfg)

	for _, use := range []func(context.Context, *lockkeeper.Client, *lockkeeper.Client) error{
		useLock, useWaitQueue, useAdminMethods, useAbandonedWait, r.useDeadWaiter, useSemaphore,
	} {
		err = errors.Join(err, use(ctx, a, b))
	}
	closeClient(t, a)
	closeClient(t, b)

	for line := range strings.Lines(log.String()) {
		if !strings.Contains(line, script.NotOurs) { // the scenario breaks its own locks
			err = errors.Join(err, errors.New(line))
		}
	}

	for _, entry := range r.Do(t, "ACL", "LOG").([]any) {
		fields := entry.([]any)
		var reason, object string
		for i := 0; i+1 < len(fields); i += 2 {
			switch fields[i] {
			case "reason":
				reason = fields[i+1].(string)
			case "object":
				object = fields[i+1].(string)
			}
		}
		if object == "getrange" && redistest.IsRedis6(t) {
			continue // without redis.acl_check_cmd, a script has to try this optional command
		}
		denied = append(denied, reason+" "+object)
	}
	return denied, err
}

func useLock(ctx context.Context, a, b *lockkeeper.Client) error {
	lock := a.Mutex("orders")
	lease, err := lock.Try(ctx)
	if err != nil {
		return err
	}

	_, err = b.Mutex("orders").Try(ctx)
	if !errors.Is(err, lockkeeper.ErrHeld) {
		return fmt.Errorf("try of a held lock: %w", err)
	}
	return errors.Join(lease.Extend(ctx, 2*time.Minute), lease.RaiseFence(ctx, lease.Fence()), lease.Release(ctx))
}

// useWaitQueue makes b wait until a releases the lock.
func useWaitQueue(ctx context.Context, a, b *lockkeeper.Client) error {
	lease, err := a.Mutex("{user:7}:cart").Try(ctx)
	if err != nil {
		return err
	}

	result := async(func() error {
		lease, err := b.Mutex("{user:7}:cart").Acquire(ctx)
		if err == nil {
			err = lease.Release(ctx)
		}
		return err
	})
	time.Sleep(300 * ms) // let b join the queue
	return errors.Join(lease.Release(ctx), <-result)
}

func useAdminMethods(ctx context.Context, a, b *lockkeeper.Client) error {
	lease, err := a.Mutex("orders").Try(ctx)
	if err != nil {
		return err
	}

	for state, err := range b.List(ctx, "*") {
		if err != nil || state.Name != "orders" {
			return fmt.Errorf("list: %+v, %w", state, err)
		}
	}
	if _, err := b.Inspect(ctx, "orders"); err != nil {
		return err
	}
	if _, err := b.Queue(ctx, "orders", 5); err != nil {
		return err
	}
	return b.Break(ctx, "orders", lease.Fence())
}

// useAbandonedWait makes b stop waiting.
func useAbandonedWait(ctx context.Context, a, b *lockkeeper.Client) error {
	lease, err := a.Mutex("cart").Try(ctx)
	if err != nil {
		return err
	}

	short, cancel := context.WithTimeout(ctx, 300*ms)
	defer cancel()
	if _, err := b.Mutex("cart").Acquire(short); !errors.Is(err, lockkeeper.ErrHeld) {
		return fmt.Errorf("abandoned wait: %w", err)
	}
	return lease.Release(ctx)
}

// useDeadWaiter makes a release skip a dead waiter.
func (r *realRedis) useDeadWaiter(ctx context.Context, a, _ *lockkeeper.Client) error {
	lease, err := a.Mutex("orders").Try(ctx)
	if err != nil {
		return err
	}
	args := acquireScriptArgs("dead.x", subscribedEntry)
	if _, err := evalScript(ctx, r.conn, "acquire", ordersKeys, args); err != nil {
		return err
	}
	return lease.Release(ctx)
}

// useSemaphore must need no more permissions than a mutex.
func useSemaphore(ctx context.Context, a, b *lockkeeper.Client) error {
	lock := a.Semaphore("exports", 3)
	return lock.Do(ctx, func(ctx context.Context, first *lockkeeper.Lease) error {
		return lock.Do(ctx, func(ctx context.Context, second *lockkeeper.Lease) error {
			third, err := lock.Try(ctx)
			if err != nil {
				return err
			}
			ticket, err := third.Pass(ctx, time.Minute)
			if err != nil {
				return err
			}
			if third, err = b.Adopt(ctx, ticket); err != nil {
				return err
			}
			_, err = second.Exec(ctx, "DEL", "{lockkeeper:exports}:data")
			return errors.Join(err,
				first.Extend(ctx, time.Hour), second.RaiseFence(ctx, 5), a.Break(ctx, "exports", third.Fence()))
		})
	})
}

// A denied command may cause a log entry or an error, but a free lock is never reported as held, nor a held one as
// lost.
func TestMissingPermissionNeverMisreportsLockState(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	for _, command := range requiredCommands() {
		runOnEmptyServer(t, command, server, func(t *testing.T, redis *realRedis) {
			unrestricted := newClient(t, redis.conn, lockkeeper.Config{TTL: time.Minute})
			conn := redis.connWithPermissions(t, "+@all")
			client := newClient(t, conn, lockkeeper.Config{TTL: time.Minute})
			lease := mustTry(t, client.Mutex("held"))
			mustTry(t, unrestricted.Mutex("theirs"))
			redis.Do(t, "ACL", "SETUSER", "locks", "-"+redistest.ACLName(t, command))

			if _, err := client.Mutex("free").Try(t.Context()); err != nil {
				assert.ErrorIs(t, err, lockkeeper.ErrUnavailable)
				assert.NotErrorIs(t, err, lockkeeper.ErrHeld)
			}
			if _, err := client.Mutex("theirs").Try(t.Context()); !errors.Is(err, lockkeeper.ErrHeld) {
				assert.ErrorIs(t, err, lockkeeper.ErrUnavailable)
			}
			if err := lease.Extend(t.Context(), 2*time.Minute); err != nil {
				assert.ErrorIs(t, err, lockkeeper.ErrUnavailable)
				assert.NotErrorIs(t, err, lockkeeper.ErrLost)
			}
			if state, err := client.Inspect(t.Context(), "held"); err != nil {
				assert.ErrorIs(t, err, lockkeeper.ErrUnavailable)
			} else {
				assert.True(t, state.Held, state)
				assert.Equal(t, state.Holder.Owner, lease.Owner())
			}
			if err := lease.Release(t.Context()); err != nil {
				assert.ErrorIs(t, err, lockkeeper.ErrUnavailable)
				assert.NotErrorIs(t, err, lockkeeper.ErrLost)
				assert.ErrorContains(t, err, "the ACL user lacks a permission")
			}
		})
	}
}

func TestMissingPermissionLeavesNoKeyWithoutTTL(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	for _, command := range requiredCommands() {
		if command == "pexpire" { // this is what sets the TTL
			continue
		}
		runOnEmptyServer(t, command, server, func(t *testing.T, redis *realRedis) {
			mustTry(t, newClient(t, redis.conn, lockkeeper.Config{TTL: time.Minute}).Mutex("orders"))
			conn := redis.connWithPermissions(t, minimalACLWithout("+"+command)...)

			// Simulate a waiter that dies after its first request.
			args := acquireScriptArgs("w.1", "10000:4000:100:1:lockkeeper:wake:")
			_, _ = evalScript(t.Context(), conn, "acquire", ordersKeys, args)

			for _, key := range redis.Do(t, "KEYS", "*").([]any) {
				assert.GreaterOrEqual(t, redis.Do(t, "TTL", key.(string)).(int64), 0, key)
			}
		})
	}
}

// A release can't hand off the lock unless it may read the wait queue.
func TestReleaseReportsMissingPermission(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	for _, command := range []string{"zrange", "hget"} {
		runOnEmptyServer(t, command, server, func(t *testing.T, redis *realRedis) {
			conn := redis.connWithPermissions(t, "+@all", "-"+command)
			lease := mustTry(t, newClient(t, conn, lockkeeper.Config{TTL: time.Minute}).Mutex("orders"))
			result := acquireAsync(t.Context(), newClient(t, redis.conn, lockkeeper.Config{}).Mutex("orders"))
			redistest.WaitFor(t, "the waiter is queued", func() bool { return redis.exists(t, queueKey) })

			err := lease.Release(t.Context())

			assert.ErrorIs(t, err, lockkeeper.ErrUnavailable)
			assert.ErrorContains(t, err, "lacks a permission")

			redis.Do(t, "DEL", ordersKey)
			mustRelease(t, receiveOrFail(t, "the waiter", result).lease)
		})
	}
}

// A script is denied a command while it acquires a free lock that has waiters. Whatever the client sends next, the
// counter must not decrease.
func TestMissingPermissionNeverLowersFence(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	const entry = "100:4000:0:0:"
	argsFor := map[string][]string{"acquire": acquireScriptArgs("w.1", entry), "release": {"lk1:w.1:", ""}}
	for _, command := range requiredCommands() {
		runOnEmptyServer(t, command, server, func(t *testing.T, redis *realRedis) {
			conn := redis.connWithPermissions(t, "+@all")
			eval := func(name string, args []string) {
				_, _ = evalScript(t.Context(), conn, name, ordersKeys, args) // may be denied
			}
			for _, nextScripts := range [][]string{{"acquire"}, {"release"}, {"acquire", "release"}} {
				lastFence := time.Now().Add(time.Hour).UnixMicro()
				redis.Do(t, "SET", fenceKey, strconv.FormatInt(lastFence, 10), "PX", "600000")
				redis.Do(t, "SET", ordersKey, "somebody", "PX", "10000")
				eval("acquire", acquireScriptArgs("dead.x", entry))
				redis.Do(t, "DEL", ordersKey)

				redis.Do(t, "ACL", "SETUSER", "locks", "-"+redistest.ACLName(t, command))
				eval("acquire", argsFor["acquire"])
				redis.Do(t, "ACL", "SETUSER", "locks", "+@all")
				for _, name := range nextScripts {
					eval(name, argsFor[name])
				}

				redis.Do(t, "DEL", ordersKey, queueKey)
				lease := mustTry(t, newClient(t, redis.conn, lockkeeper.Config{}).Mutex("orders"))
				assert.Greater(t, int64(lease.Fence()), lastFence, nextScripts)
				mustRelease(t, lease)
			}
		})
	}
}
