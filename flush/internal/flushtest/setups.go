package flushtest

import (
	"strconv"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
)

// NewEnvWithOnePlayer returns a World whose only row is "1 Ann 1000", and the worker that has written it.
func NewEnvWithOnePlayer(t *testing.T, mappings ...flush.Mapping) (*Env, *flush.Session) {
	t.Helper()
	w := NewEnv(t, StartRedis(t), mappings...)
	s := w.NewSession()
	w.SetMarked("player:1", "name", "Ann", "points", "1000")
	w.RunPassWith(s)
	return w, s
}

// EmptyRedisAndWrite empties Redis, and adds a point to player:1, as an application that knows nothing of the loss.
func EmptyRedisAndWrite(w *Env) {
	w.Do("FLUSHALL")
	w.DoMarked("player:1", "HINCRBY", "points", "1")
}

// FlushAllSources writes n keys for each mapping of [AllSources], and flushes them.
func FlushAllSources(w *Env, n int) *flush.Session {
	w.T.Helper()
	for i := range n {
		id := strconv.Itoa(i)
		w.SetMarked("player:"+id, "name", "n"+id, "points", id)
		w.SetMarked("player:"+id+":stats:2026-01-02", "kills", id)
		w.DoMarked("greeting:"+id, "SET", "hello "+id)
		w.DoMarked("visits:"+id, "SET", id)
		w.DoMarked("document:"+id, "SET", `{"address": {"city": "c`+id+`"}, "balance": `+id+`.5}`)
		w.DoMarked("tags:"+id, "SADD", "a", "b", id)
		w.DoMarked("queue:"+id, "RPUSH", "x", "y", id)
		w.DoMarked("board:"+id, "ZADD", "1.5", "1", "2.5", "2")
		w.DoMarked("events:"+id, "XADD", "1-1", "what", "a", "n", id)
		w.DoMarked("events:"+id, "XADD", "1-2", "what", "b", "n", id)
	}
	s := w.NewSession()
	w.PassUntilFlushed(s)
	return s
}
