package redistest

import (
	"context"
	"maps"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func setupProxy(t *testing.T) (*Server, *Proxy, *Conn) {
	t.Helper()
	server := Start(t)
	proxy := NewProxy(t, server.Addr())
	conn := connTo(t, proxy.Addr())
	ping(t, conn)
	return server, proxy, conn
}

func ping(t *testing.T, conn *Conn) {
	t.Helper()
	reply, err := conn.Do(t.Context(), "PING")
	require.NoError(t, err)
	require.Equal(t, reply, "PONG")
}

// sendAsync sends a command in the background, and delivers its error.
func sendAsync(t *testing.T, conn *Conn, args ...string) <-chan error {
	result := make(chan error, 1)
	go func() {
		_, err := conn.Do(t.Context(), args...)
		result <- err
	}()
	return result
}

// assertNoReply checks that a call blocks until its deadline.
func assertNoReply(t *testing.T, conn *Conn, args ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	reply, err := conn.Do(ctx, args...)
	assert.ErrorIs(t, err, context.DeadlineExceeded, args, reply)
}

func TestProxyDropsTraffic(t *testing.T) {
	t.Parallel()
	server, proxy, conn := setupProxy(t)

	proxy.DropTraffic()
	assertNoReply(t, conn, "SET", "key", "1") // on the existing connection
	assertNoReply(t, conn, "SET", "key", "1") // on a new one
	assert.Equal(t, server.Do(t, "GET", "key"), nil, "no request may reach the server")

	proxy.Heal()
	ping(t, conn)
}

func TestProxyDropsReplies(t *testing.T) {
	t.Parallel()
	server, proxy, conn := setupProxy(t)
	proxy.DropReplies()

	// One request uses the existing connection, and the other a new one.
	first := sendAsync(t, conn, "INCR", "key")
	second := sendAsync(t, conn, "INCR", "key")
	WaitFor(t, "both replies are lost", func() bool { return proxy.count((*link).isLossy) == 2 })
	proxy.Heal()

	assert.Equal(t, server.Do(t, "GET", "key"), "2", "both requests must reach the server")
	assert.Error(t, <-first)
	assert.Error(t, <-second)
	ping(t, conn)
}

func TestProxyHealClosesOnlyConnectionsThatLostData(t *testing.T) {
	t.Parallel()
	_, proxy, untouched := setupProxy(t)
	lossy := connTo(t, proxy.Addr())
	ping(t, lossy)
	proxy.DropTraffic()
	result := sendAsync(t, lossy, "PING")
	WaitFor(t, "the request is lost", func() bool { return proxy.count((*link).isLossy) == 1 })

	proxy.Heal()

	err := <-result
	assert.Error(t, err)
	assert.NotErrorIs(t, err, context.Canceled)

	before := maps.Clone(untouched.open)
	ping(t, untouched)
	assert.True(t, maps.Equal(untouched.open, before), "a connection that lost no data must stay open")
}

func TestProxyHidesDisconnectWhileDroppingTraffic(t *testing.T) {
	t.Parallel()
	server, proxy, conn := setupProxy(t)

	proxy.DropTraffic()
	server.Kill()
	assertNoReply(t, conn, "PING")

	server.Restart()
	proxy.Heal()
	ping(t, connTo(t, proxy.Addr()))
}

func TestProxyResetsConnections(t *testing.T) {
	t.Parallel()
	server, proxy, conn := setupProxy(t)
	server.Pause()
	result := sendAsync(t, conn, "PING")

	proxy.ResetConnections()
	assert.Error(t, <-result)

	server.Resume()
	ping(t, conn)
}

func TestProxyRefusesOnlyNewConnections(t *testing.T) {
	t.Parallel()
	_, proxy, conn := setupProxy(t)

	proxy.RefuseNew(true)
	ping(t, conn) // the existing connection still works
	other := connTo(t, proxy.Addr())
	reply, err := other.Do(t.Context(), "PING")
	assert.Error(t, err, "a new connection", reply)

	proxy.RefuseNew(false)
	ping(t, other)
}

func TestProxyDelaysBothDirections(t *testing.T) {
	t.Parallel()
	_, proxy, conn := setupProxy(t)
	const delay = 30 * time.Millisecond
	proxy.Delay(delay)

	begin := time.Now()
	ping(t, conn)

	assert.GreaterOrEqual(t, time.Since(begin), 2*delay)
}

func TestProxyClosesConnectionsIfServerIsDown(t *testing.T) {
	t.Parallel()
	server, proxy, conn := setupProxy(t)

	server.Kill()

	reply, err := conn.Do(t.Context(), "PING")
	assert.Error(t, err, "on the existing connection", reply)
	reply, err = conn.Do(t.Context(), "PING")
	assert.Error(t, err, "on a new connection", reply)
	WaitFor(t, "no connection is left", func() bool { return proxy.count(func(*link) bool { return true }) == 0 })
}
