package script

import (
	"context"
	"fmt"
	"iter"
	"runtime/debug"
	"sync/atomic"
)

// A PanicError is a panic of a Redis client, as the error of the call that it has ended.
// Whether the server has run the request is unknown. It does not unwrap to the panic's
// value: that may be an error, but it is no answer of the server.
type PanicError struct {
	Value any
	Stack []byte
}

func (e *PanicError) Error() string {
	return fmt.Sprintf("the Redis client panicked: %v\n\n%s", e.Value, e.Stack)
}

// Catch runs f, which calls a Redis client, and returns a panic as a *PanicError. It can't catch a
// panic in a goroutine of the client.
func Catch(f func() error) (err error) {
	defer Recover(&err)

	return f()
}

// Recover is Catch for a function that defers it.
func Recover(err *error) {
	if v := recover(); v != nil {
		*err = &PanicError{v, debug.Stack()}
	}
}

// A Listener is the part of a connection that hears messages.
type Listener interface {
	Listen(ctx context.Context, channel string, ready func(), message func(payload string)) error
}

// Listen subscribes through l, and returns a panic of the client as a *PanicError. A panic
// of ready or message continues.
func Listen(ctx context.Context, l Listener, channel string, ready func(), message func(payload string)) (err error) {
	var c callbacks
	defer c.catch(&err)

	return l.Listen(ctx, channel,
		func() { c.call(ready) },
		func(payload string) { c.call(func() { message(payload) }) })
}

// A Scanner is the part of a connection that finds keys.
type Scanner interface {
	Scan(ctx context.Context, match string) iter.Seq2[string, error]
}

// Scan yields what s finds, and a panic of the client as a *PanicError. A panic of the
// loop's body continues.
func Scan(ctx context.Context, s Scanner, match string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		more := true
		if err := scan(ctx, s, match, func(key string, err error) bool {
			more = yield(key, err)
			return more
		}); err != nil && more {
			yield("", err)
		}
	}
}

func scan(ctx context.Context, s Scanner, match string, yield func(string, error) bool) (err error) {
	var c callbacks
	defer c.catch(&err)

	for key, failure := range s.Scan(ctx, match) {
		more := false
		c.call(func() { more = yield(key, failure) })
		if !more {
			break
		}
	}

	return nil
}

// callbacks are functions that a Redis client calls. Their panics pass through the client, and are not
// the client's.
type callbacks struct{ panicked atomic.Bool }

func (c *callbacks) call(f func()) {
	returned := false
	defer func() {
		if !returned {
			c.panicked.Store(true)
		}
	}()

	f()
	returned = true
}

// catch is like the function catch, for a client that calls callbacks.
func (c *callbacks) catch(err *error) {
	if c.panicked.Load() {
		return // without recover the panic continues, with its stack
	}

	if v := recover(); v != nil {
		*err = &PanicError{v, debug.Stack()}
	}
}
