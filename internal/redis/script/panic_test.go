package script_test

import (
	"context"
	"errors"
	"iter"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// A broken client panics. If calls is set, it first calls the functions that it was given.
type broken struct{ calls bool }

func (broken) EvalSha(context.Context, string, []string, []string) (any, error) { panic(errClient) }
func (broken) Eval(context.Context, string, []string, []string) (any, error)    { panic(errClient) }

func (b broken) Listen(_ context.Context, _ string, ready func(), message func(string)) error {
	if b.calls {
		ready()
		message("text")
	}
	panic(errClient)
}

func (b broken) Scan(context.Context, string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		if !b.calls || yield("key", nil) {
			panic(errClient)
		}
	}
}

// errClient looks like an error of the server, but is none.
var errClient = line("NOSCRIPT the client is broken")

func wantPanic(t *testing.T, err error) {
	t.Helper()
	var panicked *script.PanicError
	if !errors.As(err, &panicked) || panicked.Value != errClient || !strings.Contains(err.Error(), "panic_test.go") {
		t.Errorf("got %v; want the panic with its stack", err)
	}
	var answer script.ErrorLine
	if errors.As(err, &answer) {
		t.Errorf("%v counts as an answer of the server", answer)
	}
}

func TestPanicOfTheClientIsAnError(t *testing.T) {
	reply, err := script.New(text).Run(t.Context(), broken{}, new(script.ShebangSupport), nil, nil)
	assert.Equal(t, reply, nil)
	wantPanic(t, err)
	wantPanic(t, script.Catch(func() error { panic(errClient) }))
	for _, b := range []broken{{}, {calls: true}} {
		called := ""
		wantPanic(t, script.Listen(t.Context(), b, "channel", func() { called = "ready " }, func(m string) { called += m }))
		if b.calls && called != "ready text" {
			t.Errorf("called %q", called)
		}
		var keys []string
		var last error
		for key, err := range script.Scan(t.Context(), b, "*") {
			if last = err; err == nil {
				keys = append(keys, key)
			}
		}
		wantPanic(t, last)
		if b.calls && len(keys) != 1 {
			t.Errorf("found %v", keys)
		}
	}
	for range script.Scan(t.Context(), broken{calls: true}, "*") {
		break
	}
}

// Panics of the caller's own functions go on.
func TestPanicOfTheCallerGoesOn(t *testing.T) {
	for name, f := range map[string]func(){
		"ready": func() {
			_ = script.Listen(t.Context(), broken{calls: true}, "channel", func() { panic("mine") }, func(string) {})
		},
		"message": func() {
			_ = script.Listen(t.Context(), broken{calls: true}, "channel", func() {}, func(string) { panic("mine") })
		},
		"loop": func() {
			for range script.Scan(t.Context(), broken{calls: true}, "*") {
				panic("mine")
			}
		},
	} {
		func() {
			defer func() {
				if v := recover(); v != "mine" {
					t.Errorf("%s: recovered %v", name, v)
				}
			}()
			f()
		}()
	}
}
