package flushtest

import (
	"errors"
	"fmt"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/flush"
)

// These methods write to Redis as the application does. To mark a key means to tell the job that the key has changed.

// Keys returns the names of the job's own keys.
func (w *Env) Keys() flush.Keys { return flush.KeysOf("", JobName) }

// SetMarked sets fields of a hash, and marks the key.
func (w *Env) SetMarked(key string, fieldsAndValues ...string) {
	w.T.Helper()
	if err := w.Producer.Set(w.T.Context(), key, fieldsAndValues...); err != nil {
		w.T.Fatal(err)
	}
}

// DeleteMarked deletes a key, and marks it.
func (w *Env) DeleteMarked(key string) {
	w.T.Helper()
	if err := w.Producer.Delete(w.T.Context(), key); err != nil {
		w.T.Fatal(err)
	}
}

// DoMarked runs a command on a key, and marks the key.
func (w *Env) DoMarked(key, command string, args ...string) {
	w.T.Helper()
	if _, err := w.Producer.Do(w.T.Context(), key, command, args...); err != nil {
		w.T.Fatal(err)
	}
}

// Do sends a command to Redis, and returns its reply. It marks no key.
func (w *Env) Do(args ...any) any {
	w.T.Helper()
	v, err := w.Redis.Do(w.T.Context(), args...).Result()
	if err != nil && !errors.Is(err, redis.Nil) {
		w.T.Fatalf("%v: %v", args, err)
	}
	return v
}

// DoInTransaction sends many commands in one transaction.
func (w *Env) DoInTransaction(queue func(p redis.Pipeliner)) {
	w.T.Helper()
	if _, err := w.Redis.TxPipelined(w.T.Context(), func(p redis.Pipeliner) error { queue(p); return nil }); err != nil {
		w.T.Fatal(err)
	}
}

// DoMany sends n commands in a pipeline.
func (w *Env) DoMany(n int, command func(i int) []any) {
	w.T.Helper()
	_, err := w.Redis.Pipelined(w.T.Context(), func(p redis.Pipeliner) error {
		for i := range n {
			p.Do(w.T.Context(), command(i)...)
		}
		return nil
	})
	w.RequireNoError(err)
}

// AssertReply compares the reply to a command.
func (w *Env) AssertReply(want string, args ...any) {
	w.T.Helper()
	if got := fmt.Sprint(w.Do(args...)); got != want {
		w.T.Errorf("%v: got %q, want %q", args, got, want)
	}
}
