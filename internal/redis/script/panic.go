package script

import (
	"context"
	"fmt"
	"iter"
	"runtime/debug"
	"sync/atomic"
)

// A PanicError is a recovered panic from a Redis client. The server may or may not have run the request. It doesn't
// unwrap to the panic value, which could be mistaken for the server's reply.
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

// Recover stores a panic in *err as a *PanicError. It must be deferred directly.
func Recover(err *error) {
	if v := recover(); v != nil {
		*err = &PanicError{v, debug.Stack()}
	}
}

// A Listener is a connection that can subscribe to a Pub/Sub channel.
type Listener interface {
	Listen(ctx context.Context, channel string, ready func(), message func(payload string)) error
}

// Listen calls l.Listen, and returns the client's panic as a *PanicError. Panics in ready and message propagate.
func Listen(ctx context.Context, l Listener, channel string, ready func(), message func(payload string)) (err error) {
	var c callbacks
	defer c.catch(&err)

	return l.Listen(ctx, channel,
		func() { c.call(ready) },
		func(payload string) { c.call(func() { message(payload) }) })
}

// A Scanner is a connection that can iterate over keys.
type Scanner interface {
	Scan(ctx context.Context, match string) iter.Seq2[string, error]
}

// Scan calls s.Scan, and yields the client's panic as a *PanicError. Panics in the loop body propagate.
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

// callbacks distinguishes a Redis client's own panics from those of the callbacks that it invokes.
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

// catch is like Recover, but lets a callback's panic propagate.
func (c *callbacks) catch(err *error) {
	if c.panicked.Load() {
		return // not recovering preserves the original stack
	}

	if v := recover(); v != nil {
		*err = &PanicError{v, debug.Stack()}
	}
}
