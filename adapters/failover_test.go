// Package adapters_test runs all adapters through the same server and network failures.
package adapters_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"
	"github.com/redis/rueidis"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/adapters/rueidisconn"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestMain(m *testing.M) {
	logging.Disable() // it logs every server that was killed on purpose
	m.Run()
}

// An adapter creates clients with the default options of its library, except for the timeouts that
// docs/operations/redis.md recommends for Sentinel.
type adapter struct {
	name     string
	single   func(t *testing.T, addr string) lockkeeper.Conn
	sentinel func(t *testing.T, name string, addrs []string) lockkeeper.Conn
	cluster  func(t *testing.T, addrs []string) lockkeeper.Conn
}

var adapters = []adapter{
	{
		name: "go-redis",
		single: func(t *testing.T, addr string) lockkeeper.Conn {
			return newGoRedis(t, redis.NewClient(&redis.Options{Addr: addr}))
		},
		sentinel: func(t *testing.T, name string, addrs []string) lockkeeper.Conn {
			return newGoRedis(t, redis.NewFailoverClient(&redis.FailoverOptions{
				MasterName: name, SentinelAddrs: addrs, DialTimeout: 3 * time.Second, ReadTimeout: time.Second,
			}))
		},
		cluster: func(t *testing.T, addrs []string) lockkeeper.Conn {
			return newGoRedis(t, redis.NewClusterClient(&redis.ClusterOptions{Addrs: addrs}))
		},
	},
	{
		name: "rueidis",
		single: func(t *testing.T, addr string) lockkeeper.Conn {
			return newRueidis(t, rueidis.ClientOption{InitAddress: []string{addr}})
		},
		sentinel: func(t *testing.T, name string, addrs []string) lockkeeper.Conn {
			return newRueidis(t, rueidisconn.ForSentinel(rueidis.ClientOption{
				InitAddress: addrs, Sentinel: rueidis.SentinelOption{MasterSet: name},
			}))
		},
		cluster: func(t *testing.T, addrs []string) lockkeeper.Conn {
			return newRueidis(t, rueidis.ClientOption{InitAddress: addrs})
		},
	},
}

func newGoRedis(t *testing.T, rdb redis.UniversalClient) lockkeeper.Conn {
	t.Cleanup(func() { _ = rdb.Close() })
	return goredisconn.New(rdb)
}

func newRueidis(t *testing.T, option rueidis.ClientOption) lockkeeper.Conn {
	client, err := rueidis.NewClient(option)
	require.NoError(t, err)
	t.Cleanup(client.Close)
	return rueidisconn.New(client)
}

// timed turns the tests into a measurement, which needs an idle host.
var timed = flag.Bool("timed", false,
	"use the default TTL, and fail if a failover takes longer than 5 s")

// ttl returns the TTL of all locks. Without -timed, they never expire during a test.
func ttl() time.Duration {
	if *timed {
		return lockkeeper.DefaultTTL
	}
	return time.Hour
}

const (
	maxRecoveryTime = 5 * time.Second         // from a failure to the first grant, with -timed
	hangTimeout     = time.Minute             // ends calls that hang
	tryTimeout      = 2900 * time.Millisecond // Try stops retrying after this time
)

// contenders are three clients that stand for three processes.
type contenders struct {
	adapter   string
	name      string // the prefix of their locks' names
	locks     [3]*lockkeeper.Client
	held      *lockkeeper.Lease // the first client keeps it throughout
	contended *lockkeeper.Lease // the first client holds it, and the others wait for it
	served    chan int          // the index of each waiter that acquires the contended lock, or -1 if one fails
	waiters   sync.WaitGroup
	baseline  time.Duration // the handoff latency before the failure
}

// hashTag puts all locks on one primary of a cluster.
const hashTag = "{one slot}"

// startContenders returns when the first client holds two locks, and the other clients wait for one of them.
func startContenders(t *testing.T, adapter string, open func() lockkeeper.Conn) *contenders {
	t.Helper()
	// Each test has its own locks, because those of an earlier one stay for an hour if their release was lost.
	c := &contenders{adapter: adapter, name: hashTag + t.Name() + " " + adapter, served: make(chan int, 4)}
	for i := range c.locks {
		var err error
		c.locks[i], err = lockkeeper.New(open(), lockkeeper.Config{TTL: ttl(), UnsafeFailover: true})
		require.NoError(t, err)
		t.Cleanup(func() {
			ctx, cancel := context.WithTimeout(context.Background(), time.Second)
			defer cancel()
			_ = c.locks[i].Close(ctx) // the servers may be down
		})
	}

	c.held = acquire(t, c.locks[0], c.name+" held")
	c.contended = acquire(t, c.locks[0], c.name+" turn")
	latency, err := c.measureHandoff(t.Context())
	require.NoError(t, err)
	c.baseline = latency

	for i, locks := range c.locks[1:] {
		c.waiters.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), hangTimeout)
			defer cancel()
			err := locks.Mutex(c.name+" turn").Do(ctx, func(context.Context, *lockkeeper.Lease) error {
				c.served <- i
				return nil
			})
			if err != nil && !errors.Is(err, lockkeeper.ErrLost) { // a handoff has a short TTL
				c.served <- -1
			}
		})
		redistest.WaitFor(t, "the client is queued", func() bool {
			queue, err := c.locks[0].Queue(t.Context(), c.name+" turn", 1)
			return err == nil && queue.Length == i+1
		})
	}
	return c
}

func acquire(t *testing.T, locks *lockkeeper.Client, name string) *lockkeeper.Lease {
	t.Helper()
	lease, err := locks.Mutex(name, lockkeeper.WithMaxWait(hangTimeout)).Acquire(t.Context())
	require.NoError(t, err)
	return lease
}

// measureHandoff returns the median time from a release until another client holds the lock.
func (c *contenders) measureHandoff(ctx context.Context) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, hangTimeout)
	defer cancel()

	var took []time.Duration
	for i := range 5 {
		one, other := c.locks[i%2], c.locks[1-i%2]
		lease, err := one.Mutex(c.name + " baton").Acquire(ctx)
		if err != nil {
			return 0, err
		}

		got := make(chan time.Time, 1)
		go func() {
			_ = other.Mutex(c.name+" baton").Do(ctx, func(context.Context, *lockkeeper.Lease) error {
				got <- time.Now()
				return nil
			})
			close(got)
		}()
		for {
			if queue, err := one.Queue(ctx, c.name+" baton", 1); err == nil && queue.Length == 1 {
				break
			}
			if ctx.Err() != nil {
				return 0, ctx.Err()
			}
			time.Sleep(time.Millisecond)
		}
		time.Sleep(50 * time.Millisecond) // for the new subscription, the first time

		released := time.Now()
		if err := lease.Release(ctx); err != nil {
			return 0, err
		}
		took = append(took, (<-got).Sub(released))
		for range got { // wait until the other client has released the lock
		}
	}

	slices.Sort(took)
	return took[len(took)/2], nil
}

// checkRecovery verifies that the clients recover from a failure, and returns a one-line summary.
func (c *contenders) checkRecovery(
	ctx context.Context, failed time.Time, isSubscribed subscriptionCheck,
) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, hangTimeout)
	defer cancel()
	var problems []string

	free := c.locks[0].Mutex(c.name + " free")
	lease, err := free.Acquire(ctx)
	for err == nil {
		if err = lease.Release(ctx); !errors.Is(err, lockkeeper.ErrLost) {
			break
		}
		// A primary that was being demoted had granted the lock. See docs/operations/redis-failover.md.
		lease, err = free.Acquire(ctx)
	}
	first := time.Since(failed)
	if err != nil || (*timed && first > maxRecoveryTime) {
		problems = append(problems, fmt.Sprintf("first lock: got %v after %s, want a prompt grant", err, first))
	}

	kept := "kept"
	for err = lockkeeper.ErrUnavailable; errors.Is(err, lockkeeper.ErrUnavailable) && c.held.Err() == nil; {
		attempt, cancel := context.WithTimeout(ctx, 2*time.Second) // an old connection may be unresponsive
		err = c.held.Extend(attempt, ttl())
		cancel()
	}
	if err != nil {
		kept = "lost"
		problems = append(problems, fmt.Sprintf("the lease is lost after %s: %v", time.Since(failed), err))
	}

	backAt, err := c.awaitQueueRecovery(ctx, isSubscribed)
	if err != nil {
		problems = append(problems, fmt.Sprintf("the wait queue did not recover: %v", err))
	}
	queueRecovery := backAt.Sub(failed)

	if err := c.contended.Release(ctx); err != nil {
		problems = append(problems, fmt.Sprintf("release of a lock that others wait for: %v", err))
	}
	for want := range 2 {
		if got := <-c.served; got != want {
			problems = append(problems, fmt.Sprintf("waiter %d has the lock, want %d", got, want))
		}
	}
	c.waiters.Wait()

	after, err := c.measureHandoff(ctx)
	if err != nil || (*timed && after > 20*c.baseline+400*time.Millisecond) {
		problems = append(problems, fmt.Sprintf("a handoff takes %s, and took %s before: %v", after, c.baseline, err))
	}

	result := fmt.Sprintf("%-10s first lock %.1f s, lease %s, queue %.1f s, handoff %s, before %s",
		c.adapter, first.Seconds(), kept, queueRecovery.Seconds(),
		after.Round(10*time.Microsecond), c.baseline.Round(10*time.Microsecond))
	if problems != nil {
		return result, fmt.Errorf("%s: %s", c.adapter, strings.Join(problems, "; "))
	}
	return result, nil
}

// awaitQueueRecovery waits until both waiters have refreshed their queue positions and are subscribed. A new primary
// inherits the positions, so only one whose remaining time grows proves that its client has found that server.
//
// A client may resubscribe right after its first reply from the new server, and a release at that moment would skip it.
// Both clients must therefore stay subscribed for stableFor. The result is the start of that period.
func (c *contenders) awaitQueueRecovery(
	ctx context.Context, isSubscribed subscriptionCheck,
) (backAt time.Time, err error) {
	const stableFor = 200 * time.Millisecond
	lastLeft := make(map[string]time.Duration)
	hasRefreshed := make(map[string]bool)

	for ctx.Err() == nil {
		queue, _ := c.locks[0].Queue(ctx, c.name+" turn", 2) // after an error, it has no waiters
		back := 0
		for _, w := range queue.Waiters {
			if before, isKnown := lastLeft[w.Owner]; isKnown && w.Left > before {
				hasRefreshed[w.Owner] = true
			}
			lastLeft[w.Owner] = w.Left
			client, _, _ := strings.Cut(w.Owner, ".")
			if hasRefreshed[w.Owner] && w.Left > safeLeft && isSubscribed(client) {
				back++
			}
		}

		switch {
		case back < 2:
			backAt = time.Time{}
		case backAt.IsZero():
			backAt = time.Now()
		case time.Since(backAt) >= stableFor:
			return backAt, nil
		}
		time.Sleep(20 * time.Millisecond)
	}
	return time.Now(), ctx.Err()
}

// safeLeft is how much of its 4 s a queue position must have left to outlast the release that follows.
const safeLeft = 3 * time.Second

// A subscriptionCheck reports whether a client is ready to receive a handoff.
type subscriptionCheck func(client string) bool

// subscribedOn checks for a subscription on the primary, as a release does outside a cluster.
func subscribedOn(primary func() *redistest.Server) subscriptionCheck {
	return func(client string) bool {
		count, _ := primary().Try("PUBSUB", "NUMSUB", "lockkeeper:wake:"+client).([]any)
		return len(count) == 2 && count[1] != int64(0)
	}
}

// A failure disables a primary. Another one has taken over when fail returns, or soon after.
type failure struct {
	name string
	fail func()
}

// assertRecovery starts contenders with every adapter, calls fail, and checks that all of them recover.
func assertRecovery(t *testing.T, open func(adapter) lockkeeper.Conn, fail func(), isSubscribed subscriptionCheck) {
	t.Helper()
	var all []*contenders
	for _, a := range adapters {
		all = append(all, startContenders(t, a.name, func() lockkeeper.Conn { return open(a) }))
	}

	fail()
	failed := time.Now()

	var checks sync.WaitGroup
	for _, c := range all {
		checks.Go(func() {
			summary, err := c.checkRecovery(t.Context(), failed, isSubscribed)
			t.Log(t.Name(), summary)
			assert.NoError(t, err)
		})
	}
	checks.Wait()
}

// A host often runs both a server and a Sentinel, so in one case the primary becomes unresponsive together with the
// Sentinel that the clients use.
func TestSentinelFailover(t *testing.T) {
	t.Parallel()
	s := redistest.StartSentinel(t)
	if *timed { // docs/reference/benchmarks.md assumes this setting
		s.Set("down-after-milliseconds", "500")
	}
	// All clients listen to the first Sentinel: rueidis to the first one that it is given, and go-redis to the only
	// one. It learns the addresses of the others.
	open := func(a adapter) lockkeeper.Conn {
		addrs := s.Addrs()
		if a.name == "go-redis" {
			addrs = addrs[:1]
		}
		return a.sentinel(t, s.Name, addrs)
	}

	for _, failure := range []failure{
		{name: "primary killed", fail: func() { s.Primary().Kill() }},
		{name: "primary and Sentinel unresponsive", fail: func() {
			s.Sentinels[0].Pause()
			s.Primary().Pause()
		}},
		{name: "primary demoted", fail: func() {
			old := s.Primary()
			redistest.WaitFor(t, "a failover begins", func() bool {
				return s.Sentinels[1].Try("SENTINEL", "FAILOVER", s.Name) != nil
			})
			redistest.WaitFor(t, "a replica is promoted", func() bool { return s.Primary() != old })
		}},
	} {
		t.Run(failure.name, func(t *testing.T) {
			idle := openIdle(t, open)
			assertRecovery(t, open, failure.fail, subscribedOn(s.Primary))
			idle.assertFindPrimary(t)
		})
		s.Heal()
	}
}

func TestClusterFailover(t *testing.T) {
	t.Parallel()
	c := redistest.StartFailoverCluster(t)
	open := func(a adapter) lockkeeper.Conn { return a.cluster(t, c.Addrs()) }
	primary := func() *redistest.Server { return c.Primary(hashTag) }
	onAnyNode := func(string) bool { return true } // a cluster delivers messages to all nodes

	for _, failure := range []failure{
		{name: "primary killed", fail: func() { primary().Kill() }},
		{name: "primary unresponsive", fail: func() { primary().Pause() }},
		{name: "slot moves away and back", fail: func() {
			home, away := primary(), c.Primary("a key in another slot")
			c.MoveSlot(hashTag, away)
			c.MoveSlot(hashTag, home)
		}},
	} {
		t.Run(failure.name, func(t *testing.T) {
			idle := openIdle(t, open)
			assertRecovery(t, open, func() {
				c.Heal() // waits until the replicas have all locks
				failure.fail()
			}, onAnyNode)
			idle.assertFindPrimary(t)
		})
		c.Heal()
	}
}

// idleClients have sent one request each.
type idleClients map[string]lockkeeper.Conn

func openIdle(t *testing.T, open func(adapter) lockkeeper.Conn) idleClients {
	t.Helper()
	idle := make(idleClients)
	for _, a := range adapters {
		idle[a.name] = open(a)
		_, err := idle[a.name].Eval(t.Context(), "return 1", []string{hashTag}, nil)
		require.NoError(t, err)
	}
	return idle
}

// assertFindPrimary sends two concurrent requests on each client after a failover. Try must find the new primary,
// unless it times out first. In that case, Acquire must find it.
func (idle idleClients) assertFindPrimary(t *testing.T) {
	t.Helper()
	for name, conn := range idle {
		locks, err := lockkeeper.New(conn, lockkeeper.Config{UnsafeFailover: true})
		require.NoError(t, err)

		began := time.Now()
		var both sync.WaitGroup
		for _, lock := range []string{"one", "two"} {
			both.Go(func() {
				mutex := locks.Mutex(hashTag+t.Name()+name+lock, lockkeeper.WithMaxWait(hangTimeout))
				_, err := mutex.Try(t.Context())
				if err != nil && !*timed && time.Since(began) >= tryTimeout {
					_, err = mutex.Acquire(t.Context())
				}
				assert.NoError(t, err, name, time.Since(began))
			})
		}
		both.Wait()
		t.Logf("%s %-10s first Try of an idle client %.1f s", t.Name(), name, time.Since(began).Seconds())

		// WithReplicas sends this next. There may be no replica.
		waiter := conn.(lockkeeper.ReplicaWaiter)
		_, _, err = waiter.EvalWait(t.Context(), "return 1", []string{hashTag}, nil, 0, time.Second)
		assert.NoError(t, err, name)
		assert.NoError(t, locks.Close(t.Context()), name) // releases the locks
	}
}

// One address leads to the primary: new connections go to the current one, and old ones stay where they are.
func TestOneAddressFailover(t *testing.T) {
	t.Parallel()
	redistest.SkipFailoverIfShort(t)
	for _, failure := range []struct {
		name string
		fail func(old *redistest.Server)
	}{
		{name: "demoted", fail: func(*redistest.Server) {}},
		{name: "killed", fail: (*redistest.Server).Kill},
		{name: "unresponsive", fail: (*redistest.Server).Pause},
	} {
		t.Run(failure.name, func(t *testing.T) {
			t.Parallel()
			old, next := redistest.StartReplicated(t)
			proxy := redistest.NewProxy(t, old.Addr())
			open := func(a adapter) lockkeeper.Conn { return a.single(t, proxy.Addr()) }
			idle := openIdle(t, open)

			assertRecovery(t, open, func() {
				old.Do(t, "SET", "last write", "1")
				redistest.WaitFor(t, "the replica has all locks", func() bool {
					return next.Do(t, "GET", "last write") == "1"
				})
				failure.fail(old)
				next.Replace(old)
				proxy.Redirect(next.Addr())
			}, subscribedOn(func() *redistest.Server { return next }))
			idle.assertFindPrimary(t)
		})
	}
}
