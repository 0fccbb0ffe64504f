package lockkeeper_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

const releaseCheckInterval = 250 * time.Millisecond

var lockKinds = map[string]func(c *lockkeeper.Client, name string) *lockkeeper.Lock{
	"mutex":     func(c *lockkeeper.Client, name string) *lockkeeper.Lock { return c.Mutex(name) },
	"semaphore": func(c *lockkeeper.Client, name string) *lockkeeper.Lock { return c.Semaphore(name, 3) },
	"reader":    func(c *lockkeeper.Client, name string) *lockkeeper.Lock { return c.Shared(name) },
}

func TestReleasesShareACheckOfThePrimary(t *testing.T) {
	group := startSentinelGroup(t)
	for kind, newLock := range lockKinds {
		t.Run(kind, func(t *testing.T) {
			const cycles = 100
			client, _ := group.clientOf(t, group.primary)
			lock := newLock(client, kind)
			mustRelease(t, mustAcquire(t, lock)) // loads the scripts
			group.primary.ResetStats(t)

			began := time.Now()
			for range cycles {
				mustRelease(t, mustAcquire(t, lock))
			}
			closeClient(t, client)

			// A cycle has three scripts and a WAIT, and a check has one of each. The spare requests are for the first
			// and last checks, and for a busy machine, where a late replica is polled.
			const spare = 30
			checks := int64(time.Since(began) / releaseCheckInterval)
			counts := group.primary.Commands(t)
			assert.LessOrEqual(t, counts["evalsha"]+counts["eval"]+counts["wait"], 4*cycles+2*checks+spare)
		})
	}
}

// A switchingConn is a driver that moves to the new primary, on a signal that the test chooses.
type switchingConn struct {
	current atomic.Pointer[redistest.Conn]
	plan    atomic.Pointer[switchPlan]
}

type switchPlan struct {
	to    *redistest.Conn
	after func(err error) bool // of a script
}

func (c *switchingConn) switchAfter(err error) {
	if plan := c.plan.Load(); plan != nil && plan.after(err) {
		c.current.Store(plan.to)
	}
}

func (c *switchingConn) Eval(ctx context.Context, src string, keys, args []string) (any, error) {
	reply, err := c.current.Load().Eval(ctx, src, keys, args)
	c.switchAfter(err)
	return reply, err
}

func (c *switchingConn) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	reply, err := c.current.Load().EvalSha(ctx, sha, keys, args)
	c.switchAfter(err)
	return reply, err
}

func (c *switchingConn) EvalWait(ctx context.Context, src string, keys, args []string, replicas int, timeout time.Duration) (any, int, error) {
	return c.current.Load().EvalWait(ctx, src, keys, args, replicas, timeout)
}

func (c *switchingConn) Listen(ctx context.Context, channel string, ready func(), message func(string)) error {
	return c.current.Load().Listen(ctx, channel, ready, message)
}

// After SENTINEL FAILOVER, the former primary keeps accepting writes that the new one never gets:
// https://redis.io/docs/latest/operate/oss_and_stack/management/sentinel/#sentinel-commands
func TestReleaseOnAFormerPrimaryIsRepeatedBeforeCloseReturns(t *testing.T) {
	group := startSentinelGroup(t)
	group.primary.Do(t, "ACL", "SETUSER", "default", "-slaveof", "-replicaof") // keeps it from being demoted

	type holder struct {
		client *lockkeeper.Client
		conn   *switchingConn
		after  func(error) bool
		lease  *lockkeeper.Lease
	}
	holders := make(map[string]holder)
	for when, after := range map[string]func(error) bool{
		"before the check": func(err error) bool { return err == nil },
		"after READONLY":   func(err error) bool { return strings.Contains(fmt.Sprint(err), "READONLY") },
	} {
		for kind, newLock := range lockKinds {
			name := kind + " whose driver switches " + when
			conn := new(switchingConn)
			conn.current.Store(connTo(t, group.primary.Addr()))
			client := newClient(t, conn, lockkeeper.Config{
				TTL:      time.Hour,
				Sentinel: &lockkeeper.Sentinel{Name: group.Name, Addrs: group.Addrs()},
			})
			lock := newLock(client, name)
			mustRelease(t, mustAcquire(t, lock)) // a client repeats its first release in any case
			holders[name] = holder{client: client, conn: conn, after: after, lease: mustAcquire(t, lock)}
		}
	}

	redistest.WaitFor(t, "the failover begins", func() bool {
		return group.Sentinels[0].Try("SENTINEL", "FAILOVER", group.Name) == "OK"
	})
	redistest.WaitFor(t, "a replica is promoted", func() bool { return slices.Contains(group.replicas, group.Primary()) })
	promoted := group.Primary()
	toPromoted := connTo(t, promoted.Addr())

	for name, h := range holders {
		t.Run(name, func(t *testing.T) {
			key := lockkeeper.DefaultPrefix + name
			assert.Equal(t, promoted.Do(t, "EXISTS", key), any(int64(1)), "before the release")
			h.conn.plan.Store(&switchPlan{to: toPromoted, after: h.after})

			mustRelease(t, h.lease)
			closeClient(t, h.client)

			assert.Equal(t, promoted.Do(t, "EXISTS", key), any(int64(0)))
		})
	}
}

// clientWithKnownPrimary returns a client with Config.Sentinel that has seen its primary, and has nothing left to check.
func clientWithKnownPrimary(t *testing.T) (*lockkeeper.Client, *fakeConn) {
	conn := newFakeRedis().newConn()
	client := newClient(t, conn, lockkeeper.Config{Sentinel: emptySentinel()})
	for range 2 { // the first release is repeated, and the second loads the script of the check
		mustRelease(t, mustTry(t, client.Mutex("orders")))
		advanceClock(time.Second)
	}
	return client, conn
}

func TestCheckOfThePrimaryIsPrompt(t *testing.T) {
	for name, tt := range map[string]struct {
		releases   int
		then       func(*testing.T, *lockkeeper.Client)
		wantChecks int32
		wantTook   time.Duration
	}{
		"the first release doesn't wait": {releases: 1, then: func(*testing.T, *lockkeeper.Client) {}, wantChecks: 1},
		"later ones share the next check": {
			releases: 10, then: func(*testing.T, *lockkeeper.Client) { advanceClock(releaseCheckInterval) },
			wantChecks: 2, wantTook: releaseCheckInterval,
		},
		"Close checks without waiting": {releases: 10, then: closeClient, wantChecks: 2},
	} {
		t.Run(name, func(t *testing.T) {
			withFakeClock(t, func(t *testing.T) {
				client, conn := clientWithKnownPrimary(t)
				var checks atomic.Int32
				conn.injectFault(func(_ context.Context, call call, run func() (any, error)) (any, error) {
					if len(call.Args) == 0 {
						checks.Add(1)
					}
					return run()
				})

				began := time.Now()
				for range tt.releases {
					mustRelease(t, mustTry(t, client.Mutex("orders")))
					synctest.Wait()
				}
				tt.then(t, client)

				assert.Equal(t, checks.Load(), tt.wantChecks)
				assert.Equal(t, time.Since(began), tt.wantTook)
			})
		})
	}
}

func TestFailedCheckRepeatsEveryReleaseThatWaitedForIt(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		client, conn := clientWithKnownPrimary(t)
		mustRelease(t, mustTry(t, client.Mutex("first"))) // makes the next releases wait
		synctest.Wait()
		leases := []*lockkeeper.Lease{mustTry(t, client.Mutex("orders")), mustTry(t, client.Mutex("users"))}
		conn.injectFault(func(context.Context, call, func() (any, error)) (any, error) {
			return int64(1), nil // from the former primary
		})
		for _, lease := range leases {
			mustRelease(t, lease)
		}

		conn.injectFault(once(failWith(errNetwork))) // the driver switches servers
		closeClient(t, client)

		assertNoKey(t, conn, ordersKey)
		assertNoKey(t, conn, lockkeeper.DefaultPrefix+"users")
	})
}
