package cli

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/redis/breaker"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// During a cluster failover, some requests succeed and others fail. The outage is measured from the earliest time at
// which a failed request was sent.
func TestIntermittentFailuresAreLoggedAsOneOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		server := &Server{target: &target{server: &redis.Options{}}}
		conn := &WatchedConn{server: server, log: slog.New(slog.NewTextHandler(&log, nil))}

		for i, err := range []error{nil, io.EOF, nil, nil, io.EOF, io.EOF, nil, io.EOF, nil} {
			took := time.Duration(i) * 600 * time.Millisecond // so each request was sent before the previous one
			_ = conn.recordResult(time.Now().Add(-took), err)
			assert.Equal(t, conn.Ready() == nil, err == nil, "Ready must reflect the latest request", i)
			time.Sleep(500 * time.Millisecond)
		}
		time.Sleep(recoveryPeriod)
		synctest.Wait()

		lines := strings.Split(log.String(), "\n")
		require.Len(t, lines, 3, "two lines, each ending in a newline")
		assert.Contains(t, lines[0], "not serving requests")
		assert.Contains(t, lines[1], "answers again")
		assert.True(t, strings.HasSuffix(lines[1], "after=4.7s"), "want an outage of 4.7s", lines[1])
	})
}

func TestHasUnansweredScript(t *testing.T) {
	unsent := &breaker.UnsentError{Err: context.DeadlineExceeded, Failure: breaker.ErrUnresponsive}
	refused := &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
	tests := []struct {
		name           string
		results        []error
		lacksHandshake bool
		isInFlight     bool // another script follows the results
		want           bool
	}{
		{name: "answered", results: []error{nil}},
		{name: "error reply", results: []error{lockkeeper.NewReplyError("LOADING")}},
		{name: "never sent", results: []error{refused, unsent}},
		{name: "timeout, then not sent", results: []error{os.ErrDeadlineExceeded, unsent}, want: true},
		{name: "connection closed, then refused", results: []error{io.EOF, refused}, want: true},
		{name: "timeout in the handshake", results: []error{os.ErrDeadlineExceeded}, lacksHandshake: true},
		{name: "in flight", results: []error{unsent}, isInFlight: true, want: true},
		{name: "queued during an outage", results: []error{refused}, isInFlight: true},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			server := &Server{target: &target{server: &redis.Options{}}, connections: newConnections(0)}
			conn := &WatchedConn{server: server, log: slog.New(slog.DiscardHandler)}
			server.connections.hasResponded.Store(!tt.lacksHandshake)
			for _, err := range tt.results {
				_, _ = conn.watchScript(func() (any, error) { return nil, err })
			}

			got := conn.HasUnansweredScript()
			if tt.isInFlight {
				_, _ = conn.watchScript(func() (any, error) {
					got = conn.HasUnansweredScript()
					return nil, nil
				})
			}

			assert.Equal(t, got, tt.want)
		})
	}
}

// A request and its queued retry reach their deadline together, so the retry can report the outage first.
func TestScriptThatPrecedesAnOutageStaysUnanswered(t *testing.T) {
	server := &Server{target: &target{server: &redis.Options{}}, connections: newConnections(0)}
	conn := &WatchedConn{server: server, log: slog.New(slog.DiscardHandler)}
	server.connections.hasResponded.Store(true)
	retry := func() (any, error) {
		return nil, &breaker.UnsentError{Err: context.DeadlineExceeded, Failure: os.ErrDeadlineExceeded}
	}

	_, _ = conn.watchScript(func() (any, error) {
		_, _ = conn.watchScript(retry)

		assert.ErrorContains(t, conn.Ready(), "no usable answer")
		assert.Equal(t, conn.HasUnansweredScript(), true)
		return nil, os.ErrDeadlineExceeded
	})
}

func TestLongOutageDoesNotFloodTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		server := &Server{target: &target{server: &redis.Options{}}}
		logger := slog.New(slog.NewTextHandler(&log, nil))
		conn := &WatchedConn{server: server, log: logger, action: "waiting, unless told otherwise"}
		warningsDuring := func(outage time.Duration) int {
			log.Reset()
			for range int(outage / time.Second) {
				_ = conn.recordResult(time.Now(), io.EOF)
				time.Sleep(time.Second)
			}
			return strings.Count(log.String(), "Redis is not serving requests")
		}

		assert.Equal(t, warningsDuring(30*time.Second), 6, &log)
		assert.Equal(t, strings.Count(log.String(), "unless told otherwise"), 1, &log)

		perHour := warningsDuring(time.Hour)
		assert.GreaterOrEqual(t, perHour, 55)
		assert.LessOrEqual(t, perHour, 61)

		_ = conn.recordResult(time.Now(), nil)
		time.Sleep(recoveryPeriod)
		synctest.Wait()
		assert.Equal(t, warningsDuring(10*time.Second), 2, "the next outage starts at the initial rate")
	})
}

func TestExpiredContextIsNotAnOutage(t *testing.T) {
	conn := &WatchedConn{server: new(Server), log: slog.New(slog.DiscardHandler)}
	_ = conn.recordResult(time.Now(), nil)

	_ = conn.recordResult(time.Now(), &breaker.UnsentError{Err: context.DeadlineExceeded})

	assert.NoError(t, conn.Ready())
}

// On a slow link, the second attempt times out while the first gets its response.
func TestUnsentRetryIsNotAnOutage(t *testing.T) {
	conn := &WatchedConn{server: new(Server), log: slog.New(slog.DiscardHandler)}
	_ = conn.recordResult(time.Now(), nil)
	unsent := &breaker.UnsentError{Err: context.DeadlineExceeded, Failure: breaker.ErrUnresponsive}

	_ = conn.recordResult(time.Now(), unsent)

	assert.NoError(t, conn.Ready())
}
