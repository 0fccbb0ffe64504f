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

// While Redis does not answer, the log repeats that every tellEvery, and after tellOften every
// tellSeldom. An outage is over when no request has failed for calmAfter: during a failover, some servers of
// a cluster answer and others do not, and a full server refuses only some requests.
const (
	calmAfter  = 5 * time.Second
	tellEvery  = 5 * time.Second
	tellOften  = 30 * time.Second
	tellSeldom = time.Minute
)

// A WatchedConn is a Conn that logs when Redis stops answering and when it answers again. The lock client
// itself logs nothing during an outage.
type WatchedConn struct {
	*Conn
	log    *slog.Logger
	server *Server

	mu       sync.Mutex
	answered bool      // a request has succeeded
	doing    string    // the program's reaction, for the first log line; "" is to wait
	since    time.Time // when the earliest request that failed was sent; zero if there is no outage
	told     time.Time // when the outage was last logged
	back     time.Time // of the first request that succeeded after the last failure; zero if there is none
}

// WatchOutages returns a connection that logs outages.
func (s *Server) WatchOutages(log *slog.Logger) *WatchedConn {
	return &WatchedConn{Conn: s.Conn, log: log, server: s}
}

func (c *WatchedConn) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	sent := time.Now()
	reply, err := c.Conn.EvalSha(ctx, sha, keys, args)
	return reply, c.heard(sent, c.refused(err))
}

func (c *WatchedConn) Eval(ctx context.Context, src string, keys, args []string) (any, error) {
	sent := time.Now()
	reply, err := c.Conn.Eval(ctx, src, keys, args)
	return reply, c.heard(sent, c.refused(err))
}

func (c *WatchedConn) Command(ctx context.Context, name, key string, args ...string) (any, error) {
	sent := time.Now()
	reply, err := c.Conn.Command(ctx, name, key, args...)
	return reply, c.heard(sent, c.refused(err))
}

// SetOutageAction sets the text for the log that says how the program reacts to an outage.
func (c *WatchedConn) SetOutageAction(what string) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.doing = what
}

// Ready returns nil if Redis has answered the last request, and otherwise an error with the start of the
// outage. The locks send a request every few seconds. The error has no address.
func (c *WatchedConn) Ready() error {
	c.mu.Lock()
	defer c.mu.Unlock()

	switch {
	case !c.since.IsZero() && c.back.IsZero():
		return fmt.Errorf("no usable answer from Redis since %s", c.since.UTC().Format(time.RFC3339))
	case !c.answered:
		return errors.New("no answer from Redis yet")
	}

	return nil
}

// refused turns MOVED into a refusal if the URL names one server: that server is a node of a cluster, and
// the lock would wait for ever.
func (c *WatchedConn) refused(err error) error {
	var reply *lockkeeper.ReplyError
	if c.server.topology == OneServer && errors.As(err, &reply) && script.IsMoved(reply.Message) {
		return &lockkeeper.ReplyError{Code: "ERR", Message: reply.Message}
	}

	return err
}

// heard notes the outcome of a request, logs the start and end of an outage, and returns err.
func (c *WatchedConn) heard(sent time.Time, err error) error {
	if errors.Is(err, context.Canceled) {
		return err // this program ended the request
	}

	down := err != nil
	var reply *lockkeeper.ReplyError
	if errors.As(err, &reply) {
		down = serverTrouble(reply.Code)
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	if c.since.IsZero() && errors.Is(err, context.DeadlineExceeded) && errors.Is(err, breaker.ErrUnresponsive) {
		return err // the request before this one shows whether the link is dead or only slow
	}

	now := time.Now()
	c.answered = c.answered || !down
	if down {
		c.back = time.Time{}
		if sent.Before(c.since) { // this request had a longer timeout than the first that failed
			c.since = sent
		}
	}

	switch {
	case !down && !c.since.IsZero() && c.back.IsZero():
		c.back = now
		time.AfterFunc(calmAfter, func() { c.calm(now) })
	case down && now.Sub(c.told) >= c.pause():
		doing := "waiting for it"
		if c.since.IsZero() {
			c.since = sent
			doing = cmp.Or(c.doing, doing)
		}

		c.told = now
		details := []any{"redis", c.server.Address, "error", NetworkError(err)}
		if reply == nil {
			if advice := c.server.findMistake(err); advice != "" {
				details = append(details, "advice", advice)
			}
		}

		c.log.Warn("Redis is not serving requests; "+doing, details...)
	}

	return err
}

// calm logs the end of the outage, unless a request has failed since Redis was back.
func (c *WatchedConn) calm(back time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.back.Equal(back) {
		c.log.Info("Redis answers again", "redis", c.server.Address, "after", back.Sub(c.since).Round(time.Millisecond))
		c.since, c.told, c.back = time.Time{}, time.Time{}, time.Time{}
	}
}

// pause returns the time between two log lines about the same outage.
func (c *WatchedConn) pause() time.Duration {
	if c.told.Sub(c.since) < tellOften {
		return tellEvery
	}

	return tellSeldom
}

// serverTrouble reports whether an error comes from the server's current state, which the lock waits out.
func serverTrouble(code string) bool {
	switch code {
	case "LOADING", "MASTERDOWN", "READONLY", "BUSY", "OOM", "MISCONF", "NOREPLICAS", "CLUSTERDOWN", "MOVED":
		return true
	}

	return false
}
