package transport

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/clock"
	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/lock/tasks"
	"github.com/lockkeeper/lockkeeper/internal/redis/replication"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// MaxRequestWords is ElastiCache Serverless's limit on arguments per request. Here it includes the command name.
const MaxRequestWords = 3999

// Config configures a Transport.
type Config struct {
	Conn     script.Runner
	Prefix   string // of the client's keys
	Clock    *clock.Clock
	Tasks    *tasks.Group
	Replicas *replication.Replicas

	IsServerInProcess bool // the server is embedded, so there is no network latency

	// IsFailure reports whether an error means that the server is unavailable, as opposed to rejecting one request.
	IsFailure func(error) bool

	// BeforeLoad, unless it is nil, is called with the caller's context when the server lacks a script. It may wait, and
	// returns the source to send.
	BeforeLoad func(ctx context.Context, miss CacheMiss) string
}

// A CacheMiss is a request that got the reply NOSCRIPT.
type CacheMiss struct {
	script.Call
	Script *script.Script
	Source string

	Sent, Deadline core.Instant
}

// A Transport sends the requests of a client.
type Transport struct {
	conn     script.Runner
	clock    *clock.Clock
	tasks    *tasks.Group
	replicas *replication.Replicas
	health   *Health
	layout   *Layout
	shebang  script.ShebangSupport

	beforeLoad func(context.Context, CacheMiss) string

	idleTimers   sync.Pool    // of *deadlineTimer
	batchCallers atomic.Int32 // concurrent calls of Batcher.Run

	// serverOffset is the server's time in microseconds at the origin of our clock, or up to a round trip more; 0
	// while it is unknown.
	serverOffset atomic.Int64
}

// New returns a Transport. It does not contact Redis.
func New(cfg Config) *Transport {
	return &Transport{
		conn: cfg.Conn, clock: cfg.Clock, tasks: cfg.Tasks, replicas: cfg.Replicas,
		health: newHealth(cfg), layout: newLayout(cfg), beforeLoad: cfg.BeforeLoad,
	}
}

// Health returns the observed health of the servers.
func (t *Transport) Health() *Health { return t.health }

// Layout returns the observed distribution of keys across servers.
func (t *Transport) Layout() *Layout { return t.layout }

// Run runs a script without batching, and times out at deadline. It uses only the values of ctx. Cancellation would not
// stop a request that was already sent, and would make the Redis client discard its connection.
func (t *Transport) Run(ctx context.Context, s *script.Script, deadline core.Instant, keys, args []string) (any, error) {
	return t.send(ctx, deadline, keys, func(r *requestContext) (any, error) {
		return s.RunLoading(r, t.conn, &t.shebang, keys, args, func(src string) string {
			if t.beforeLoad == nil {
				return src
			}

			missed := t.clock.NowOrEarlier()
			src = t.beforeLoad(ctx, CacheMiss{Keys: keys, Args: args, Script: s, Source: src, Sent: r.sent, Deadline: deadline})
			r.sent = r.sent.Add(t.clock.NowOrEarlier().Sub(missed)) // the wait must not count as latency
			return src
		})
	})
}

// send calls request with the deadline, and records the outcome for the server of keys.
func (t *Transport) send(ctx context.Context, deadline core.Instant, keys []string, request func(*requestContext) (any, error)) (any, error) {
	r := &requestContext{Context: ctx, deadline: t.clock.AsDeadline(deadline), idleTimers: &t.idleTimers}
	defer r.free()

	r.sent = t.clock.NowOrEarlier()
	reply, err := request(r)
	now := t.clock.NowOrEarlier()
	if err == nil {
		t.health.recordReply(r.sent, now)
		return reply, nil
	}

	t.health.recordError(keys, r.sent, now, err)
	return reply, errorForCaller(ctx, r.deadline, err, t.health.isTooShortToJudge(r.sent, now))
}

// RunReplicated is like Run, but also waits for replicas. Unlike Run, it returns when ctx is canceled.
func (t *Transport) RunReplicated(ctx context.Context, need replication.Need, s *script.Script, deadline core.Instant, keys, args []string) (any, error) {
	return t.sendReplicated(ctx, deadline, func(ctx context.Context) (any, error) { return t.replicas.Ensure(ctx, need, s, keys, args) })
}

// sendReplicated is send for a request that waits for replicas.
func (t *Transport) sendReplicated(ctx context.Context, deadline core.Instant, request func(context.Context) (any, error)) (any, error) {
	endsAt := t.clock.AsDeadline(deadline)
	limited, cancel := context.WithDeadline(ctx, endsAt)
	defer cancel()

	sent := t.clock.NowOrEarlier()
	reply, err := request(limited)
	now := t.clock.NowOrEarlier()
	if err == nil {
		t.health.recordReplicatedReply(now)
		return reply, nil
	}

	return reply, errorForCaller(ctx, endsAt, err, t.health.isTooShortToJudge(sent, now))
}

// NoteServerTime records the server's time, read at some moment after sent.
func (t *Transport) NoteServerTime(sent core.Instant, serverMicros int64) {
	if serverMicros > 0 {
		t.serverOffset.Store(serverMicros - time.Duration(sent).Microseconds())
	}
}

// ServerTime returns the server's time at i in microseconds, or up to a round trip more; 0 while it is unknown.
func (t *Transport) ServerTime(i core.Instant) int64 {
	offset := t.serverOffset.Load()
	if offset == 0 {
		return 0
	}

	return offset + time.Duration(i).Microseconds()
}

// Close closes the connections that the client opened for its own use.
func (t *Transport) Close() {
	t.replicas.Close()
	if conn, ok := t.conn.(interface{ CloseIdleConnections() }); ok {
		conn.CloseIdleConnections()
	}
}
