package script_test

import (
	"context"
	"errors"
	"iter"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// A panickingConn panics on every call. If callsBack is set, it first calls the functions that it was given.
type panickingConn struct{ callsBack bool }

func (panickingConn) EvalSha(context.Context, string, []string, []string) (any, error) {
	panic(errClient)
}
func (panickingConn) Eval(context.Context, string, []string, []string) (any, error) { panic(errClient) }

func (c panickingConn) Listen(_ context.Context, _ string, ready func(), message func(string)) error {
	if c.callsBack {
		ready()
		message("text")
	}
	panic(errClient)
}

func (c panickingConn) Scan(context.Context, string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		if !c.callsBack || yield("key", nil) {
			panic(errClient)
		}
	}
}

// errClient has the type of an error reply, but must not be treated as one.
var errClient = replyError("NOSCRIPT the client is broken")

func assertPanicError(t *testing.T, err error) {
	t.Helper()
	var panicErr *script.PanicError
	require.True(t, errors.As(err, &panicErr), "want a PanicError", err)
	assert.Equal[any](t, panicErr.Value, errClient)
	assert.ErrorContains(t, err, "panic_test.go", "the error must include the stack")

	var reply script.ErrorLine
	assert.False(t, errors.As(err, &reply), "a panic must not count as a reply")
}

func TestPanicInClientBecomesError(t *testing.T) {
	reply, err := script.New(source).Run(t.Context(), panickingConn{}, new(script.ShebangSupport), nil, nil)
	assert.Equal(t, reply, nil)
	assertPanicError(t, err)

	assertPanicError(t, script.Catch(func() error { panic(errClient) }))

	for name, conn := range map[string]panickingConn{"immediately": {}, "after callbacks": {callsBack: true}} {
		t.Run(name, func(t *testing.T) {
			var events []string
			record := func(event string) { events = append(events, event) }
			assertPanicError(t, script.Listen(t.Context(), conn, "channel", func() { record("ready") }, record))

			var lastErr error
			for key, err := range script.Scan(t.Context(), conn, "*") {
				if lastErr = err; err == nil {
					record(key)
				}
			}
			assertPanicError(t, lastErr)

			if conn.callsBack {
				assert.SliceEqual(t, events, []string{"ready", "text", "key"})
			}
		})
	}

	// Leaving the loop early must not panic.
	for range script.Scan(t.Context(), panickingConn{callsBack: true}, "*") {
		break
	}
}

func TestPanicInCallbackPropagates(t *testing.T) {
	conn := panickingConn{callsBack: true}
	for name, call := range map[string]func(){
		"ready": func() {
			_ = script.Listen(t.Context(), conn, "channel", func() { panic("mine") }, func(string) {})
		},
		"message": func() {
			_ = script.Listen(t.Context(), conn, "channel", func() {}, func(string) { panic("mine") })
		},
		"loop": func() {
			for range script.Scan(t.Context(), conn, "*") {
				panic("mine")
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			defer func() { assert.Equal(t, recover(), "mine") }()
			call()
		})
	}
}
