package lockkeeper

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode"

	"github.com/lockkeeper/lockkeeper/internal/core"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// Defaults of Config.
const (
	DefaultPrefix = "lockkeeper:"
	DefaultTTL    = 10 * time.Second

	// DefaultMaxQueue limits the waiters for one name.
	DefaultMaxQueue = 10_000

	// DefaultFenceTTL is how long Redis remembers the last fence of a lock.
	DefaultFenceTTL = time.Hour

	// NoPrefix, as Config.Prefix, makes the name alone the lock's key, so that plain clients can share
	// it: SET name value NX PX ttl.
	NoPrefix = "\x00"
)

// Limits of settings and names.
const (
	minTTL       = 10 * time.Millisecond
	minFenceTTL  = time.Minute
	maxNameBytes = 512
)

// Config has the settings of a Client. The zero value is ready to use.
type Config struct {
	// Prefix begins each lock's key, and the name follows. "" is DefaultPrefix; NoPrefix is none.
	Prefix string

	// TTL is how long the server keeps a lock after its last renewal: at least 10 ms, in whole
	// milliseconds. 0 is DefaultTTL. A dead holder's lock is free after at most this time. Renewals are
	// sent at a third of it.
	TTL time.Duration

	// Margin is how long before the key can expire a lease counts as lost. It gives the work time to
	// stop, and covers differences between clock rates. It must be below TTL/3. 0 is a tenth of the
	// TTL, and at least 2 ms; but a lock that is handed over then has at most 1 s until its first
	// renewal, 0.1 s later, which saves the hand-off a round trip.
	Margin time.Duration

	// Label names this process to people, in errors and in Inspect. "" is
	// host/pid. At most 256 bytes.
	Label string

	// MaxQueue limits the waiters for one name: the places in the line on the server, one for each
	// waiting process, and the calls in the line of one process. One more gets an error that matches
	// ErrQueueFull. 0 is DefaultMaxQueue.
	MaxQueue int

	// FenceTTL is how long Redis remembers the last fence of an unused lock, in a key of about 150
	// bytes for each name: at least a minute, in whole milliseconds. 0 is DefaultFenceTTL. Later fences
	// are larger too, because they follow the server's clock, unless that clock is set back by more
	// than FenceTTL. Clients may have different values.
	FenceTTL time.Duration

	// FailoverPause keeps a failover from giving a lock to two holders. After the server was promoted,
	// restarted or emptied (FLUSHALL), it grants no lock for this time, in which every earlier lease
	// ends or is renewed. Renewals and releases go on. 0 is no pause.
	//
	// It must be at least the longest TTL, plus the time for which a former primary that is cut off can
	// still renew locks. With Redis Cluster, that is the node timeout. With Sentinel, it is
	// min-replicas-max-lag plus 2 s, and min-replicas-to-write must be at least 1. All clients of a
	// lock need the pause. The first lock on a server waits for it too; on a cluster, the first on each
	// primary. Each request costs the server about 0.1 ms more, and needs the right to INFO.
	FailoverPause time.Duration

	// Sentinel keeps a planned failover (SENTINEL FAILOVER) from giving a lock to two holders, and from
	// starting a guarded tick twice. Set it whenever the Conn finds its server through Sentinels.
	//
	// A grant, a renewal and the claim of a tick then count only when every replica that the Sentinels
	// could promote has them. That costs each hold a round trip, and one more request in the background.
	// A silent replica holds up new grants until the Sentinels notice it, for 5 s at most. If a right is
	// missing (docs/PROTOCOL.md), the client works without this protection, and Logger gets one warning.
	Sentinel *Sentinel

	// Replicas is how many replicas must have a lock, or the claim of a tick, before it counts: see
	// WithReplicas. Unlike with that option, Acquire and Do go on waiting while there are too few.
	Replicas int

	// Trace has functions that the client calls, for metrics and tests. nil costs nothing.
	Trace *Trace

	// Logger gets the problems that no call returns, such as a failed release in the background or a
	// refused subscription. nil logs nothing.
	Logger *slog.Logger
}

// withDefaults returns the config with defaults for its zero values, or an error for an invalid setting.
func (cfg Config) withDefaults() (Config, error) {
	switch cfg.Prefix {
	case "":
		cfg.Prefix = DefaultPrefix
	case NoPrefix:
		cfg.Prefix = ""
	}
	if cfg.TTL == 0 {
		cfg.TTL = DefaultTTL
	}
	if cfg.Label == "" {
		cfg.Label = script.DefaultLabel()
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.MaxQueue == 0 {
		cfg.MaxQueue = DefaultMaxQueue
	}
	if cfg.MaxQueue < 0 {
		return cfg, invalidf("max queue %d: it can't be negative", cfg.MaxQueue)
	}
	if cfg.FenceTTL == 0 {
		cfg.FenceTTL = DefaultFenceTTL
	}
	if cfg.FenceTTL < minFenceTTL || cfg.FenceTTL%time.Millisecond != 0 {
		return cfg, invalidf("fence TTL %s: it must be at least %s, in whole milliseconds", cfg.FenceTTL, minFenceTTL)
	}
	if err := checkTTL(cfg.TTL); err != nil {
		return cfg, err
	}
	if err := checkLabel(cfg.Label); err != nil {
		return cfg, err
	}
	if cfg.Margin < 0 || !core.MarginFits(cfg.Margin, cfg.TTL) {
		return cfg, invalidf("margin %s: it must be at least 0 and below a third of the TTL (%s)", cfg.Margin, cfg.TTL)
	}
	return cfg, checkPause(cfg.FailoverPause, cfg.TTL)
}

func checkTTL(ttl time.Duration) error {
	if ttl < minTTL {
		return invalidf("TTL %s: it must be at least %s", ttl, minTTL)
	}
	if ttl%time.Millisecond != 0 {
		return invalidf("TTL %s: Redis counts in whole milliseconds", ttl)
	}
	return nil
}

func checkLabel(label string) error {
	if len(label) > core.MaxLabelBytes {
		return invalidf("label of %d bytes: at most %d", len(label), core.MaxLabelBytes)
	}
	if strings.ContainsFunc(label, unicode.IsControl) {
		return invalidf("label %q: it is printed, and can't have control characters", label)
	}
	return nil
}

// margin returns the margin to use with a TTL.
func (cfg *Config) margin(ttl time.Duration) time.Duration {
	if cfg.Margin > 0 && core.MarginFits(cfg.Margin, ttl) {
		return cfg.Margin
	}
	return core.DefaultMargin(ttl)
}

// A Client holds locks on one Redis server or cluster. It is safe for concurrent use, and a process
// normally has one. Two goroutines serve any number of leases: the keeper renews leases, ends lost ones
// and makes waiters ask in time, and the listener gets messages, from the first wait on. Short
// goroutines send requests. Close joins them all.
type Client struct {
	conn    Conn
	cfg     Config
	clock   *clock
	dialect script.Dialect
	layout  layout
	link    link
	id      string // each owner begins with it, and the name of the client's channel ends with it

	// server is the server's time in microseconds at the origin of our clock, or up to a round trip
	// more; 0 while it is unknown.
	server atomic.Int64

	ctx     context.Context // ends with Close
	cancel  context.CancelFunc
	flights sync.WaitGroup // goroutines of this client
	ended   chan struct{}  // closed when everything has ended

	plain         Lock // a mutex without a name and options
	newMutexOwner func() string
	grantScripts  *grantScripts
	mutexScripts  lockScripts
	sharerScripts lockScripts
	adoptScripts  gatherer
	pauseKeys     pauseKeys
	replicas      *script.Replicas

	late atomic.Uint64 // wake-ups of the keeper that were late

	nextSlotsWarning atomic.Int64 // a core.Instant, see Lock.warnOfOtherSlots

	mu       sync.Mutex
	closed   bool
	pending  int           // calls, their work in the background, and bodies of Do
	idle     chan struct{} // closed when none is pending; nil unless Close waits for that
	keeper   core.Keeper
	keeping  bool // the keeper's goroutine runs
	asleep   core.Instant
	nudge    chan struct{}    // wakes the keeper
	lines    map[string]*line // by line.id
	gates    map[gateKey]*gate
	undos    map[string]*undoing // that wait for an answer, by owner
	giving   map[string]struct{} // owners whose release is being tried again
	listener listener

	lateFlights []*flight // that were answered during Close
}

// New returns a client that uses conn. It sends nothing yet. The caller closes conn, after the client.
// An invalid config is an error that matches ErrInvalid.
func New(conn Conn, cfg Config) (*Client, error) {
	if conn == nil {
		return nil, invalidf("nil Conn")
	}
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	replicas, err := newReplicas(conn, cfg)
	if err != nil {
		return nil, err
	}
	if adviser, ok := conn.(TimeoutAdviser); ok {
		if advice := adviser.TimeoutAdvice(cfg.TTL); advice != "" {
			cfg.Logger.Warn("a failover can cost leases, because the Redis client waits too long", "ttl", cfg.TTL, "advice", advice)
		}
	}
	ctx, cancel := context.WithCancel(context.Background())
	c := &Client{
		conn:   conn,
		cfg:    cfg,
		clock:  newClock(conn),
		id:     rand.Text()[:13],
		ctx:    ctx,
		cancel: cancel,
		asleep: core.Never,
		nudge:  make(chan struct{}, 1),
		ended:  make(chan struct{}),
		lines:  make(map[string]*line),
		gates:  make(map[gateKey]*gate),
		undos:  make(map[string]*undoing),
		giving: make(map[string]struct{}),
	}
	c.layout.prepareSurveys(conn, cfg.Prefix)
	c.replicas = replicas
	c.prepareScripts()
	c.preparePlainLock()
	c.newMutexOwner = c.plain.newOwner
	return c, nil
}

// Conn returns the client's connection, for packages that keep other keys beside the locks.
func (c *Client) Conn() Conn { return c.conn }

// Prefix returns the text before each name in a lock's key; "" if there is none.
func (c *Client) Prefix() string { return c.cfg.Prefix }

// closeGrace is the time limit of Close if its context had already ended.
const closeGrace = time.Second

// Close ends the client. Waits return ErrClosed, and contexts of leases end with ErrClosed as the
// cause. Close waits for the bodies of Do and Election.Run, releases all locks, and joins every
// goroutine of the client. If ctx ends first, Close returns ctx's error. If ctx had ended before, as
// that of a deferred Close after a signal, Close takes a second at most. The TTL frees the locks that
// could not be released, and the log names those for which Redis gave no answer. The Conn stays open. A
// second Close waits as well.
func (c *Client) Close(ctx context.Context) error {
	if ctx.Err() != nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(context.WithoutCancel(ctx), closeGrace, ended(ctx))
		defer cancel()
	}
	leases, unused, first := c.beginClose()
	if !first {
		return c.awaitClose(ctx)
	}
	for _, lease := range leases {
		lease.finish(ErrClosed)
	}
	go func() { // outlives Close only if a body does not return or the server does not answer
		defer close(c.ended)
		c.releaseAll(ctx, unused)
		c.awaitIdle()
		c.undoLateFlights()
		c.awaitIdle()
		c.stop()
		c.flights.Wait()
		c.replicas.Close()
		if conn, ok := c.conn.(interface{ CloseIdleConnections() }); ok {
			conn.CloseIdleConnections()
		}
	}()
	return c.awaitClose(ctx)
}

// awaitClose waits until everything has ended, or until ctx ends.
func (c *Client) awaitClose(ctx context.Context) error {
	select {
	case <-c.ended:
		return nil
	case <-ctx.Done():
		c.stop()
		return fmt.Errorf("lockkeeper: close: not all work has ended: %w", ended(ctx))
	}
}

// beginClose ends all waits and lets no call begin. It returns the leases that are held, and one for each
// lock that Close has to release. If a lease has a body, Do releases it when the body has ended.
func (c *Client) beginClose() (leases, unused []*Lease, first bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, nil, false
	}
	c.closed = true
	now := c.clock.now()
	for _, ln := range c.lines {
		ln.apply(now, ln.core.Close())
		ln.fail(func(*Lock) error { return ErrClosed })
	}
	for _, l := range c.keeper.Leases() {
		c.keeper.Drop(l)
		leases = l.Holder.(*hold).turn.familyLocked(leases)
	}
	for _, lease := range leases {
		if !lease.released && !lease.body && lease.markReleasedLocked() {
			unused = append(unused, lease)
		}
	}
	return leases, unused, true
}

// stop ends the goroutines. It needs the mutex, as start does, so that no goroutine is added while
// Close waits for the last one.
func (c *Client) stop() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.cancel()
}

// releaseAll gives back the locks of these leases.
func (c *Client) releaseAll(ctx context.Context, leases []*Lease) {
	_ = eachLease(leases, func(_ int, lease *Lease) error {
		if err := lease.hold.giveBack(ctx, lease, c.clock.now(), nil); errors.Is(err, ErrUnavailable) {
			c.cfg.Logger.Warn("lock not released at close; its TTL frees it", "error", err)
		}
		return nil
	})
}

// start runs f in a goroutine that Close joins, unless the client is closed.
// c.mu must be held.
func (c *Client) start(f func()) bool {
	if c.ctx.Err() != nil {
		return false
	}
	c.flights.Go(f)
	return true
}

// enter counts a call, and Close waits until done is called for it. It returns false if the client is closed.
func (c *Client) enter() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return false
	}
	c.pending++
	return true
}

func (c *Client) done() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pending--; c.pending == 0 && c.idle != nil {
		close(c.idle)
		c.idle = nil
	}
}

// awaitIdle waits until nothing is pending. Only the first Close calls it. A WaitGroup would not do,
// because work may begin during the wait, such as the undo of a request that took a lock late.
func (c *Client) awaitIdle() {
	c.mu.Lock()
	if c.pending == 0 {
		c.mu.Unlock()
		return
	}
	idle := make(chan struct{})
	c.idle = idle
	c.mu.Unlock()
	<-idle
}

// follow runs f in a goroutine, as start does. Close lets f finish before it ends the other goroutines.
func (c *Client) follow(f func()) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.followLocked(f)
}

// followLocked is follow with the client's mutex held.
func (c *Client) followLocked(f func()) bool {
	started := c.start(func() {
		defer c.done()
		f()
	})
	if started {
		c.pending++
	}
	return started
}

func (c *Client) isClosed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.closed
}
