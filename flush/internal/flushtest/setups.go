package flushtest

import (
	"strconv"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
)

// NewEnvWithOnePlayer returns an Env whose only row is "1 Ann 1000", and the worker that has written it.
func NewEnvWithOnePlayer(t *testing.T, mappings ...flush.Mapping) (*Env, *flush.Session) {
	t.Helper()
	env := NewEnv(t, StartRedis(t), mappings...)
	s := env.NewSession()
	env.SetMarked("player:1", "name", "Ann", "points", "1000")
	env.RunPassWith(s)
	return env, s
}

// EmptyRedisAndWrite empties Redis and then increments player:1, like an application that is unaware of the data
// loss.
func EmptyRedisAndWrite(env *Env) {
	env.Do("FLUSHALL")
	env.DoMarked("player:1", "HINCRBY", "points", "1")
}

// FlushAllSources writes n keys for each mapping of [AllSources], and flushes them.
func FlushAllSources(env *Env, n int) *flush.Session {
	env.T.Helper()
	for i := range n {
		id := strconv.Itoa(i)
		env.SetMarked("player:"+id, "name", "n"+id, "points", id)
		env.SetMarked("player:"+id+":stats:2026-01-02", "kills", id)
		env.DoMarked("greeting:"+id, "SET", "hello "+id)
		env.DoMarked("visits:"+id, "SET", id)
		env.DoMarked("document:"+id, "SET", `{"address": {"city": "c`+id+`"}, "balance": `+id+`.5}`)
		env.DoMarked("tags:"+id, "SADD", "a", "b", id)
		env.DoMarked("queue:"+id, "RPUSH", "x", "y", id)
		env.DoMarked("board:"+id, "ZADD", "1.5", "1", "2.5", "2")
		env.DoMarked("events:"+id, "XADD", "1-1", "what", "a", "n", id)
		env.DoMarked("events:"+id, "XADD", "1-2", "what", "b", "n", id)
	}

	s := env.NewSession()
	env.PassUntilFlushed(s)
	return s
}
