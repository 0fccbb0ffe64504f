package take_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

func TestNothingIsTakenAfterAMistake(t *testing.T) {
	t.Parallel()
	for reason, spoil := range map[string]func(w *flushtest.Env){
		`no column "line"`: func(w *flushtest.Env) { storetest.Exec(w.T, w.DB, "ALTER TABLE log RENAME line TO text") },
		"allkeys-lru": func(w *flushtest.Env) {
			w.Do("CONFIG", "SET", "maxmemory", "1gb")
			w.Do("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
		},
		"nowhere": func(w *flushtest.Env) {
			m := &w.Config.Mappings[0]
			m.SQL, m.Values, m.Columns, m.Create = []string{"INSERT INTO nowhere VALUES (:line)"}, m.Columns, nil, false
		},
		"LTRIM": func(w *flushtest.Env) { w.Do("ACL", "SETUSER", "default", "-ltrim") },
	} {
		t.Run(reason, func(t *testing.T) {
			w := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.LogQueue())
			w.Do("RPUSH", "log", "a")
			spoil(w)
			w.RunPass()
			pauses := w.ReadStatus().Pauses
			require.Len(t, pauses, 1)
			assert.Contains(t, pauses[0].Reason, reason)
			w.AssertReply("[a]", "LRANGE", "log", 0, -1)
			w.AssertReply("map[ids:0]", "HGETALL", stagingLogKey)
		})
	}
}

// Earlier releases take from these servers, so the worker goes on.
func TestTakeWarnsOfEvictionThatItCannotRuleOut(t *testing.T) {
	t.Parallel()
	cache := redistest.Start(t, redistest.Args("--maxmemory", "1gb", "--maxmemory-policy", "allkeys-lru"))
	for policy, addr := range map[string]string{
		"optimistic-volatile": redistest.WithPolicy("optimistic-volatile").Start(t, redistest.Start(t)),
		"allkeys-lru":         redistest.WithoutInfoInScripts().Start(t, cache),
	} {
		w := flushtest.NewEnv(t, flushtest.NewClient(t, addr), flushtest.LogQueue())
		w.Do("RPUSH", "log", "a")
		worker := w.StartWorker("a", w.Sink, nil)
		w.WaitForRows(flushtest.SelectLines, "a")
		worker.WaitForLog("disable eviction\" worker=a job=players policy=" + policy)
	}
}
