package lockkeeper

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/clock"
	"github.com/lockkeeper/lockkeeper/internal/core"
	"github.com/lockkeeper/lockkeeper/internal/lockproto"
	"github.com/lockkeeper/lockkeeper/internal/replication"
	"github.com/lockkeeper/lockkeeper/internal/tasks"
	"github.com/lockkeeper/lockkeeper/internal/transport"
)

// A Client holds locks on one Redis server or cluster. It is safe for concurrent use, and a process
// normally has one. Two goroutines serve any number of leases: the keeper renews leases, ends lost ones
// and makes waiters ask in time, and the listener gets messages, from the first wait on. Short
// goroutines send requests. Close joins them all.
type Client struct {
	conn        Conn
	cfg         Config
	hasLogger   bool   // the caller has set Config.Logger
	id          string // random; part of the value of each lock that it holds, and of its channel's name
	clock       *clock.Clock
	tasks       *tasks.Group
	transport   *transport.Transport
	health      *transport.Health
	layout      *transport.Layout
	replicas    *replication.Replicas
	scripts     *lockproto.Scripts
	batchers    clientBatchers
	withdrawals withdrawals    // releases in the background that a later Try waits for
	watches     replicaWatches // whether the replicas confirm the grants of each lock
	ended       chan struct{}  // closed when everything has ended

	lockTemplate  Lock          // a mutex without a name and options; each new Lock begins as a copy
	newMutexOwner func() string // returns a new owner: the random token under which the client asks for a lock

	asyncRequests    atomic.Int32  // acquire requests that run in goroutines of their own
	repeatingTries   atomic.Int32  // calls of Try that are asking a second time
	confirmTime      atomic.Int64  // how long the replicas usually take for a grant
	lateWakeUps      atomic.Uint64 // how often the keeper was woken late
	nextSlotsWarning atomic.Int64  // a core.Instant: when to warn again that callers disagree on a semaphore's size
	isPauseChecked   atomic.Bool   // the client has asked whether Config.FailoverPause works on this server

	// mu guards the fields below, and the leases, holds, lines and undos of the client. A function whose name ends in
	// Locked needs it.
	mu              sync.Mutex
	closed          bool
	closedAt        core.Instant
	keeper          core.Keeper
	isKeeperStarted bool
	keeperWakesAt   core.Instant
	keeperWakeUp    chan struct{}
	lines           map[string]*line                // the client's places in the waiting lines on the server, by line.id
	sharerQueues    map[sharerQueueKey]*sharerQueue // the calls that wait for a semaphore or as readers
	backlogs        map[backlogKey]*backlog         // the requests that wait for their turn after a failure
	undos           undos                           // releases in the background of what failed calls may have taken
	releasing       map[lockOwner]struct{}          // owners whose release is being tried again
	listener        listener

	pendingReleases map[string][]*pendingRelease // releases that go on after their caller has returned, by key
	pastMaxHold     map[*hold]struct{}           // locks that have reached their WithMaxHold, and are not freed yet

	nextOutageWarning core.Instant
}

// New returns a client that uses conn. It sends nothing yet. The caller closes conn, after the client.
// An invalid config is an error that matches ErrInvalid.
func New(conn Conn, cfg Config) (*Client, error) {
	if conn == nil {
		return nil, invalidf("nil Conn")
	}
	return newClient(conn, cfg, clock.New(isInProcess(conn)))
}

func newClient(conn Conn, cfg Config, clk *clock.Clock) (*Client, error) {
	hasLogger := cfg.Logger != nil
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
	group := tasks.New()
	t := transport.New(transport.Config{
		Conn: conn, Prefix: cfg.Prefix, Clock: clk, Tasks: group, Replicas: replicas, IsServerInProcess: isInProcess(conn),
		IsFailure: func(err error) bool { return classifyError(err).Answer.IsFailure() },
	})
	c := &Client{
		conn:            conn,
		cfg:             cfg,
		hasLogger:       hasLogger,
		id:              rand.Text()[:13],
		clock:           clk,
		tasks:           group,
		transport:       t,
		health:          t.Health(),
		layout:          t.Layout(),
		replicas:        replicas,
		scripts:         loadScripts(&cfg, t.Layout().HasOneAddress()),
		ended:           make(chan struct{}),
		keeperWakesAt:   core.Never,
		keeperWakeUp:    make(chan struct{}, 1),
		lines:           make(map[string]*line),
		sharerQueues:    make(map[sharerQueueKey]*sharerQueue),
		backlogs:        make(map[backlogKey]*backlog),
		undos:           undos{awaitingAnswer: make(map[lockOwner]*undo)},
		pendingReleases: make(map[string][]*pendingRelease),
		pastMaxHold:     make(map[*hold]struct{}),
		releasing:       make(map[lockOwner]struct{}),
	}
	c.batchers = c.newBatchers()
	c.prepareLockTemplate()
	c.newMutexOwner = c.lockTemplate.newOwner
	return c, nil
}

// Conn returns the client's connection, for packages that keep other keys beside the locks.
func (c *Client) Conn() Conn { return c.conn }

// Prefix returns the text before each name in a lock's key; "" if there is none.
func (c *Client) Prefix() string { return c.cfg.Prefix }

// TTL returns the TTL of the locks that have none of their own: Config.TTL, or its default.
func (c *Client) TTL() time.Duration { return c.cfg.TTL }

// Replicas is for the packages schedule and flush, whose own writes follow Config.Sentinel and
// Config.Replicas too. Its result is internal, and not part of the stable API.
func (c *Client) Replicas() *replication.Replicas { return c.replicas }

// Close ends the client. Waits return ErrClosed, and contexts of leases end with ErrClosed as the
// cause. Close waits for the bodies of Do and Election.Run, releases all locks, and joins every
// goroutine of the client. If ctx ends first, Close returns ctx's error. If ctx had ended before, as
// that of a deferred Close after a signal, Close takes a second at most. The TTL frees the locks that
// could not be released, and the log names those for which Redis gave no answer. The Conn stays open. A
// second Close waits as well.
//
// If Redis does not answer, Close tries for about 10 s, also for the releases that go on in the background. If such a
// Release has just stopped waiting because of its context, Close has the rest of its 9 s even if ctx had ended before.
func (c *Client) Close(ctx context.Context) error {
	if ctx.Err() != nil {
		var cancel context.CancelFunc
		grace := max(closeGrace, c.clock.Until(c.releasesPromisedUntil()))
		ctx, cancel = context.WithTimeoutCause(context.WithoutCancel(ctx), grace, contextError(ctx))
		defer cancel()
	}
	leases, toRelease, first := c.beginClose()
	if !first {
		return c.awaitClose(ctx)
	}
	for _, lease := range leases {
		lease.finish(ErrClosed)
	}
	go func() { // outlives Close only if a body does not return or the server does not answer
		defer close(c.ended)
		c.releaseAll(ctx, toRelease)
		c.tasks.Finish()
		c.transport.Close()
	}()
	return c.awaitClose(ctx)
}

// closeGrace is the time limit of Close if its context had already ended.
const closeGrace = time.Second

const notReleasedAtClose = "lock not released at close; its TTL frees it"

// awaitClose waits until everything has ended, or until ctx ends.
func (c *Client) awaitClose(ctx context.Context) error {
	select {
	case <-c.ended:
		return nil
	case <-ctx.Done():
		c.tasks.Stop()
		c.dropPendingReleases()
		return fmt.Errorf("lockkeeper: close: not all work has ended: %w", contextError(ctx))
	}
}

// beginClose ends all waits and lets no call begin. It returns all leases that are held, and those that Close has to
// release: Do releases its own lease when its function has returned. first is false if Close was called before.
func (c *Client) beginClose() (leases, toRelease []*Lease, first bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, nil, false
	}
	c.closed = true
	c.tasks.RefuseCalls()
	now := c.clock.Now()
	c.closedAt = now
	for _, ln := range c.lines {
		ln.apply(now, ln.core.Close())
		ln.rejectAll(func(*Lock) error { return ErrClosed })
	}
	for _, l := range c.keeper.Leases() {
		c.keeper.Drop(l)
		leases = holdOf(l).current.appendWithInnerLocked(leases)
	}
	for _, lease := range leases {
		if lease.markClosedLocked() {
			toRelease = append(toRelease, lease)
		}
	}
	for h := range c.pastMaxHold {
		if slices.ContainsFunc(h.current.appendWithInnerLocked(nil), (*Lease).markClosedLocked) {
			h.startPendingReleaseLocked(h.backgroundCtx, h.core.Unanswered)
		}
	}
	c.retryReleasesDuringCloseLocked()
	return leases, toRelease, true
}

// releaseAll gives back the locks of these leases.
func (c *Client) releaseAll(ctx context.Context, leases []*Lease) {
	began := c.clock.Now()
	_ = forEach(leases, func(_ int, lease *Lease) error {
		r := release{lease: lease, began: began, isStartedByClose: true}
		if err := r.send(ctx); errors.Is(err, ErrUnavailable) {
			c.cfg.Logger.Warn(notReleasedAtClose, "error", err)
		}
		return nil
	})
}

func (c *Client) isClosed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.closed
}

// defaultScripts serve all clients with the default settings, so that New need not load them.
var defaultScripts = lockproto.Load(lockproto.Settings{FenceTTL: DefaultFenceTTL})

// loadScripts returns the scripts for the settings of a client.
func loadScripts(cfg *Config, hasOneAddress bool) *lockproto.Scripts {
	if cfg.FenceTTL == DefaultFenceTTL && cfg.FailoverPause == 0 {
		return defaultScripts
	}
	return lockproto.Load(lockproto.Settings{Prefix: cfg.Prefix, FenceTTL: cfg.FenceTTL, FailoverPause: cfg.FailoverPause, HasOneAddress: hasOneAddress})
}

// send sends a request by itself, and gives it up at deadline. Package lockproto reads the reply.
func (c *Client) send(ctx context.Context, deadline core.Instant, r lockproto.Request) (any, error) {
	return c.transport.Run(ctx, r.Script, deadline, r.Keys, r.Args)
}

// sendReplicated is send for a write that the replicas have to confirm.
func (c *Client) sendReplicated(ctx context.Context, need replication.Need, deadline core.Instant, r lockproto.Request) (any, error) {
	return c.transport.RunReplicated(ctx, need, r.Script, deadline, r.Keys, r.Args)
}

// lockBatchers send the acquires and releases of one kind of lock, each with the script for that kind. A Lock points to
// its own, so the code that acquires and releases needs to know no kinds.
type lockBatchers struct{ acquire, release *transport.Batcher }

// clientBatchers has the batchers for each kind of lock. A sharer is a reader or a holder of a semaphore. Only the
// requests of mutexes are ever combined.
type clientBatchers struct{ mutex, sharer, flushWorker lockBatchers }

func (c *Client) newBatchers() clientBatchers {
	t, s := c.transport, c.scripts
	var acquires, releases *transport.BatchRule
	if c.cfg.FailoverPause == 0 {
		always := func(_, _ []string) bool { return true }
		acquires = &transport.BatchRule{Script: s.AcquireBatch, Accepts: lockproto.CanBatchAcquire, Fits: lockproto.AcquiresFit, Pack: lockproto.PackAcquires}
		releases = &transport.BatchRule{Script: s.ReleaseBatch, Accepts: lockproto.CanBatchRelease, Fits: always, Pack: lockproto.PackReleases}
	}
	return clientBatchers{
		mutex:       lockBatchers{t.NewBatcher(s.Acquire, acquires), t.NewBatcher(s.Release, releases)},
		sharer:      lockBatchers{t.NewBatcher(s.Share, nil), t.NewBatcher(s.Unshare, nil)},
		flushWorker: lockBatchers{t.NewBatcher(s.AcquireWhenFull, nil), t.NewBatcher(s.Release, nil)},
	}
}
