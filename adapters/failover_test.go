// Package adapters_test lets servers fail under the clients of all adapters at once.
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

// An adapter makes clients with the default options of its library, except for the timeouts that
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
			return goRedis(t, redis.NewClient(&redis.Options{Addr: addr}))
		},
		sentinel: func(t *testing.T, name string, addrs []string) lockkeeper.Conn {
			return goRedis(t, redis.NewFailoverClient(&redis.FailoverOptions{
				MasterName: name, SentinelAddrs: addrs, DialTimeout: 3 * time.Second, ReadTimeout: time.Second,
			}))
		},
		cluster: func(t *testing.T, addrs []string) lockkeeper.Conn {
			return goRedis(t, redis.NewClusterClient(&redis.ClusterOptions{Addrs: addrs}))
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

func goRedis(t *testing.T, rdb redis.UniversalClient) lockkeeper.Conn {
	t.Cleanup(func() { _ = rdb.Close() })
	return goredisconn.New(rdb)
}

func newRueidis(t *testing.T, option rueidis.ClientOption) lockkeeper.Conn {
	client, err := rueidis.NewClient(option)
	require.NoError(t, err)
	t.Cleanup(client.Close)
	return rueidisconn.New(client)
}

// timed turns the tests into a measurement for an idle machine.
var timed = flag.Bool("timed", false, "use the default TTL, and fail if a client needs longer for a failover than docs/operations/redis-failover.md says")

// ttl returns the TTL of all locks. Without -timed it does not run out.
func ttl() time.Duration {
	if *timed {
		return lockkeeper.DefaultTTL
	}
	return time.Hour
}

const (
	firstLock = 5 * time.Second         // after a failure, with -timed
	limit     = time.Minute             // ends calls that hang
	tryLimit  = 2900 * time.Millisecond // Try asks no more after this time
)

// processes are three clients, as if in three processes, before and after a failure.
type processes struct {
	name   string
	locks  [3]*lockkeeper.Client
	held   *lockkeeper.Lease // of the first client, which keeps it
	turn   *lockkeeper.Lease // of the first client; the others wait for it
	served chan int          // the client that has it now
	wait   sync.WaitGroup
	before time.Duration // the duration of a hand-off
}

// tag brings all locks to one primary of a cluster.
const tag = "{one slot}"

// start makes three clients, and leaves them with a held lock and a line of two.
func start(t *testing.T, name string, open func() lockkeeper.Conn) *processes {
	t.Helper()
	p := &processes{name: tag + name, served: make(chan int, 4)}
	for i := range p.locks {
		var err error
		p.locks[i], err = lockkeeper.New(open(), lockkeeper.Config{TTL: ttl()})
		require.NoError(t, err)
		t.Cleanup(func() {
			ctx, cancel := context.WithTimeout(context.Background(), time.Second)
			defer cancel()
			_ = p.locks[i].Close(ctx) // the servers may have ended
		})
	}
	p.held, p.turn = acquire(t, p.locks[0], p.name+" held"), acquire(t, p.locks[0], p.name+" turn")
	before, err := p.handOff(t.Context())
	require.NoError(t, err)
	p.before = before
	for i, locks := range p.locks[1:] {
		p.wait.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()
			err := locks.Mutex(p.name+" turn").Do(ctx, func(context.Context, *lockkeeper.Lease) error {
				p.served <- i
				return nil
			})
			if err != nil && !errors.Is(err, lockkeeper.ErrLost) { // a hand-off has a short TTL
				p.served <- -1
			}
		})
		redistest.WaitFor(t, "it waits", func() bool {
			queue, err := p.locks[0].Queue(t.Context(), p.name+" turn", 1)
			return err == nil && queue.Length == i+1
		})
	}
	return p
}

func acquire(t *testing.T, locks *lockkeeper.Client, name string) *lockkeeper.Lease {
	t.Helper()
	lease, err := locks.Mutex(name).Acquire(t.Context())
	require.NoError(t, err)
	return lease
}

// handOff returns the time from a release until another process has the lock: the median of five.
func (p *processes) handOff(ctx context.Context) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var took []time.Duration
	for i := range 5 {
		one, other := p.locks[i%2], p.locks[1-i%2]
		lease, err := one.Mutex(p.name + " baton").Acquire(ctx)
		if err != nil {
			return 0, err
		}
		got := make(chan time.Time, 1)
		go func() {
			_ = other.Mutex(p.name+" baton").Do(ctx, func(context.Context, *lockkeeper.Lease) error {
				got <- time.Now()
				return nil
			})
			close(got)
		}()
		for {
			if queue, err := one.Queue(ctx, p.name+" baton", 1); err == nil && queue.Length == 1 {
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
		for range got { // until the other has released it
		}
	}
	slices.Sort(took)
	return took[2], nil
}

// check checks the effects of the failure, and returns one line about them.
func (p *processes) check(ctx context.Context, failed time.Time, hears func(client string) bool) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var problems []string
	free := p.locks[0].Mutex(p.name + " free")
	lease, err := free.Acquire(ctx)
	for err == nil {
		if err = lease.Release(ctx); !errors.Is(err, lockkeeper.ErrLost) {
			break
		}
		lease, err = free.Acquire(ctx) // a primary that was being demoted had granted the lock, see docs/operations/redis-failover.md
	}
	first := time.Since(failed)
	if err != nil || (*timed && first > firstLock) {
		problems = append(problems, fmt.Sprintf("no lock for %s: %v", first, err))
	}
	kept := "kept"
	for err = lockkeeper.ErrUnavailable; errors.Is(err, lockkeeper.ErrUnavailable) && p.held.Err() == nil; {
		attempt, cancel := context.WithTimeout(ctx, 2*time.Second) // an old connection may be silent
		err = p.held.Extend(attempt, ttl())
		cancel()
	}
	if err != nil {
		kept = "lost"
		problems = append(problems, fmt.Sprintf("the lease is lost after %s: %v", time.Since(failed), err))
	}
	backAt, err := p.lineIsBack(ctx, hears)
	if err != nil {
		problems = append(problems, fmt.Sprintf("the line is not back: %v", err))
	}
	line := backAt.Sub(failed)
	if err := p.turn.Release(ctx); err != nil {
		problems = append(problems, fmt.Sprintf("release of a lock that others wait for: %v", err))
	}
	for want := range 2 {
		if got := <-p.served; got != want {
			problems = append(problems, fmt.Sprintf("waiter %d has the lock, want %d", got, want))
		}
	}
	p.wait.Wait()
	after, err := p.handOff(ctx)
	if err != nil || (*timed && after > 20*p.before+400*time.Millisecond) {
		problems = append(problems, fmt.Sprintf("a hand-off takes %s, and took %s before: %v", after, p.before, err))
	}
	result := fmt.Sprintf("%-10s first lock %.1f s, lease %s, line %.1f s, hand-off %s, before %s",
		strings.TrimPrefix(p.name, tag), first.Seconds(), kept, line.Seconds(),
		after.Round(10*time.Microsecond), p.before.Round(10*time.Microsecond))
	if problems != nil {
		return result, fmt.Errorf("%s: %s", p.name, strings.Join(problems, "; "))
	}
	return result, nil
}

// lineIsBack waits until both waiting clients have asked for their place again, and are subscribed there. A new primary
// has the places from the old one, so only a place whose time grows shows that its client has found that server.
//
// A client may resubscribe right after its first reply from the new server, and a release at that moment would skip it.
// Both clients must therefore stay subscribed for stableFor. The result is the start of that period.
func (p *processes) lineIsBack(ctx context.Context, hears func(client string) bool) (backAt time.Time, err error) {
	const stableFor = 200 * time.Millisecond
	lastLeft := make(map[string]time.Duration)
	hasAsked := make(map[string]bool)
	for ctx.Err() == nil {
		queue, _ := p.locks[0].Queue(ctx, p.name+" turn", 2) // after an error, it has no waiters
		back := 0
		for _, w := range queue.Waiters {
			if before, isKnown := lastLeft[w.Owner]; isKnown && w.Left > before {
				hasAsked[w.Owner] = true
			}
			lastLeft[w.Owner] = w.Left
			client, _, _ := strings.Cut(w.Owner, ".")
			if hasAsked[w.Owner] && w.Left > safeLeft && hears(client) {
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

// safeLeft is the time that a place must have left, of its 4 s, so that it outlasts the release that follows.
const safeLeft = 3 * time.Second

// listensAt returns a function that reports whether a client is subscribed at the primary, where a
// release looks for the subscription. On a cluster it may be at any node.
func listensAt(t *testing.T, primary func() *redistest.Server) func(client string) bool {
	return func(client string) bool {
		count, _ := primary().Try("PUBSUB", "NUMSUB", "lockkeeper:wake:"+client).([]any)
		return len(count) == 2 && count[1] != int64(0)
	}
}

// A failure is something that breaks, and has a successor when fail returns or soon after.
type failure struct {
	name string
	fail func()
}

// survive starts processes with every adapter, lets fail break something, and checks that all of them go on.
func survive(t *testing.T, open func(adapter) lockkeeper.Conn, fail func(), hears func(client string) bool) {
	t.Helper()
	var all []*processes
	for _, a := range adapters {
		all = append(all, start(t, a.name, func() lockkeeper.Conn { return open(a) }))
	}
	fail()
	failed := time.Now()
	var checks sync.WaitGroup
	for _, p := range all {
		checks.Go(func() {
			line, err := p.check(t.Context(), failed, hears)
			t.Log(t.Name(), line)
			assert.NoError(t, err)
		})
	}
	checks.Wait()
}

// Often each machine has a server and a Sentinel. So the primary falls silent together with the
// Sentinel that clients use.
func TestSentinelFailover(t *testing.T) {
	t.Parallel()
	s := redistest.StartSentinel(t)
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
		{"primary killed", func() { s.Primary().Kill() }},
		{"primary and Sentinel silent", func() { s.Sentinels[0].Pause(); s.Primary().Pause() }},
		{"primary demoted", func() {
			old := s.Primary()
			redistest.WaitFor(t, "a failover begins", func() bool { return s.Sentinels[1].Try("SENTINEL", "FAILOVER", s.Name) != nil })
			redistest.WaitFor(t, "another is the primary", func() bool { return s.Primary() != old })
		}},
	} {
		t.Run(failure.name, func(t *testing.T) {
			idle := openIdle(t, open)
			survive(t, open, failure.fail, listensAt(t, s.Primary))
			idle.try(t)
		})
		s.Heal()
	}
}

func TestClusterFailover(t *testing.T) {
	t.Parallel()
	c := redistest.StartFailoverCluster(t)
	open := func(a adapter) lockkeeper.Conn { return a.cluster(t, c.Addrs()) }
	primary := func() *redistest.Server { return c.Primary(tag) }
	for _, failure := range []failure{
		{"primary killed", func() { primary().Kill() }},
		{"primary silent", func() { primary().Pause() }},
		{"slot moves away and back", func() {
			home, away := primary(), c.Primary("a key in another slot")
			c.MoveSlot(tag, away)
			c.MoveSlot(tag, home)
		}},
	} {
		t.Run(failure.name, func(t *testing.T) {
			idle := openIdle(t, open)
			survive(t, open, func() { c.Heal(); failure.fail() }, func(string) bool { return true }) // the replicas have all locks
			idle.try(t)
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
		_, err := idle[a.name].Eval(t.Context(), "return 1", []string{tag}, nil)
		require.NoError(t, err)
	}
	return idle
}

// try sends the next requests, two at a time, after the primary was replaced. Try does not wait, but has to find the
// new one. It may only give up when its time is over; then Acquire has to find it.
func (idle idleClients) try(t *testing.T) {
	t.Helper()
	for name, conn := range idle {
		locks, err := lockkeeper.New(conn, lockkeeper.Config{})
		require.NoError(t, err)
		began := time.Now()
		var both sync.WaitGroup
		for _, lock := range []string{"one", "two"} {
			both.Go(func() {
				mutex := locks.Mutex(tag+t.Name()+name+lock, lockkeeper.WithMaxWait(limit))
				_, err := mutex.Try(t.Context())
				if err != nil && !*timed && time.Since(began) >= tryLimit {
					_, err = mutex.Acquire(t.Context())
				}
				if err != nil {
					t.Errorf("%s: Try after %s: %v", name, time.Since(began), err)
				}
			})
		}
		both.Wait()
		t.Logf("%s %-10s first Try of an idle client %.1f s", t.Name(), name, time.Since(began).Seconds())
		// WithReplicas sends this next. There may be no replica.
		_, _, err = conn.(lockkeeper.ReplicaWaiter).EvalWait(t.Context(), "return 1", []string{tag}, nil, 0, time.Second)
		assert.NoError(t, err, name)
		// releases the locks
		assert.NoError(t, locks.Close(t.Context()), name)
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
		{"demoted", func(*redistest.Server) {}},
		{"killed", (*redistest.Server).Kill},
		{"silent", (*redistest.Server).Pause},
	} {
		t.Run(failure.name, func(t *testing.T) {
			t.Parallel()
			old, next := redistest.StartReplicated(t)
			proxy := redistest.NewProxy(t, old.Addr())
			open := func(a adapter) lockkeeper.Conn { return a.single(t, proxy.Addr()) }
			idle := openIdle(t, open)
			survive(t, open, func() {
				old.Do(t, "SET", "last write", "1")
				redistest.WaitFor(t, "the replica has all locks", func() bool { return next.Do(t, "GET", "last write") == "1" })
				failure.fail(old)
				next.Replace(old)
				proxy.Redirect(next.Addr())
			}, listensAt(t, func() *redistest.Server { return next }))
			idle.try(t)
		})
	}
}
