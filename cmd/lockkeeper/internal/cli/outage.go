package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/redis/breaker"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// An outage is logged every shortLogInterval, or every longLogInterval once it has lasted for longOutage.
//
// It ends when no request has failed for recoveryPeriod. One success isn't enough: during a cluster failover only some
// nodes respond, and a server that is out of memory rejects only some requests.
const (
	recoveryPeriod   = 5 * time.Second
	shortLogInterval = 5 * time.Second
	longOutage       = 30 * time.Second
	longLogInterval  = time.Minute
)

// A WatchedConn is a Conn that logs Redis outages and recoveries. The lock client itself logs nothing during an outage.
type WatchedConn struct {
	*Conn
	log    *slog.Logger
	server *Server

	mu          sync.Mutex
	responded   bool      // a request has succeeded
	action      string    // the program's reaction, for the first log line; defaults to waiting
	since       time.Time // when the earliest request that failed was sent; zero if there is no outage
	loggedAt    time.Time // when the outage was last logged
	recoveredAt time.Time // time of the first success since the last failure, or zero

	scriptsInFlight int
	earlyScripts    int  // the in-flight scripts that didn't start during an outage
	hasLostReply    bool // a script may have been sent, and got no reply
}

// WatchOutages returns a connection that logs outages.
func (s *Server) WatchOutages(log *slog.Logger) *WatchedConn {
	return &WatchedConn{Conn: s.Conn, log: log, server: s}
}

func (c *WatchedConn) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	return c.watchScript(func() (any, error) { return c.Conn.EvalSha(ctx, sha, keys, args) })
}

func (c *WatchedConn) Eval(ctx context.Context, src string, keys, args []string) (any, error) {
	return c.watchScript(func() (any, error) { return c.Conn.Eval(ctx, src, keys, args) })
}

func (c *WatchedConn) Command(ctx context.Context, name, key string, args ...string) (any, error) {
	sent := time.Now()
	reply, err := c.Conn.Command(ctx, name, key, args...)
	return reply, c.recordResult(sent, c.rejectRedirect(err))
}

// watchScript sends a script, and records its outcome.
func (c *WatchedConn) watchScript(send func() (any, error)) (any, error) {
	sent := time.Now()
	c.mu.Lock()
	isEarly := !c.isInOutageLocked()
	c.scriptsInFlight++
	if isEarly {
		c.earlyScripts++
	}
	c.mu.Unlock()

	reply, err := send()
	isOutcomeKnown := err == nil || breaker.IsUnsent(err) || script.ErrorText(err) != ""
	c.mu.Lock()
	c.scriptsInFlight--
	if isEarly {
		c.earlyScripts--
	}
	c.hasLostReply = c.hasLostReply || !isOutcomeKnown
	c.mu.Unlock()

	return reply, c.recordResult(sent, c.rejectRedirect(err))
}

// HasUnansweredScript reports whether a script that got no reply may have reached Redis.
func (c *WatchedConn) HasUnansweredScript() bool {
	if all := c.server.connections; all != nil && !all.hasResponded.Load() {
		return false // go-redis sends nothing until Redis has answered its handshake
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	if c.isInOutageLocked() { // a script that starts during an outage waits in the circuit breaker, unsent
		return c.hasLostReply || c.earlyScripts > 0
	}

	return c.hasLostReply || c.scriptsInFlight > 0
}

// isInOutageLocked reports whether a request has failed, and none has succeeded since.
func (c *WatchedConn) isInOutageLocked() bool {
	return !c.since.IsZero() && c.recoveredAt.IsZero()
}

// SetOutageAction sets the log text that describes how the program reacts to an outage.
func (c *WatchedConn) SetOutageAction(action string) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.action = action
}

// Ready returns nil if Redis served the most recent request; the lock client sends one every few seconds. During an
// outage, the error gives its start time but omits the server's address.
func (c *WatchedConn) Ready() error {
	c.mu.Lock()
	defer c.mu.Unlock()

	switch {
	case c.isInOutageLocked():
		return fmt.Errorf("no usable answer from Redis since %s", c.since.UTC().Format(time.RFC3339))
	case !c.responded:
		return errors.New("no answer from Redis yet")
	}

	return nil
}

// rejectRedirect turns MOVED into a permanent error for a standalone URL. The server is really a cluster node, and the
// lock client would otherwise retry forever.
func (c *WatchedConn) rejectRedirect(err error) error {
	var reply *lockkeeper.ReplyError
	if c.server.topology == OneServer && errors.As(err, &reply) && script.IsMoved(reply.Message) {
		return &lockkeeper.ReplyError{Code: "ERR", Message: reply.Message}
	}

	return err
}

// recordResult records the outcome of a request, logs the start and end of an outage, and returns err.
func (c *WatchedConn) recordResult(sent time.Time, err error) error {
	if errors.Is(err, context.Canceled) {
		return err // canceled by the caller
	}

	var unsent *breaker.UnsentError
	if errors.As(err, &unsent) && unsent.Failure == nil && errors.Is(err, context.DeadlineExceeded) {
		return err // the caller had used up its time, for example on a locked database
	}

	down := err != nil
	reply, hasReply := errors.AsType[*lockkeeper.ReplyError](err)
	if hasReply {
		down = isOutageCode(reply.Code)
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	if c.since.IsZero() && errors.Is(err, context.DeadlineExceeded) && errors.Is(err, breaker.ErrUnresponsive) {
		return err // the preceding request will show whether the connection is dead or just slow
	}

	now := time.Now()
	c.responded = c.responded || !down
	if down {
		c.recoveredAt = time.Time{}
		if sent.Before(c.since) { // this request had a longer timeout than the first that failed
			c.since = sent
		}
	}

	switch {
	case !down && c.isInOutageLocked():
		c.recoveredAt = now
		time.AfterFunc(recoveryPeriod, func() { c.endOutage(now) })
	case down && now.Sub(c.loggedAt) >= c.logInterval():
		action := "waiting for it"
		if c.since.IsZero() {
			c.since = sent
			action = cmp.Or(c.action, action)
		}

		c.loggedAt = now

		details := []any{"redis", c.server.Address, "error", NetworkError(err)}
		if !hasReply {
			if advice := c.server.diagnose(err); advice != "" {
				details = append(details, "advice", advice)
			}
		}

		c.log.Warn("Redis is not serving requests; "+action, details...)
	}

	return err
}

// endOutage logs the recovery and resets the outage state, unless a request has failed since recoveredAt.
func (c *WatchedConn) endOutage(recoveredAt time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.recoveredAt.Equal(recoveredAt) {
		c.log.Info("Redis answers again", "redis", c.server.Address, "after", recoveredAt.Sub(c.since).Round(time.Millisecond))
		c.since, c.loggedAt, c.recoveredAt = time.Time{}, time.Time{}, time.Time{}
	}
}

// logInterval returns the time between two log lines about the same outage.
func (c *WatchedConn) logInterval() time.Duration {
	if c.loggedAt.Sub(c.since) < longOutage {
		return shortLogInterval
	}

	return longLogInterval
}

// isOutageCode reports whether an error code indicates a temporary server state that the lock client waits out.
func isOutageCode(code string) bool {
	switch code {
	case "LOADING", "MASTERDOWN", "READONLY", "BUSY", "OOM", "MISCONF", "NOREPLICAS", "CLUSTERDOWN", "MOVED":
		return true
	}

	return false
}
