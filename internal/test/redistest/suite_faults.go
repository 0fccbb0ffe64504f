package redistest

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
)

// overrun calls an unresponsive server with timeout d, and returns how long after the deadline the call returned.
func overrun(t *testing.T, conn lockkeeper.Conn, d time.Duration) time.Duration {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()

	deadline, _ := ctx.Deadline()
	result := make(chan error, 1)
	go func() {
		for { // a call may fail on a connection that the last one gave up
			last := ctx.Err() != nil
			if _, err := conn.Eval(ctx, `return 1`, nil, nil); last || err == nil || errors.Is(err, context.DeadlineExceeded) {
				result <- err
				return
			}
		}
	}()

	err := waitForError(t, "a call with a deadline", result)
	over := time.Since(deadline)
	if !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v; want an error that is context.DeadlineExceeded", err)
	}

	if over < 0 {
		t.Errorf("want the call to block for its timeout of %s, got %s", d, d+over)
	}

	return over
}

func (s *suite) deadline(t *testing.T) {
	server := Start(t)
	conn := s.open(t, Target{Addr: server.Addr()})
	requireEval(t, conn, `return 1`)
	server.Pause()
	defer server.Resume()

	for range 5 {
		overrun(t, conn, 20*time.Millisecond)
	}
}

// A call with a short deadline must not wait for one with a long deadline that is connecting, or
// uses all connections.
func (s *suite) deadlineWhileConnecting(t *testing.T) {
	_, proxy, conn := s.proxied(t)
	hasDroppedData := func() bool { return proxy.count((*link).isLossy) > 0 }
	proxy.DropTraffic()
	proxy.ResetConnections()
	overrun(t, conn, 10*time.Millisecond) // after a failed call, the adapter knows that connecting may take long
	var wg sync.WaitGroup
	defer wg.Wait()
	defer proxy.Heal()

	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()

	wg.Go(func() {
		for ctx.Err() == nil { // the first calls find the old connections broken
			_, _ = conn.Eval(ctx, `return 1`, nil, nil)
		}
	})

	WaitFor(t, "the long call connects", hasDroppedData)
	for range 5 {
		overrun(t, conn, 50*time.Millisecond)
	}
}

// A late reply must not be delivered to a different call.
func (s *suite) lateReply(t *testing.T) {
	server := Start(t)
	conn := s.open(t, Target{Addr: server.Addr()})
	requireEval(t, conn, `return 1`)
	server.Pause()
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()

	if _, err := conn.Eval(ctx, `return 'late'`, nil, nil); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("paused server: got error %v, want context.DeadlineExceeded", err)
	}

	server.Resume()
	for i := range 10 {
		want := fmt.Sprint("reply ", i)
		if got := evalWithRetry(t, conn, fmt.Sprintf(`return '%s'`, want)); got != want {
			t.Errorf("got %v, want %v", got, want)
		}
	}
}

// evalWithRetry repeats a script until the client uses a connection that works.
func evalWithRetry(t *testing.T, conn lockkeeper.Conn, src string) (reply any) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()

	WaitFor(t, src, func() (ok bool) {
		var err error
		reply, err = conn.Eval(ctx, src, nil, nil)
		return err == nil
	})

	return reply
}

// Unrelated failures must not match a context error, or callers would mistake them for their own timeout.
func (s *suite) plainErrors(t *testing.T) {
	server, proxy, conn := s.proxied(t)
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()

	check := func(what string) {
		t.Helper()
		_, err := conn.Eval(ctx, `return 1`, nil, nil)
		if err == nil || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
			t.Errorf("%s: got error %v, want a non-context error", what, err)
		}

		if _, isReply := replyCode(err); isReply {
			t.Errorf("%s: got error reply %v, want a connection error", what, err)
		}
	}

	server.Kill()
	check("killed")
	check("killed, new connection")
	server.Restart()
	evalWithRetry(t, conn, `return 1`)

	// Other calls time out, and may close the connection.
	proxy.DropTraffic()
	long := make(chan error)
	go func() {
		_, err := conn.Eval(ctx, `return 1`, nil, nil)
		long <- err
	}()

	overrun(t, conn, 50*time.Millisecond)
	overrun(t, conn, 50*time.Millisecond)
	proxy.Heal()
	if err := <-long; errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		t.Errorf("call with a live context: got %v, want no context error", err)
	}
}

// A request whose reply is lost has run once. The client must not repeat it, even if the network
// recovers before the call returns.
func (s *suite) noRetry(t *testing.T) {
	server, proxy, conn := s.proxied(t)
	proxy.DropReplies()
	result := make(chan error)
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()

	go func() {
		_, err := conn.Eval(ctx, `return redis.call('INCR', KEYS[1])`, []string{"count"}, nil)
		result <- err
	}()

	WaitFor(t, "the request has run", func() bool { return server.Do(t, "GET", "count") == "1" })
	WaitFor(t, "the reply is lost", func() bool { return proxy.count((*link).isLossy) > 0 })
	proxy.Heal()
	if err := <-result; err == nil {
		t.Error("got no error, want one because the reply was dropped")
	}

	evalWithRetry(t, conn, `return 1`)
	if got := server.Do(t, "GET", "count"); got != "1" {
		t.Errorf("got %v executions, want 1", got)
	}
}

// A subscription is a running Listen call. Its channels receive the callbacks and the result.
type subscription struct {
	ready    chan struct{}
	messages chan string
	err      chan error
	cancel   context.CancelFunc
}

func listenTo(t *testing.T, conn lockkeeper.Conn, channel string) *subscription {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	l := &subscription{make(chan struct{}, 1), make(chan string, 100), make(chan error, 1), cancel}
	go func() {
		l.err <- conn.Listen(ctx, channel, func() { l.ready <- struct{}{} }, func(m string) { l.messages <- m })
	}()
	t.Cleanup(cancel)
	return l
}

// waitForError waits for the end of a call and returns its error.
func waitForError(t *testing.T, what string, result <-chan error) error {
	t.Helper()
	select {
	case err := <-result:
		return err
	case <-time.After(waitTimeout):
		t.Fatalf("timed out waiting for %s to return", what)
		return nil
	}
}

func (s *subscription) assertCancelable(t *testing.T) {
	t.Helper()
	s.cancel()
	if err := waitForError(t, "Listen", s.err); !errors.Is(err, context.Canceled) {
		t.Errorf("Listen: got error %v, want context.Canceled", err)
	}
}

func (s *subscription) requireReady(t *testing.T) {
	t.Helper()
	select {
	case <-s.ready:
	case err := <-s.err:
		t.Fatalf("Listen ended before it was ready: %v", err)
	case <-time.After(waitTimeout):
		t.Fatal("timed out waiting for Listen to call ready")
	}
}

func (s *suite) listen(t *testing.T) {
	server := Start(t)
	conn := s.open(t, Target{Addr: server.Addr()})
	for range 3 {
		l := listenTo(t, conn, "news")
		l.requireReady(t)
		for i := range 10 {
			if n := server.Do(t, "PUBLISH", "news", fmt.Sprint("message ", i)); n != int64(1) {
				t.Fatalf("%v subscribers, want 1", n)
			}

			server.Do(t, "PUBLISH", "other", "not for us")
		}

		for i := range 10 {
			if got, want := <-l.messages, fmt.Sprint("message ", i); got != want {
				t.Fatalf("got %q, want %q", got, want)
			}
		}

		requireEval(t, conn, `return 1`)
		l.assertCancelable(t)
		WaitFor(t, "the subscription is gone", func() bool {
			return server.Do(t, "PUBLISH", "news", "nobody") == int64(0)
		})
	}

	over, cancel := context.WithCancel(t.Context())
	cancel()
	if err := conn.Listen(over, "news", nil, nil); !errors.Is(err, context.Canceled) {
		t.Errorf("Listen with a canceled context: got error %v, want context.Canceled", err)
	}
}

func (s *suite) listenBroken(t *testing.T) {
	server, proxy, conn := s.proxied(t)
	for _, fail := range []func(){proxy.ResetConnections, server.Kill, func() {
		server.Do(t, "CLIENT", "KILL", "TYPE", "pubsub")
	}} {
		l := listenTo(t, conn, "news")
		l.requireReady(t)
		fail()
		if err := waitForError(t, "Listen", l.err); err == nil || errors.Is(err, context.Canceled) {
			t.Errorf("Listen on a broken connection: got %v, want a connection error", err)
		}

		server.Restart()
	}

	server.Kill()
	if err := waitForError(t, "Listen", listenTo(t, conn, "news").err); err == nil || errors.Is(err, context.Canceled) {
		t.Errorf("Listen on a server that is down: got %v, want a connection error", err)
	}
}

// Listen must honor cancellation, whether it is connecting or subscribed.
func (s *suite) listenWithDroppedTraffic(t *testing.T) {
	_, proxy, conn := s.proxied(t)
	l := listenTo(t, conn, "news")
	l.requireReady(t)
	proxy.DropTraffic()
	connecting := listenTo(t, conn, "news")
	WaitFor(t, "the proxy drops data", func() bool { return proxy.count((*link).isLossy) >= 1 })
	l.assertCancelable(t)
	connecting.assertCancelable(t)
	if len(connecting.ready) != 0 {
		t.Error("got a call to ready, want none while traffic is dropped")
	}
}

func (s *suite) scan(t *testing.T) {
	server := Start(t)
	conn := s.open(t, Target{Addr: server.Addr()})
	scanner, ok := conn.(lockkeeper.Scanner)
	if !ok {
		t.Fatal("not a Scanner")
	}

	requireEval(t, conn, `for i = 1, 2000 do redis.call('SET', 'scan:' .. i, 1) end redis.call('SET', 'other', 1)`)
	found := make(map[string]bool)
	for key, err := range scanner.Scan(t.Context(), "scan:*") {
		if err != nil || !strings.HasPrefix(key, "scan:") {
			t.Fatalf("got %q, %v, want a key that matches scan:*", key, err)
		}

		found[key] = true
	}

	if len(found) != 2000 {
		t.Errorf("found %d keys, want 2000", len(found))
	}

	for range scanner.Scan(t.Context(), "*") {
		break // Scan must not yield again
	}

	server.Kill()
	errs := 0
	for _, err := range scanner.Scan(t.Context(), "*") {
		if err == nil {
			t.Error("Scan of a killed server found a key")
		}

		errs++
	}

	if errs != 1 {
		t.Errorf("Scan of a killed server yielded %d errors, want 1", errs)
	}
}
