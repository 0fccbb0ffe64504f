package lockkeepertest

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

// A Fixture provides a server and a connection to it for a single test.
type Fixture struct {
	Conn lockkeeper.Conn

	// Cut breaks all open connections without affecting new ones.
	Cut func()

	// Swallow starts dropping all traffic in both directions, leaving connections open.
	Swallow func()

	// Set, Get and Del access keys as an ordinary Redis client would. A TTL of 0 means no expiry.
	Set func(key, value string, ttl time.Duration)
	Get func(key string) (value string, ok bool)
	Del func(key string)
}

// Fixture returns a Fixture backed by m.
func (m *Memory) Fixture() Fixture {
	return Fixture{
		Conn: m,
		Cut:  m.BreakSubscriptions,
		Swallow: func() {
			m.SetHook(func(ctx context.Context, _ Call, _ func() (any, error)) (any, error) {
				<-ctx.Done()
				return nil, ctx.Err()
			})
		},
		Set: m.Set,
		Get: m.Get,
		Del: m.Del,
	}
}

// Conformance runs the test suite that every adapter must pass. It checks the [lockkeeper.Conn]
// contract, then tests locks over the connection. open must return a fresh server for each test. The
// suite takes several seconds.
func Conformance(t *testing.T, open func(t *testing.T) Fixture) {
	for _, c := range append(connCases(), lockCases()...) {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			c.run(t, open(t))
		})
	}
}

// hangLimit ends the wait for something that would never happen.
const hangLimit = time.Minute

// receive returns the next value from a channel. If none arrives within hangLimit, it fails the test with this message.
func receive[T any](t *testing.T, from <-chan T, message string) (value T) {
	t.Helper()
	select {
	case value = <-from:
	case <-time.After(hangLimit):
		t.Fatal(message)
	}

	return value
}

func wantNoError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// wantPromptEnd checks that a call returns with the error of its context, and does not wait for a timeout of the
// Redis client. It counts short sleeps instead of reading the clock, so that a stalled process uses up only one.
func wantPromptEnd(t *testing.T, result <-chan error, want error) {
	t.Helper()
	for range 150 {
		select {
		case err := <-result:
			if !errors.Is(err, want) {
				t.Errorf("got error %v; want one that matches %v", err, want)
			}

			return
		case <-time.After(10 * time.Millisecond):
		}
	}

	t.Error("the call did not return when its context ended")
}

type conformanceCase struct {
	name string
	run  func(t *testing.T, f Fixture)
}

func connCases() []conformanceCase {
	return []conformanceCase{
		{"unknown script", unknownScript},
		{"reply types", replyTypes},
		{"error reply", errorReply},
		{"arguments are bytes", argumentsAreBytes},
		{"concurrent calls", concurrentCalls},
		{"deadline ends a call", deadlineEndsCall},
		{"ended context", endedContext},
		{"command", command},
		{"listen delivers in order", listenDelivers},
		{"listen returns on cancel", listenReturnsOnCancel},
		{"listen returns when the wire breaks", listenReturnsWhenCut},
	}
}

const (
	statusScript = "return redis.status_reply('FINE')"
	echoScript   = "return {KEYS[1], ARGV[1], ARGV[2]}"
)

func eval(t *testing.T, f Fixture, src string, keys, args []string) (any, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), hangLimit)
	defer cancel()

	return f.Conn.Eval(ctx, src, keys, args)
}

func wantReply(t *testing.T, got any, err error, want any) {
	t.Helper()
	if err != nil || fmt.Sprintf("%#v", got) != fmt.Sprintf("%#v", want) {
		t.Errorf("got %#v, %v; want %#v", got, err, want)
	}
}

func wantCode(t *testing.T, err error, code string) {
	t.Helper()
	var reply *lockkeeper.ReplyError
	if !errors.As(err, &reply) || reply.Code != code {
		t.Errorf("got error %v; want a *ReplyError with code %s", err, code)
	}
}

func unknownScript(t *testing.T, f Fixture) {
	ctx, cancel := context.WithTimeout(t.Context(), hangLimit)
	defer cancel()

	_, err := f.Conn.EvalSha(ctx, strings.Repeat("0", 40), []string{"k"}, []string{"v"})
	wantCode(t, err, "NOSCRIPT")
}

func replyTypes(t *testing.T, f Fixture) {
	reply, err := eval(t, f, "return {1, 'a', false, {'b', 9007199254740991}}", nil, nil)
	wantReply(t, reply, err, []any{int64(1), "a", nil, []any{"b", int64(1<<53 - 1)}})
	reply, err = eval(t, f, "return false", nil, nil)
	wantReply(t, reply, err, nil)
	reply, err = eval(t, f, statusScript, nil, nil)
	wantReply(t, reply, err, "FINE")
}

func errorReply(t *testing.T, f Fixture) {
	_, err := eval(t, f, "return redis.error_reply('OOPS it went wrong')", nil, nil)
	wantCode(t, err, "OOPS")
	if err != nil && !strings.Contains(err.Error(), "it went wrong") {
		t.Errorf("the server's words are lost: %v", err)
	}
}

func argumentsAreBytes(t *testing.T, f Fixture) {
	key, a, b := "k\x00\r\n {}", "\xff\xfe\x00 '\"", ""
	reply, err := eval(t, f, echoScript, []string{key}, []string{a, b})
	wantReply(t, reply, err, []any{key, a, b})
}

// command tests a Conn that is a lockkeeper.Commander.
func command(t *testing.T, f Fixture) {
	c, ok := f.Conn.(lockkeeper.Commander)
	if !ok {
		return
	}

	ctx, cancel := context.WithTimeout(t.Context(), hangLimit)
	defer cancel()

	key, value := "k\x00\r\n {}", "\xff\xfe\x00 '\""
	f.Set(key, value, 0)
	reply, err := c.Command(ctx, "GET", key)
	wantReply(t, reply, err, value)
	reply, err = c.Command(ctx, "GET", "another")
	wantReply(t, reply, err, nil)
	_, err = c.Command(ctx, "LRANGE", key, "0", "-1")
	wantCode(t, err, "WRONGTYPE")
}

func concurrentCalls(t *testing.T, f Fixture) {
	var wg sync.WaitGroup
	for i := range 64 {
		wg.Go(func() {
			for j := range 10 {
				key := fmt.Sprint("k", i, "-", j)
				reply, err := eval(t, f, echoScript, []string{key}, []string{"a", "b"})
				wantReply(t, reply, err, []any{key, "a", "b"})
			}
		})
	}

	wg.Wait()
}

func deadlineEndsCall(t *testing.T, f Fixture) {
	_, err := eval(t, f, statusScript, nil, nil) // connect first
	wantNoError(t, err)

	f.Swallow()
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()

	result := make(chan error, 1)
	go func() {
		_, err := f.Conn.Eval(ctx, statusScript, nil, nil)
		result <- err
	}()
	wantPromptEnd(t, result, context.DeadlineExceeded)
}

func endedContext(t *testing.T, f Fixture) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := f.Conn.Eval(ctx, statusScript, nil, nil); !errors.Is(err, context.Canceled) {
		t.Errorf("Eval: got error %v; want context.Canceled", err)
	}

	if err := f.Conn.Listen(ctx, "c", func() {}, func(string) {}); !errors.Is(err, context.Canceled) {
		t.Errorf("Listen: got error %v; want context.Canceled", err)
	}
}

// listening runs Listen in the background and waits until it is ready.
func listening(t *testing.T, f Fixture) (messages chan string, result chan error, cancel context.CancelFunc) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	messages, result = make(chan string, 100), make(chan error, 1)
	ready := make(chan struct{}, 10)
	go func() {
		result <- f.Conn.Listen(ctx, "channel", func() { ready <- struct{}{} }, func(m string) { messages <- m })
	}()
	select {
	case <-ready:
	case err := <-result:
		t.Fatalf("Listen ended before it was ready: %v", err)
	case <-time.After(hangLimit):
		t.Fatal("Listen did not get ready")
	}

	return messages, result, cancel
}

func listenDelivers(t *testing.T, f Fixture) {
	messages, _, cancel := listening(t, f)
	defer cancel()

	for i := range 50 {
		_, err := eval(t, f, "return redis.call('PUBLISH', KEYS[1], ARGV[1])", []string{"channel"}, []string{fmt.Sprint("m", i)})
		wantNoError(t, err)
	}

	for i := range 50 {
		got := receive(t, messages, fmt.Sprintf("message %d did not come", i))
		if got != fmt.Sprint("m", i) {
			t.Fatalf("message %d is %q", i, got)
		}
	}
}

func listenReturnsOnCancel(t *testing.T, f Fixture) {
	_, result, cancel := listening(t, f)
	cancel()
	wantPromptEnd(t, result, context.Canceled)
}

func listenReturnsWhenCut(t *testing.T, f Fixture) {
	_, result, cancel := listening(t, f)
	defer cancel()

	f.Cut()
	err := receive(t, result, "Listen did not notice that its connection broke")
	if err == nil {
		t.Error("Listen returned nil after its connection broke")
	}
}
