package lockkeeper

import (
	"crypto/rand"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/core"
	"github.com/lockkeeper/lockkeeper/internal/gate"
	"github.com/lockkeeper/lockkeeper/internal/replication"
)

// A Client holds locks on one Redis server or cluster. It is safe for concurrent use, and a process
// normally has one. Two goroutines serve any number of leases: the keeper renews leases, ends lost ones
// and makes waiters ask in time, and the listener gets messages, from the first wait on. Short
// goroutines send requests. Close joins them all.
type Client struct {
	cfg         Config
	hasLogger   bool   // the caller has set Config.Logger
	id          string // each owner begins with it, and the name of the client's channel ends with it
	clock       *clock
	tasks       *tasks
	transport   *transport
	scripts     *clientScripts
	withdrawals withdrawals
	watches     replicaWatches
	ended       chan struct{} // closed when everything has ended

	plain         Lock // a mutex without a name and options
	newMutexOwner func() string

	confirmTime      atomic.Int64  // how long the replicas usually take for a grant
	lateWakeUps      atomic.Uint64 // of the keeper
	nextSlotsWarning atomic.Int64  // a core.Instant, see Lock.warnOfOtherSlots
	isPauseChecked   atomic.Bool   // see checkPause

	mu           sync.Mutex
	closed       bool
	closedAt     core.Instant
	keeper       core.Keeper
	keeping      bool // the keeper's goroutine runs
	asleep       core.Instant
	nudge        chan struct{}    // wakes the keeper
	lines        map[string]*line // by line.id
	sharerQueues map[sharerQueueKey]*sharerQueue
	backlogs     map[backlogKey]*backlog
	undos        undos
	releasing    map[lockOwner]struct{} // owners whose release is being tried again
	listener     listener

	pendingReleases map[string][]*pendingRelease // by key
	inMargin        map[*hold]struct{}           // that have reached their WithMaxHold, and are not freed yet

	nextOutageWarning core.Instant
}

// A listener is the state of the client's one subscription.
type listener struct {
	isStarted bool
	isLive    bool
	hasWarned bool // the log says that there is no subscription
}

// New returns a client that uses conn. It sends nothing yet. The caller closes conn, after the client.
// An invalid config is an error that matches ErrInvalid.
func New(conn Conn, cfg Config) (*Client, error) {
	if conn == nil {
		return nil, invalidf("nil Conn")
	}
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
	t := &transport{conn: conn, clock: newClock(conn), tasks: newTasks(), replicas: replicas}
	t.router, _ = conn.(gate.Router)
	t.link.start(conn)
	t.layout.prepareSurveys(conn, cfg.Prefix)
	c := &Client{
		cfg:             cfg,
		hasLogger:       hasLogger,
		id:              rand.Text()[:13],
		clock:           t.clock,
		tasks:           t.tasks,
		transport:       t,
		scripts:         newClientScripts(t, &cfg),
		ended:           make(chan struct{}),
		asleep:          core.Never,
		nudge:           make(chan struct{}, 1),
		lines:           make(map[string]*line),
		sharerQueues:    make(map[sharerQueueKey]*sharerQueue),
		backlogs:        make(map[backlogKey]*backlog),
		undos:           undos{ofLoose: make(map[lockOwner]*undo)},
		pendingReleases: make(map[string][]*pendingRelease),
		inMargin:        make(map[*hold]struct{}),
		releasing:       make(map[lockOwner]struct{}),
	}
	c.preparePlainLock()
	c.newMutexOwner = c.plain.newOwner
	return c, nil
}

// Conn returns the client's connection, for packages that keep other keys beside the locks.
func (c *Client) Conn() Conn { return c.transport.conn }

// Prefix returns the text before each name in a lock's key; "" if there is none.
func (c *Client) Prefix() string { return c.cfg.Prefix }

// TTL returns the TTL of the locks that have none of their own: Config.TTL, or its default.
func (c *Client) TTL() time.Duration { return c.cfg.TTL }

// Replicas is for the packages schedule and flush, whose own writes follow Config.Sentinel and
// Config.Replicas too. Its result is internal, and not part of the stable API.
func (c *Client) Replicas() *replication.Replicas { return c.transport.replicas }

// wakePrefix returns the beginning of the names of all clients' channels.
func (c *Client) wakePrefix() string { return c.cfg.Prefix + "wake:" }

// startWithdrawal runs giveBack in the background, as a withdrawal from the locks with these keys.
func (c *Client) startWithdrawal(keys []string, giveBack func()) {
	now := c.clock.now()
	begun := make([]*withdrawal, len(keys))
	for i, key := range keys {
		begun[i] = c.withdrawals.begin(key, now)
	}
	end := func() {
		for _, w := range begun {
			w.end()
		}
	}
	isStarted := c.tasks.startAwaited(func() {
		defer end()
		giveBack()
	})
	if !isStarted { // Close has given up, so the TTL frees the locks
		end()
	}
}

func (c *Client) isClosed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.closed
}
