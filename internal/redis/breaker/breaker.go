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

	// EndsOnTime reports whether the client would end a request at its deadline. quiet is the time since the server's
	// last answer, and answers is their number since its last failure. Nil stands for always.
	EndsOnTime func(quiet time.Duration, answers int) bool

	// Pipeline and PipelineWait send several calls of a script in one round trip. They are only for a node of a cluster,
	// where no script can reach the keys of several slots, and may be nil.
	Pipeline     PipelineFunc
	PipelineWait WaitFunc

	Shared   int // how many requests fit on the connections that the client has from its start
	PoolSize int // how many requests can be on their way at most; 0 is any number

	IsInDoubt bool // the gate begins closed, because the client may not have found this server yet
}

// A Breaker admits the requests for one server. It is safe for concurrent use.
type Breaker struct {
	client      Client
	replicaGate *Breaker              // for requests that wait for replicas, see EvalWait
	digests     script.Digests        // of the scripts that EvalWait has sent
	closedBy    atomic.Pointer[error] // nil while the gate is open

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

	answers    int       // since the last failure
	answeredAt time.Time // zero before the first answer
	quietSince time.Time // when the last answer came, or busySince if that is later
	busySince  time.Time // when inFlight has last risen from 0
	roundTrip  RoundTrip

	lastFailure error // why the gate was last closed
	reopenedAt  time.Time

	rounds      rounds // finds a request that later ones have overtaken
	isBypassing bool   // a call of Client.Bypass is going on

	isWatched bool // watchLocked looks after the waiting requests
	pings     pings
}

// New returns the gate of a server.
func New(client Client) *Breaker {
	catchUpUntil := new(atomic.Pointer[time.Time])
	g := &Breaker{client: client, replicaGate: newReplicaGate(client, catchUpUntil), limit: newLimit(client.Shared, client.PoolSize), catchUpUntil: catchUpUntil}
	if client.IsInDoubt {
		g.closeLocked(ErrSilent)
	}

	return g
}

// A pass lets one request be sent.
type pass struct {
	sent       time.Time
	epoch      int       // see Gate.epoch
	round      int       // see rounds
	answeredAt time.Time // Gate.answeredAt at the time when the request was sent
	extendTo   time.Time // the request's deadline if that of its caller is too soon; otherwise zero
	endsOnTime bool      // see Client.EndsOnTime
}

// enter waits until a request may be sent. Unless it returns an error, the caller has to call leave.
func (g *Breaker) enter(ctx context.Context, key string) (pass, error) {
	if err := ctx.Err(); err != nil {
		return pass{}, g.unsent(ctx, nil)
	}

	deadline, _ := ctx.Deadline()
	priority := PriorityOf(ctx)
	now := time.Now()
	g.mu.Lock()
	g.noticeSilenceLocked(now)
	if g.waiting.isEmpty() && g.hasRoomLocked(now, priority != PriorityRetry) {
		defer g.mu.Unlock()

		return g.issuePassLocked(now, deadline), nil
	}

	w := &waiter{ctx: ctx, key: key, came: now, deadline: deadline, decided: make(chan struct{})}
	g.waiting.push(w, priority)
	g.noticeBacklogLocked(now)
	g.admitLocked(now)
	g.watchLocked(now)
	g.mu.Unlock()

	select {
	case <-w.decided:
		return w.pass, w.err
	case <-ctx.Done():
	}

	g.mu.Lock()
	defer g.mu.Unlock()

	g.waiting.remove(w)
	if !w.pass.sent.IsZero() { // it was admitted at the last moment
		g.returnPassLocked(w.pass)
		g.admitLocked(time.Now())
	}

	return pass{}, g.unsent(ctx, g.fewReplicas)
}

// unsent returns the error of a request whose context has ended at the gate.
func (g *Breaker) unsent(ctx context.Context, fewReplicas error) error {
	err := &UnsentError{Err: script.ContextError(ctx, g.client.Name, ctx.Err()), Failure: g.Failure()}
	if err.Failure == nil {
		err.Failure = fewReplicas
	}

	return err
}

// leave records the outcome of a request.
func (g *Breaker) leave(ctx context.Context, key string, p pass, err error) {
	now := time.Now()
	g.mu.Lock()
	defer g.mu.Unlock()

	inFlight := g.inFlight
	g.returnPassLocked(p)
	switch judge(err) {
	case answered:
		g.roundTrip.Note(p.sent, now)
		g.noteAnswerLocked(now)
		g.fewReplicas = nil
		if g.client.Bypass != nil && g.rounds.hasOvertaken(p.round, now, g.maxSilence()/2) {
			g.startBypassLocked(ctx, key)
		}

		if g.isCatchingUp(now) {
			g.limit.catchUp(now, g.waiting.countNew(), g.roundTrip.Usual())
		} else {
			g.limit.follow(now, inFlight+g.waiting.countNew())
		}
	case lacksReplicas:
		g.noteAnswerLocked(now)
		g.fewReplicas = err
		g.prolongCatchUp(now)
	case failed:
		if p.answeredAt.Equal(g.answeredAt) { // no other request has had an answer either
			g.closeLocked(err)
		} else if now.Sub(p.sent) >= g.maxSilence() { // only its own connection has failed
			g.startBypassLocked(ctx, key)
		}
	}

	g.admitLocked(now)
}

// prolongCatchUp records that requests have piled up in a failure. The gate catches up until none has been seen for a while.
func (g *Breaker) prolongCatchUp(now time.Time) {
	until := now.Add(g.maxSilence())
	g.catchUpUntil.Store(&until)
}

func (g *Breaker) isCatchingUp(now time.Time) bool {
	until := g.catchUpUntil.Load()
	return until != nil && now.Before(*until)
}

// noticeBacklogLocked begins or prolongs the catching up. A few retries must not slow down a healthy client.
func (g *Breaker) noticeBacklogLocked(now time.Time) {
	hasLargeBacklog := g.waiting.byPriority[PriorityRetry].Len() > smallBacklog
	isStillBehind := g.isCatchingUp(now) && g.waiting.countNew() > g.limit.current
	if hasLargeBacklog || isStillBehind {
		g.prolongCatchUp(now)
	}
}

// smallBacklog is how many requests with PriorityRetry may wait without a sign that requests have piled up.
const smallBacklog = 4

// hasRoomLocked reports whether one more request may be sent now. isNew means that its priority is not PriorityRetry.
func (g *Breaker) hasRoomLocked(now time.Time, isNew bool) bool {
	if g.Failure() != nil || !g.limit.fitsPool(g.inFlight) {
		return false
	}

	// A burst of new requests may exceed the limit during the first round trip, when no answer can be missing yet.
	isCatchingUp := g.isCatchingUp(now)
	isBurst := isNew && !isCatchingUp && now.Sub(g.busySince) < cmp.Or(g.roundTrip.Usual(), FirstGuess)
	return isBurst || g.limit.allows(g.inFlight, isCatchingUp)
}

// admitLocked lets waiting requests go while there is room.
func (g *Breaker) admitLocked(now time.Time) {
	for !g.waiting.isEmpty() && g.hasRoomLocked(now, g.waiting.countNew() > 0) {
		g.noticeBacklogLocked(now)
		w := g.waiting.pop()
		// A request whose answer would come after its deadline is not sent: under overload, every request would be such a
		// one. It stays undecided, and enter returns when its context ends, within a round trip.
		if isTooLate := !w.deadline.IsZero() && w.deadline.Sub(now) <= g.roundTrip.Usual(); !isTooLate {
			w.pass = g.issuePassLocked(now, w.deadline)
			close(w.decided)
		}
	}
}

func (g *Breaker) issuePassLocked(now, deadline time.Time) pass {
	if g.inFlight == 0 {
		g.quietSince = now
		g.busySince = now
	}

	g.inFlight++
	p := pass{sent: now, epoch: g.epoch, round: g.rounds.join(), answeredAt: g.answeredAt}
	p.endsOnTime = g.client.EndsOnTime == nil || g.client.EndsOnTime(now.Sub(g.answeredAt), g.answers)
	p.extendTo = g.extendedDeadlineLocked(now, deadline)
	return p
}

// extendedDeadlineLocked returns a later deadline for a request whose caller has little time, or else zero. A request that
// is cut off can cost its connection, and does not show whether the server has failed. So it gets the time that a healthy
// server may need, also for a new connection. Its caller still returns at its own deadline.
func (g *Breaker) extendedDeadlineLocked(now, deadline time.Time) time.Time {
	slowestAnswer := nearbySilence + 2*g.roundTrip.longest()
	if deadline.IsZero() || deadline.Sub(now) >= slowestAnswer {
		return time.Time{}
	}

	return now.Add(max(slowestAnswer, g.connectTime()))
}

func (g *Breaker) returnPassLocked(p pass) {
	g.rounds.leave(p.round)
	if p.epoch == g.epoch {
		g.inFlight--
	}
}
