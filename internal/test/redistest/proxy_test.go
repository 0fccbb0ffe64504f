package redistest

import (
	"context"
	"errors"
	"maps"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func start(t *testing.T) (*Server, *Proxy, *Conn) {
	t.Helper()
	s := Start(t)
	p := NewProxy(t, s.Addr())
	c := connTo(t, p.Addr())
	ping(t, c)
	return s, p, c
}

func ping(t *testing.T, c *Conn) {
	t.Helper()
	if got, err := c.Do(t.Context(), "PING"); got != "PONG" || err != nil {
		t.Fatalf("PING = %v, %v", got, err)
	}
}

// silent checks that a call waits until its context ends.
func silent(t *testing.T, c *Conn, args ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	reply, err := c.Do(ctx, args...)
	assert.ErrorIs(t, err, context.DeadlineExceeded, args, reply)
}

func TestProxySwallow(t *testing.T) {
	t.Parallel()
	s, p, c := start(t)
	p.DropTraffic()
	silent(t, c, "SET", "key", "1") // on the existing connection
	silent(t, c, "SET", "key", "1") // on a new one
	got := s.Do(t, "GET", "key")
	assert.Equal(t, got, nil, "the server got the request")
	p.Heal()
	ping(t, c)
}

func TestProxySwallowReplies(t *testing.T) {
	t.Parallel()
	s, p, c := start(t)
	p.DropReplies()
	errs := make(chan error, 2)
	for range 2 { // on the existing connection, and on a new one
		go func() {
			_, err := c.Do(t.Context(), "INCR", "key")
			errs <- err
		}()
	}
	WaitFor(t, "both replies are lost", func() bool { return p.count((*link).isLossy) == 2 })
	p.Heal()
	if got := s.Do(t, "GET", "key"); got != "2" || <-errs == nil || <-errs == nil {
		t.Errorf("key = %v; want that both requests arrive, and neither is answered", got)
	}
	ping(t, c)
}

// Heal closes the connections that have lost bytes, and no others.
func TestProxyHeal(t *testing.T) {
	t.Parallel()
	_, p, untouched := start(t)
	lossy := connTo(t, p.Addr())
	ping(t, lossy)
	p.DropTraffic()
	err := make(chan error)
	go func() {
		_, e := lossy.Do(t.Context(), "PING")
		err <- e
	}()
	WaitFor(t, "the request is lost", func() bool { return p.count((*link).isLossy) == 1 })
	p.Heal()
	if e := <-err; e == nil || errors.Is(e, context.Canceled) {
		t.Errorf("the request that was lost: %v", e)
	}
	before := maps.Clone(untouched.open)
	ping(t, untouched)
	if !maps.Equal(untouched.open, before) {
		t.Error("the connection that has lost nothing was not kept")
	}
}

// The end of a connection doesn't pass through the hole either.
func TestProxySwallowsTheEnd(t *testing.T) {
	t.Parallel()
	s, p, c := start(t)
	p.DropTraffic()
	s.Kill()
	silent(t, c, "PING")
	s.Restart()
	p.Heal()
	ping(t, connTo(t, p.Addr()))
}

func TestProxyCutAll(t *testing.T) {
	t.Parallel()
	s, p, c := start(t)
	s.Pause()
	err := make(chan error)
	go func() {
		_, e := c.Do(t.Context(), "PING")
		err <- e
	}()
	p.ResetConnections()
	assert.Error(t, <-err, "PING was answered")
	s.Resume()
	ping(t, c)
}

func TestProxyRefuseNew(t *testing.T) {
	t.Parallel()
	_, p, c := start(t)
	p.RefuseNew(true)
	ping(t, c) // makes the connection
	other := connTo(t, p.Addr())
	reply, err := other.Do(t.Context(), "PING")
	assert.Error(t, err, "a new connection", reply)
	p.RefuseNew(false)
	ping(t, other)
}

func TestProxyDelay(t *testing.T) {
	t.Parallel()
	_, p, c := start(t)
	const d = 30 * time.Millisecond
	p.Delay(d)
	begin := time.Now()
	ping(t, c)
	if took := time.Since(begin); took < 2*d {
		t.Errorf("PING took %s, want %s each way", took, d)
	}
}

func TestProxyWithoutServer(t *testing.T) {
	t.Parallel()
	s, p, c := start(t)
	s.Kill()
	reply, err := c.Do(t.Context(), "PING")
	assert.Error(t, err, reply)
	if reply, err := c.Do(t.Context(), "PING"); err == nil {
		t.Errorf("PING on a new connection = %v", reply)
	}
	WaitFor(t, "no connection is left", func() bool { return p.count(func(*link) bool { return true }) == 0 })
}
