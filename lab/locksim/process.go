package locksim

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/adapters/rueidisconn"
	"github.com/lockkeeper/lockkeeper/lab/oracle"
)

// A told is the latest answer that a process got about a lock.
type told uint8

const (
	toldNothing told = iota
	toldHeld
	toldGranted
	toldTrouble // no usable answer
	toldLate    // that a request came too late; the process ignores that if it has given the request up
	toldUnfreed // no usable answer to a release: the process itself may still hold the lock
)

// A process is one client of the library, with its own Redis client.
type process struct {
	sim    *simulation
	name   string
	margin time.Duration // as configured
	link   *link
	client *lockkeeper.Client
	hangUp func() // closes the Redis client

	onRueidis bool
	born      oracle.Time

	// Guarded by the simulation's mutex.
	known   map[string]*observedState // by key
	live    bool                      // its subscription works
	closing bool
	dead    bool

	firstReply oracle.Time                     // when a script first succeeded
	began      map[context.Context]oracle.Time // when each request was first sent
}

// An observedState is the state of a lock as its process knows it.
type observedState struct {
	told    told
	at      oracle.Time          // of told
	asking  int                  // requests of the line without an answer yet
	failed  oracle.Time          // of the last error of a request of the line or a release
	refused oracle.Time          // of the last error that does not pass with time
	holds   int                  // holds of the process that are not released yet
	until   oracle.Time          // of the last release
	leave   []context.CancelFunc // of the calls that leave at the next hand-off

	// Answers can overtake each other, so these say when the line's last request with each outcome was sent.
	failedSent, answeredSent oracle.Time

	heldAt  oracle.Time // of the last answer to the line that another has the lock
	ranLate oracle.Time // of the last answer that the server has run a request too late

	missedScript oracle.Time // of the last NOSCRIPT for a request of the line, which may then pause before it is sent again

	batched map[told]oracle.Time // when the last batched acquire with each outcome was sent
}

// on returns what the process knows of a lock. sim.mu must be held.
func (p *process) on(lock string) *observedState {
	k := p.known[lock]
	if k == nil {
		k = &observedState{batched: make(map[told]oracle.Time)}
		p.known[lock] = k
	}

	return k
}

// tells records the answer that the process got about a lock. sim.mu must be held.
func (p *process) tells(lock string, t told) {
	k := p.on(lock)
	k.told, k.at = t, p.sim.now()
	if t == toldHeld {
		k.heldAt = k.at
	}
}

// hears records whether the subscription works.
func (p *process) hears(live bool) {
	p.sim.mu.Lock()
	defer p.sim.mu.Unlock()

	p.live = live
	if live {
		p.sim.note(p.name, "listens", "", "")
	} else {
		p.sim.note(p.name, "listens no more", "", "")
	}
}

// A slot has one process at a time. A new one replaces a process that was closed or has crashed.
type slot struct {
	sim   *simulation
	index int
	mu    sync.Mutex
	now   *process
	count int // of processes so far; only replace uses it
}

func (s *slot) current() *process {
	s.mu.Lock()
	defer s.mu.Unlock()

	return s.now
}

// replace starts a new process in the slot. It holds no mutex while it connects, because the fake clock
// stands still while a goroutine waits for a mutex.
func (s *slot) replace() {
	sim := s.sim
	s.count++
	p := &process{
		sim: sim, name: fmt.Sprintf("p%d.%d", s.index, s.count), margin: sim.margins[s.index],
		known: make(map[string]*observedState), born: sim.now(), firstReply: oracle.Never,
		began: make(map[context.Context]oracle.Time),
	}
	p.link = sim.server.link(p.name, source(sim.seed, 4, uint64(s.index), uint64(s.count)))
	conn := p.connect(sim.rueidis[s.index])
	client, err := lockkeeper.New(&tap{conn: conn, p: p}, p.config())
	if err != nil {
		panic(err) // all configurations here are valid
	}

	p.client = client
	sim.mu.Lock()
	sim.all = append(sim.all, p)
	sim.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()

	s.now = p
}

// sharedOnly is a rueidis client for which rueidisconn opens no separate connections. These would wait for
// a mutex of rueidis while another one is being closed, and the fake clock would stand still.
type sharedOnly struct{ rueidis.Client }

func (sharedOnly) Mode() rueidis.ClientMode { return rueidis.ClientModeSentinel }

// connect makes the Redis client of a process: rueidis if preferred, otherwise go-redis. Rueidis has to
// connect at once. If it can't, connect returns go-redis after all.
func (p *process) connect(preferRueidis bool) lockkeeper.Conn {
	if s := p.sim.server; preferRueidis && !s.isDown() && s.left(stopped) <= 0 {
		client, err := rueidis.NewClient(rueidis.ClientOption{
			InitAddress: []string{address},
			DialCtxFn: func(ctx context.Context, _ string, _ *net.Dialer, _ *tls.Config) (net.Conn, error) {
				return p.link.dial(ctx, "", "")
			},
			AlwaysRESP2: p.sim.proto == 2, DisableCache: true, ForceSingleClient: true,
			ConnWriteTimeout:   2 * time.Second, // as rueidisconn advises
			ReadBufferEachConn: small, WriteBufferEachConn: small,
		})
		if err == nil {
			p.hangUp, p.onRueidis = client.Close, true
			return rueidisconn.New(sharedOnly{client})
		}
	}

	rdb := redis.NewClient(&redis.Options{
		Addr: address, Protocol: p.sim.proto, Dialer: p.link.dial,
		ReadBufferSize: small, WriteBufferSize: small,
		PoolSize: 100, // so that no call queues for a connection: the queue reuses timers, which belong to one bubble
	})
	p.hangUp = func() { _ = rdb.Close() }
	return goredisconn.New(rdb)
}

// address is the server's address. It is no host name, which would need a lookup.
const address = "127.0.0.1:6379"

// small is the size of a buffer. There are many connections, each with little data.
const small = 1 << 11

// close closes the current client in the background, and starts another.
func (s *slot) close() {
	p := s.current()
	s.end(p, false)
	go func() { // closeAll waits until the client is closed
		_ = p.client.Close(context.Background())
	}()
	s.replace()
}

// crash cuts the current process off from the server, and starts another. The goroutines of the process
// can't be stopped, but the server can't tell the difference.
func (s *slot) crash(f fault) {
	p := s.current()
	p.link.apply(f)
	s.end(p, true)
	over, cancel := context.WithCancel(context.Background())
	cancel()
	_ = p.client.Close(over)
	s.replace()
}

func (s *slot) end(p *process, dead bool) {
	sim := s.sim
	sim.mu.Lock()
	defer sim.mu.Unlock()

	p.closing, p.dead = true, dead
	what := "closes"
	if dead {
		what = "crashes"
	}

	sim.note(p.name, what, "", "")
	now := sim.now()
	for _, o := range sim.order {
		if o.p == p && o.place != nil {
			o.place.Gone = min(o.place.Gone, now)
		}
	}
}
