package lockkeeper

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/internal/core"
	"github.com/lockkeeper/lockkeeper/internal/gate"
	"github.com/lockkeeper/lockkeeper/internal/replication"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// A transport sends a client's requests, and keeps what their answers tell about the server and the way to it. It
// knows nothing of locks and leases, and is safe for concurrent use.
type transport struct {
	conn     Conn
	router   gate.Router // nil if the Conn has no gates
	clock    *clock
	tasks    *tasks
	replicas *replication.Replicas
	dialect  script.Dialect
	layout   layout
	link     link

	lastFailure atomic.Pointer[failure]
	idleAlarms  sync.Pool // of *alarm

	flights      atomic.Int32 // on their way
	gathering    atomic.Int32 // calls of gatherer.run
	patientTries atomic.Int32 // see maxPatientTries

	// serverOffset is the server's time in microseconds at the origin of our clock, or up to a round trip more; 0
	// while it is unknown.
	serverOffset atomic.Int64
}

// A failure is a request that a server could not serve.
type failure struct {
	err    error
	at     core.Instant
	server *gate.Gate // nil if the Conn has no gates
}

// run runs a script in a request of its own, which ends at bound at the latest. ctx only gives it
// values. Cancelling would do more harm than good: a sent request can't be taken back, and the Redis
// client would give up its connection.
func (t *transport) run(ctx context.Context, s *script.Script, bound core.Instant, keys, args []string) (any, error) {
	r := &requestContext{Context: ctx, deadline: t.clock.deadline(bound), idleAlarms: &t.idleAlarms}
	defer r.free()
	sent := t.clock.about()
	reply, err := s.Run(r, t.conn, &t.dialect, keys, args)
	now := t.clock.about()
	t.link.noteReply(sent, now, err)
	if err == nil {
		return reply, nil
	}
	wasShort := now.Sub(sent) < t.link.patience()
	hadNoTime := wasShort && errors.Is(err, context.DeadlineExceeded)
	if !hadNoTime && len(keys) > 0 && classifyError(err).Answer.IsFailure() {
		t.lastFailure.Store(&failure{err: script.HideContextError(err), at: now, server: t.gateOf(keys[0])})
	}
	return reply, r.explainEnd(err, wasShort)
}

// failureSince returns why the server of a key has given no usable answers at some time since began, or nil.
func (t *transport) failureSince(key string, began core.Instant) error {
	server, patience := t.gateOf(key), t.link.patience()
	if last := t.lastFailure.Load(); last != nil && last.at >= began && last.server == server {
		return last.err
	}
	if err := server.FailureSince(t.clock.deadline(began), patience); err != nil {
		return err
	}
	if t.clock.about().Sub(max(began, t.link.lastAnswer())) >= patience {
		return gate.ErrSilent
	}
	return nil
}

// runReplicated is run with a wait for replicas. Unlike a single request, that also ends when ctx does.
func (t *transport) runReplicated(ctx context.Context, need replication.Need, s *script.Script, bound core.Instant, keys, args []string) (any, error) {
	r := &requestContext{Context: ctx, deadline: t.clock.deadline(bound)}
	ctx, cancel := context.WithDeadline(ctx, r.deadline)
	defer cancel()
	sent := t.clock.about()
	reply, err := t.replicas.Ensure(ctx, need, s, keys, args)
	now := t.clock.about()
	if err == nil {
		t.link.answered.Store(int64(now))
	}
	return reply, r.explainEnd(err, now.Sub(sent) < t.link.patience())
}

// gateOf returns the gate of the server that has a key, or nil if the Conn has no gates.
func (t *transport) gateOf(key string) *gate.Gate {
	if t.router == nil {
		return nil
	}
	return t.router.Gate(key)
}

// isSlowOrDown reports whether a request for a key is unlikely to be answered within core.RequestFirst.
func (t *transport) isSlowOrDown(key string) bool {
	return t.link.isSlow() || t.gateOf(key).Failure() != nil
}

// noteServerTime records the server's time, read at some moment after sent.
func (t *transport) noteServerTime(sent core.Instant, serverMicros int64) {
	if serverMicros > 0 {
		t.serverOffset.Store(serverMicros - time.Duration(sent).Microseconds())
	}
}

// serverTime returns the server's time at i in microseconds, or up to a round trip more; 0 while it is unknown.
func (t *transport) serverTime(i core.Instant) int64 {
	offset := t.serverOffset.Load()
	if offset == 0 {
		return 0
	}
	return offset + time.Duration(i).Microseconds()
}

// startSurvey finds out in the background whether all locks are on one server, unless that is known. It returns a
// channel that is closed when the survey has ended, or nil if it has started none.
func (t *transport) startSurvey(ctx context.Context) <-chan struct{} {
	l := &t.layout
	if l.survey.Known() != script.SpreadUnknown || l.isSurveying.Swap(true) {
		return nil
	}
	ended := make(chan struct{})
	t.tasks.start(func() {
		defer l.isSurveying.Store(false)
		found, _ := l.survey.Find(gate.WithPriority(t.tasks.withValuesOf(ctx), gate.Urgent)) // the requests for locks return the errors
		close(ended)
		if found == script.SpreadUnknown {
			_ = backoff.Sleep(t.tasks.ctx, time.Second, nil)
		}
	})
	return ended
}

// hasOneAddress reports whether the Conn sends all keys to one address. A proxy that shards may be there.
func (t *transport) hasOneAddress() bool {
	conn, ok := t.conn.(OneServer)
	return ok && conn.OneServer()
}

// wordsPerLock is how many keys and arguments a request for several locks has for each, at most.
const wordsPerLock = 6

// reachesAll reports whether one script is known to reach n locks, whose keys keyOf returns.
func (t *transport) reachesAll(n int, keyOf func(i int) string) bool {
	if t.hasOneAddress() && t.layout.survey.Known() == script.OnOneServer && !t.layout.bySlot(false) {
		return true
	}
	tag := core.HashTag(keyOf(0))
	for i := range n {
		if core.HashTag(keyOf(i)) != tag {
			return false
		}
	}
	return tag != "" && wordsPerLock*(n+1) <= maxRequestWords
}

// close frees the connections that the client has made for itself.
func (t *transport) close() {
	t.replicas.Close()
	if conn, ok := t.conn.(interface{ CloseIdleConnections() }); ok {
		conn.CloseIdleConnections()
	}
}

// maxRequestWords is how many arguments ElastiCache Serverless allows in one request, here with the command's name.
const maxRequestWords = 3999
