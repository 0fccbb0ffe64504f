package take_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// Each case is named by the text that the pause's reason must contain.
func TestNothingIsTakenAfterAMistake(t *testing.T) {
	t.Parallel()
	for reason, misconfigure := range map[string]func(env *flushtest.Env){
		`no column "line"`: func(env *flushtest.Env) { env.Exec("ALTER TABLE log RENAME line TO text") },
		"allkeys-lru": func(env *flushtest.Env) {
			env.Do("CONFIG", "SET", "maxmemory", "1gb")
			env.Do("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
		},
		"nowhere": func(env *flushtest.Env) {
			m := &env.Config.Mappings[0]
			m.SQL = []string{"INSERT INTO nowhere VALUES (:line)"}
			m.Values, m.Columns = m.Columns, nil
			m.Create = false
		},
		"LTRIM": func(env *flushtest.Env) { env.Do("ACL", "SETUSER", "default", "-ltrim") },
	} {
		t.Run(reason, func(t *testing.T) {
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.LogQueue())
			env.Do("RPUSH", "log", "a")

			misconfigure(env)
			env.RunPass()

			pauses := env.ReadStatus().Pauses
			require.Len(t, pauses, 1)
			assert.Contains(t, pauses[0].Reason, reason)
			env.AssertReply("[a]", "LRANGE", "log", 0, -1)
			env.AssertReply("map[ids:0]", "HGETALL", stagingLogKey)
		})
	}
}

// Earlier releases consumed from such servers, so the worker continues.
func TestTakeWarnsOfEvictionThatItCannotRuleOut(t *testing.T) {
	t.Parallel()
	cache := redistest.Start(t, redistest.Args("--maxmemory", "1gb", "--maxmemory-policy", "allkeys-lru"))
	for policy, addr := range map[string]string{
		"optimistic-volatile": redistest.WithPolicy("optimistic-volatile").Start(t, redistest.Start(t)),
		"allkeys-lru":         redistest.WithoutInfoInScripts().Start(t, cache),
	} {
		t.Run(policy, func(t *testing.T) {
			env := flushtest.NewEnv(t, flushtest.NewClient(t, addr), flushtest.LogQueue())
			env.Do("RPUSH", "log", "a")

			worker := env.StartWorker("a", env.Sink, nil)

			env.WaitForRows(flushtest.SelectLines, "a")
			worker.WaitForLog("without eviction\" worker=a job=players policy=" + policy)
		})
	}
}
