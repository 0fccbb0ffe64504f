package breaker

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// An adapter's requests call acquire before they are sent, and release afterwards. While the breaker is closed, it
// enforces a concurrency limit that tracks demand. When the server fails, the breaker opens: requests queue without
// being sent, and pings detect when the server recovers. The breaker then closes and catches up, draining the queue
// while its limit grows only slowly.

// A Client describes a Redis client to a Breaker.
type Client struct {
	Name string        // the adapter's name, used in errors
	Conn script.Runner // the adapter

	// Ping runs script.PingSource on the server that owns key, bypassing the breaker. key is "" if the queued request has
	// no key.
	Ping func(ctx context.Context, key string, kind PingKind) error

	// Bypass routes later requests around a dead connection that the client would otherwise keep using. The breaker calls
	// it when a request gets no reply but later ones do. Calls never overlap. It may be nil.
	Bypass func(ctx context.Context, key string)

	// HonorsDeadline reports whether the client would abort a request at its deadline. quiet is the time since the
	// server's last reply, and replies is the number of replies since its last failure. If nil, the client always does.
	HonorsDeadline func(quiet time.Duration, replies int) bool

	// Pipeline and PipelineWait send several calls of a script in one round trip. They may be nil, and are used only for
	// cluster nodes, where a single script can't access keys in different slots.
	Pipeline     PipelineFunc
	PipelineWait WaitFunc

	Shared   int // number of requests that the client's initial connections can carry
	PoolSize int // maximum number of in-flight requests; 0 means unlimited

	StartsOpen bool // start tripped, because the client may not have discovered this server yet
}

// A Breaker is the circuit breaker and concurrency limiter for one server. It is safe for concurrent use.
type Breaker struct {
	client         Client
	replicaBreaker *Breaker              // for requests that wait for replicas, see EvalWait
	digests        script.Digests        // of the scripts that EvalWait has sent
	trippedBy      atomic.Pointer[error] // nil while the breaker is closed

	replicasLag atomic.Bool // the last WAIT that could block timed out, see WithOptionalWait

	// catchUpUntil is the end of the catch-up period, or nil. During that period, the breaker drains the backlog from an
	// outage, and its limit grows only slowly. It is shared with replicaBreaker.
	catchUpUntil *atomic.Pointer[time.Time]

	mu       sync.Mutex
	limit    limit
	inFlight int
	epoch    int // incremented when inFlight is reset after a failure, to exclude older requests
	waiting  queues

	fewReplicas error     // set if the last reply's WAIT counted too few replicas
	waitsDue    time.Time // when every WAIT sent so far should have returned

	replies     int       // since the last failure
	lastReplyAt time.Time // zero before the first reply
	quietSince  time.Time // the later of lastReplyAt and busySince
	busySince   time.Time // when inFlight last rose from 0
	roundTrip   RoundTrip

	lastFailure error // why the breaker last tripped
	recoveredAt time.Time

	rounds      rounds // detects requests that were overtaken by later ones
	isBypassing bool   // Client.Bypass is in progress

	isWatched bool // watchLocked's timer is running
	pings     pings
}

// New returns a Breaker for one server.
func New(client Client) *Breaker {
	catchUpUntil := new(atomic.Pointer[time.Time])
	b := &Breaker{client: client, replicaBreaker: newReplicaBreaker(client, catchUpUntil), limit: newLimit(client.Shared, client.PoolSize), catchUpUntil: catchUpUntil}
	if client.StartsOpen {
		b.tripLocked(ErrUnresponsive)
	}

	return b
}

// A permit allows one request to be sent.
type permit struct {
	sent           time.Time
	epoch          int       // see Breaker.epoch
	round          int       // see rounds
	lastReplyAt    time.Time // Breaker.lastReplyAt when the request was sent
	extendTo       time.Time // replaces a caller's deadline that is too close; otherwise zero
	honorsDeadline bool      // see Client.HonorsDeadline
}

// acquire blocks until a request may be sent. If it succeeds, the caller must call release.
func (b *Breaker) acquire(ctx context.Context, key string) (permit, error) {
	if err := ctx.Err(); err != nil {
		return permit{}, b.unsent(ctx, nil)
	}

	deadline, _ := ctx.Deadline()
	priority := PriorityOf(ctx)
	now := time.Now()

	b.mu.Lock()
	b.tripIfUnresponsiveLocked(now)
	if b.waiting.isEmpty() && b.hasRoomLocked(now, priority != PriorityRetry) {
		defer b.mu.Unlock()

		return b.issuePermitLocked(now, deadline), nil
	}

	w := &waiter{ctx: ctx, key: key, queuedAt: now, deadline: deadline, decided: make(chan struct{})}
	b.waiting.push(w, priority)
	b.checkBacklogLocked(now)
	b.admitLocked(now)
	b.watchLocked(now)
	b.mu.Unlock()

	select {
	case <-w.decided:
		return w.permit, w.err
	case <-ctx.Done():
	}

	b.mu.Lock()
	defer b.mu.Unlock()

	b.waiting.remove(w)
	if !w.permit.sent.IsZero() { // it was admitted at the last moment
		b.returnPermitLocked(w.permit)
		b.admitLocked(time.Now())
	}

	return permit{}, b.unsent(ctx, b.fewReplicas)
}

// unsent returns the error for a request whose context was done before it could be sent.
func (b *Breaker) unsent(ctx context.Context, fewReplicas error) error {
	return &UnsentError{Err: script.ContextError(ctx, b.client.Name, ctx.Err()), Failure: cmp.Or(b.Failure(), fewReplicas)}
}

// release returns a request's permit and records its outcome.
func (b *Breaker) release(ctx context.Context, key string, p permit, err error) {
	now := time.Now()

	b.mu.Lock()
	defer b.mu.Unlock()

	inFlight := b.inFlight
	b.returnPermitLocked(p)
	switch classify(err) {
	case responded:
		b.roundTrip.Record(p.sent, now)
		b.recordReplyLocked(now)
		b.fewReplicas = nil
		if b.client.Bypass != nil && b.rounds.hasOvertaken(p.round, now, b.maxSilence()/2) {
			b.startBypassLocked(ctx, key)
		}

		if b.isCatchingUp(now) {
			b.limit.catchUp(now, b.waiting.countNew(), b.roundTrip.Usual())
		} else {
			b.limit.trackDemand(now, inFlight+b.waiting.countNew())
		}
	case lacksReplicas:
		b.recordReplyLocked(now)
		b.fewReplicas = err
		b.prolongCatchUp(now)
	case failed:
		if p.lastReplyAt.Equal(b.lastReplyAt) { // no other request got a reply either
			b.tripLocked(err)
		} else if now.Sub(p.sent) >= b.maxSilence() { // only its own connection has failed
			b.startBypassLocked(ctx, key)
		}
	}

	b.admitLocked(now)
}

// prolongCatchUp starts or extends the catch-up period, which ends once no backlog has been seen for maxSilence.
func (b *Breaker) prolongCatchUp(now time.Time) {
	until := now.Add(b.maxSilence())
	b.catchUpUntil.Store(&until)
}

func (b *Breaker) isCatchingUp(now time.Time) bool {
	until := b.catchUpUntil.Load()
	return until != nil && now.Before(*until)
}

// checkBacklogLocked starts or extends the catch-up period if there is a backlog. It ignores a few retries, which must
// not slow down a healthy client.
func (b *Breaker) checkBacklogLocked(now time.Time) {
	hasLargeBacklog := b.waiting.byPriority[PriorityRetry].Len() > smallBacklog
	isStillBehind := b.isCatchingUp(now) && b.waiting.countNew() > b.limit.current
	if hasLargeBacklog || isStillBehind {
		b.prolongCatchUp(now)
	}
}

// smallBacklog is the number of queued PriorityRetry requests that doesn't yet trigger catch-up.
const smallBacklog = 4

// hasRoomLocked reports whether one more request may be sent now. isNew means that its priority is not PriorityRetry.
func (b *Breaker) hasRoomLocked(now time.Time, isNew bool) bool {
	if b.Failure() != nil || !b.limit.fitsPool(b.inFlight) {
		return false
	}

	// A burst of new requests may exceed the limit during the first round trip, when no reply can be overdue yet.
	isCatchingUp := b.isCatchingUp(now)
	isBurst := isNew && !isCatchingUp && now.Sub(b.busySince) < cmp.Or(b.roundTrip.Usual(), FirstGuess)
	return isBurst || b.limit.allows(b.inFlight, isCatchingUp)
}

// admitLocked admits queued requests while there is room.
func (b *Breaker) admitLocked(now time.Time) {
	for !b.waiting.isEmpty() && b.hasRoomLocked(now, b.waiting.countNew() > 0) {
		b.checkBacklogLocked(now)
		w := b.waiting.pop()
		// Drop a request whose reply would arrive after its deadline. Otherwise, every reply would be late under overload.
		// The waiter isn't notified: its context expires within a round trip, and acquire returns then.
		if isTooLate := !w.deadline.IsZero() && w.deadline.Sub(now) <= b.roundTrip.Usual(); !isTooLate {
			w.permit = b.issuePermitLocked(now, w.deadline)
			close(w.decided)
		}
	}
}

func (b *Breaker) issuePermitLocked(now, deadline time.Time) permit {
	if b.inFlight == 0 {
		b.quietSince = now
		b.busySince = now
	}

	b.inFlight++
	p := permit{sent: now, epoch: b.epoch, round: b.rounds.join(), lastReplyAt: b.lastReplyAt}
	p.honorsDeadline = b.client.HonorsDeadline == nil || b.client.HonorsDeadline(now.Sub(b.lastReplyAt), b.replies)
	p.extendTo = b.extendedDeadlineLocked(now, deadline)
	return p
}

// extendedDeadlineLocked returns a later deadline if the caller's is too close, and the zero time otherwise. Aborting a
// request can close its connection, and reveals nothing about the server's health. The request therefore gets as long
// as a healthy server may need, including the time to connect. The caller still returns at its own deadline.
func (b *Breaker) extendedDeadlineLocked(now, deadline time.Time) time.Time {
	slowestReply := nearbySilence + 2*b.roundTrip.longest()
	if deadline.IsZero() || deadline.Sub(now) >= slowestReply {
		return time.Time{}
	}

	return now.Add(max(slowestReply, b.connectTime()))
}

func (b *Breaker) returnPermitLocked(p permit) {
	b.rounds.leave(p.round)
	if p.epoch == b.epoch {
		b.inFlight--
	}
}
