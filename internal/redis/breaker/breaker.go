package breaker

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// Each request of an adapter calls enter before it is sent, and leave afterwards. An open gate limits how many requests
// are on their way, and that limit follows the demand. When the server fails, the gate closes: requests wait unsent, and
// pings find out when the server is back. The gate then catches up, which means that it works off the waiting requests
// while its limit grows only slowly.

// A Client is what a gate has to know about a Redis client.
type Client struct {
	Name string        // of the adapter, for errors
	Conn script.Runner // the adapter

	// Ping runs script.PingSource on the server of a key, past the gate. The key is "" if the request that waits has
	// none.
	Ping func(ctx context.Context, key string, kind PingKind) error

	// Bypass keeps later requests off a dead connection that the client would go on using. The gate calls it, one call at a
	// time, if a request has no answer although later ones have. It may be nil.
	Bypass func(ctx context.Context, key string)

	// HonorsDeadline reports whether the client would end a request at its deadline. quiet is the time since the server's
	// last answer, and answers is their number since its last failure. Nil stands for always.
	HonorsDeadline func(quiet time.Duration, answers int) bool

	// Pipeline and PipelineWait send several calls of a script in one round trip. They are only for a node of a cluster,
	// where no script can reach the keys of several slots, and may be nil.
	Pipeline     PipelineFunc
	PipelineWait WaitFunc

	Shared   int // how many requests fit on the connections that the client has from its start
	PoolSize int // how many requests can be on their way at most; 0 is any number

	StartsOpen bool // the gate begins closed, because the client may not have found this server yet
}

// A Breaker admits the requests for one server. It is safe for concurrent use.
type Breaker struct {
	client         Client
	replicaBreaker *Breaker              // for requests that wait for replicas, see EvalWait
	digests        script.Digests        // of the scripts that EvalWait has sent
	trippedBy      atomic.Pointer[error] // nil while the gate is open

	replicasLag atomic.Bool // the last WAIT that could block timed out, see WithOptionalWait

	// catchUpUntil is until when the gate works off requests that have piled up in a failure, or nil. Meanwhile its
	// limit grows only slowly. replicaGate shares it.
	catchUpUntil *atomic.Pointer[time.Time]

	mu       sync.Mutex
	limit    limit
	inFlight int
	epoch    int // grows when inFlight is reset after a failure, so that older requests do not count
	waiting  queues

	fewReplicas error     // the error of the last answer, if its WAIT has counted too few replicas
	waitsDue    time.Time // when every WAIT sent so far should have returned

	replies     int       // since the last failure
	lastReplyAt time.Time // zero before the first answer
	quietSince  time.Time // when the last answer came, or busySince if that is later
	busySince   time.Time // when inFlight has last risen from 0
	roundTrip   RoundTrip

	lastFailure error // why the gate was last closed
	recoveredAt time.Time

	rounds      rounds // finds a request that later ones have overtaken
	isBypassing bool   // a call of Client.Bypass is going on

	isWatched bool // watchLocked looks after the waiting requests
	pings     pings
}

// New returns the gate of a server.
func New(client Client) *Breaker {
	catchUpUntil := new(atomic.Pointer[time.Time])
	b := &Breaker{client: client, replicaBreaker: newReplicaBreaker(client, catchUpUntil), limit: newLimit(client.Shared, client.PoolSize), catchUpUntil: catchUpUntil}
	if client.StartsOpen {
		b.tripLocked(ErrUnresponsive)
	}

	return b
}

// A permit lets one request be sent.
type permit struct {
	sent           time.Time
	epoch          int       // see Gate.epoch
	round          int       // see rounds
	lastReplyAt    time.Time // Gate.answeredAt at the time when the request was sent
	extendTo       time.Time // the request's deadline if that of its caller is too soon; otherwise zero
	honorsDeadline bool      // see Client.EndsOnTime
}

// acquire waits until a request may be sent. Unless it returns an error, the caller has to call leave.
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

// unsent returns the error of a request whose context has ended at the gate.
func (b *Breaker) unsent(ctx context.Context, fewReplicas error) error {
	err := &UnsentError{Err: script.ContextError(ctx, b.client.Name, ctx.Err()), Failure: b.Failure()}
	if err.Failure == nil {
		err.Failure = fewReplicas
	}

	return err
}

// release records the outcome of a request.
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
		if p.lastReplyAt.Equal(b.lastReplyAt) { // no other request has had an answer either
			b.tripLocked(err)
		} else if now.Sub(p.sent) >= b.maxSilence() { // only its own connection has failed
			b.startBypassLocked(ctx, key)
		}
	}

	b.admitLocked(now)
}

// prolongCatchUp records that requests have piled up in a failure. The gate catches up until none has been seen for a while.
func (b *Breaker) prolongCatchUp(now time.Time) {
	until := now.Add(b.maxSilence())
	b.catchUpUntil.Store(&until)
}

func (b *Breaker) isCatchingUp(now time.Time) bool {
	until := b.catchUpUntil.Load()
	return until != nil && now.Before(*until)
}

// checkBacklogLocked begins or prolongs the catching up. A few retries must not slow down a healthy client.
func (b *Breaker) checkBacklogLocked(now time.Time) {
	hasLargeBacklog := b.waiting.byPriority[PriorityRetry].Len() > smallBacklog
	isStillBehind := b.isCatchingUp(now) && b.waiting.countNew() > b.limit.current
	if hasLargeBacklog || isStillBehind {
		b.prolongCatchUp(now)
	}
}

// smallBacklog is how many requests with PriorityRetry may wait without a sign that requests have piled up.
const smallBacklog = 4

// hasRoomLocked reports whether one more request may be sent now. isNew means that its priority is not PriorityRetry.
func (b *Breaker) hasRoomLocked(now time.Time, isNew bool) bool {
	if b.Failure() != nil || !b.limit.fitsPool(b.inFlight) {
		return false
	}

	// A burst of new requests may exceed the limit during the first round trip, when no answer can be missing yet.
	isCatchingUp := b.isCatchingUp(now)
	isBurst := isNew && !isCatchingUp && now.Sub(b.busySince) < cmp.Or(b.roundTrip.Usual(), FirstGuess)
	return isBurst || b.limit.allows(b.inFlight, isCatchingUp)
}

// admitLocked lets waiting requests go while there is room.
func (b *Breaker) admitLocked(now time.Time) {
	for !b.waiting.isEmpty() && b.hasRoomLocked(now, b.waiting.countNew() > 0) {
		b.checkBacklogLocked(now)
		w := b.waiting.pop()
		// A request whose answer would come after its deadline is not sent: under overload, every request would be such a
		// one. It stays undecided, and enter returns when its context ends, within a round trip.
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

// extendedDeadlineLocked returns a later deadline for a request whose caller has little time, or else zero. A request that
// is cut off can cost its connection, and does not show whether the server has failed. So it gets the time that a healthy
// server may need, also for a new connection. Its caller still returns at its own deadline.
func (b *Breaker) extendedDeadlineLocked(now, deadline time.Time) time.Time {
	slowestAnswer := nearbySilence + 2*b.roundTrip.longest()
	if deadline.IsZero() || deadline.Sub(now) >= slowestAnswer {
		return time.Time{}
	}

	return now.Add(max(slowestAnswer, b.connectTime()))
}

func (b *Breaker) returnPermitLocked(p permit) {
	b.rounds.leave(p.round)
	if p.epoch == b.epoch {
		b.inFlight--
	}
}
