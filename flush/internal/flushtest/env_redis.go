package flushtest

import (
	"errors"
	"fmt"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// These methods write to Redis as the application would. Marking a key as dirty notifies the job that it has changed.

// Keys returns the names of the job's own keys.
func (env *Env) Keys() flush.Keys { return flush.KeysOf("", JobName) }

// SetMarked sets fields of a hash, and marks the key.
func (env *Env) SetMarked(key string, fieldsAndValues ...string) {
	env.T.Helper()
	require.NoError(env.T, env.Producer.Set(env.T.Context(), key, fieldsAndValues...))
}

// DeleteMarked deletes a key, and marks it.
func (env *Env) DeleteMarked(key string) {
	env.T.Helper()
	require.NoError(env.T, env.Producer.Delete(env.T.Context(), key))
}

// DoMarked runs a command on a key, and marks the key.
func (env *Env) DoMarked(key, command string, args ...string) {
	env.T.Helper()
	if _, err := env.Producer.Do(env.T.Context(), key, command, args...); err != nil {
		env.T.Fatal(err)
	}
}

// Do sends a command to Redis, and returns its reply. It marks no key.
func (env *Env) Do(args ...any) any {
	env.T.Helper()
	v, err := env.Redis.Do(env.T.Context(), args...).Result()
	if err != nil && !errors.Is(err, redis.Nil) {
		env.T.Fatalf("%v: %v", args, err)
	}

	return v
}

// DoInTransaction sends many commands in one transaction.
func (env *Env) DoInTransaction(queue func(p redis.Pipeliner)) {
	env.T.Helper()
	if _, err := env.Redis.TxPipelined(env.T.Context(), func(p redis.Pipeliner) error { queue(p); return nil }); err != nil {
		env.T.Fatal(err)
	}
}

// DoMany sends n commands in a pipeline.
func (env *Env) DoMany(n int, command func(i int) []any) {
	env.T.Helper()
	_, err := env.Redis.Pipelined(env.T.Context(), func(p redis.Pipeliner) error {
		for i := range n {
			p.Do(env.T.Context(), command(i)...)
		}
		return nil
	})

	env.RequireNoError(err)
}

// AssertReply checks the reply to a command.
func (env *Env) AssertReply(want string, args ...any) {
	env.T.Helper()
	if got := fmt.Sprint(env.Do(args...)); got != want {
		env.T.Errorf("%v: got %q, want %q", args, got, want)
	}
}

// WaitForDigestReset waits until a scan or change capture has found that a flushed Redis key is gone.
func (env *Env) WaitForDigestReset(table, key string) {
	env.T.Helper()
	env.WaitFor("the digest of "+key+" is reset", func() bool {
		digest := env.Do("HMGET", env.Keys().Digests(table), key).([]any)[0]
		return digest == nil || digest == "kept"
	})
}
