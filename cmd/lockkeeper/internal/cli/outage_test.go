package cli

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/internal/redis/breaker"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// TestOneOutage: in a failover of a cluster, some requests succeed and others fail. The log has one line about its
// start, and one about its end, with its length from the earliest sending of a request that failed.
func TestOneOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		server := &Server{target: &target{server: &redis.Options{}}}
		conn := &WatchedConn{server: server, log: slog.New(slog.NewTextHandler(&log, nil))}
		for i, err := range []error{nil, io.EOF, nil, nil, io.EOF, io.EOF, nil, io.EOF, nil} {
			took := time.Duration(i) * 600 * time.Millisecond // so each request was sent before the previous one
			_ = conn.recordResult(time.Now().Add(-took), err)
			if ready := conn.Ready(); (ready == nil) != (err == nil) {
				t.Errorf("after a request with the error %v, Ready returns %v", err, ready)
			}
			time.Sleep(500 * time.Millisecond)
		}
		time.Sleep(recoveryPeriod)
		synctest.Wait()
		lines := strings.Split(log.String(), "\n")
		if len(lines) != 3 || !strings.Contains(lines[0], "not serving requests") || !strings.Contains(lines[1], "answers again") || !strings.HasSuffix(lines[1], "after=4.7s") {
			t.Errorf("want a line about the start, and one about the end after 4.7 s:\n%s", &log)
		}
	})
}

// TestOutageIsToldSeldom: a long outage does not fill the log.
func TestOutageIsToldSeldom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		server := &Server{target: &target{server: &redis.Options{}}}
		conn := &WatchedConn{server: server, log: slog.New(slog.NewTextHandler(&log, nil)), action: "waiting, unless told otherwise"}
		said := func(within time.Duration) int {
			log.Reset()
			for range int(within / time.Second) {
				_ = conn.recordResult(time.Now(), io.EOF)
				time.Sleep(time.Second)
			}
			return strings.Count(log.String(), "Redis is not serving requests")
		}
		if n := said(30 * time.Second); n != 6 || strings.Count(log.String(), "unless told otherwise") != 1 {
			t.Errorf("%d lines in the first half minute:\n%s", n, &log)
		}
		n := said(time.Hour)
		assert.GreaterOrEqual(t, n, 55)
		assert.LessOrEqual(t, n, 61)
		_ = conn.recordResult(time.Now(), nil)
		time.Sleep(recoveryPeriod)
		synctest.Wait()
		if n := said(10 * time.Second); n != 2 {
			t.Errorf("%d lines in the first 10 s of the next outage", n)
		}
	})
}

// On a slow link, the second try runs out of time while the first is answered.
func TestSecondTryIsNoOutage(t *testing.T) {
	conn := &WatchedConn{server: new(Server), log: slog.New(slog.DiscardHandler)}
	_ = conn.recordResult(time.Now(), nil)
	_ = conn.recordResult(time.Now(), &breaker.UnsentError{Err: context.DeadlineExceeded, Failure: breaker.ErrUnresponsive})
	assert.NoError(t, conn.Ready())
}
