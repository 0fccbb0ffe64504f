package redigoconn

import (
	"context"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

// BenchmarkEvalSha compares a call of the Conn with the same call of redigo. The request is as large as
// one that acquires a lock.
func BenchmarkEvalSha(b *testing.B) {
	server := redistest.Start(b)
	sha := server.Do(b, "SCRIPT", "LOAD", `return {1, ARGV[1], redis.call('TIME')[1]}`).(string)
	keys := []string{"{orders}", "{orders}:fence", "{orders}:line"}
	args := []string{"0123456789abcdef01234567", "10000", "host/4711", "604800000", "1700000000000"}
	ctx, cancel := context.WithTimeout(b.Context(), time.Hour) // every request of Lockkeeper has a deadline
	defer cancel()

	pool := connect(b, redistest.Target{Addr: server.Addr()})
	b.Run("redigo", func(b *testing.B) {
		measure(b, func() error {
			conn := pool.Get()
			defer conn.Close()
			_, err := redis.Values(conn.Do("EVALSHA", appendAll(appendAll([]any{sha, len(keys)}, keys), args)...))
			return err
		})
	})
	conn := New(pool)
	call := func() error {
		_, err := conn.EvalSha(ctx, sha, keys, args)
		return err
	}
	b.Run("Conn", func(b *testing.B) { measure(b, call) })
	pool.TestOnBorrow = func(redis.Conn, time.Time) error { return nil }
	b.Run("Conn that may leave", func(b *testing.B) { measure(b, call) })
}

func measure(b *testing.B, call func() error) {
	b.ReportAllocs()
	for b.Loop() {
		if err := call(); err != nil {
			b.Fatal(err)
		}
	}
}
