package flush_test

import (
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestProducerAndEngineHonorNoPrefix(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartMiniredis(t))
	producer, err := flush.NewProducer(env.Conn, lockkeeper.NoPrefix, flushtest.JobName)
	require.NoError(t, err)

	require.NoError(t, producer.Set(t.Context(), "player:1", "name", "Ann"))
	for _, key := range env.Do("KEYS", "*").([]any) {
		if key != "player:1" && !strings.HasPrefix(key.(string), "flush:{players}:") {
			t.Errorf("got the Redis key %q, want the prefix flush:{players}:", key)
		}
	}

	e := env.NewEngine(env.Conn, func(cfg *flush.Config) { cfg.Prefix = lockkeeper.NoPrefix })
	env.AssertStats(env.RunPassWith(env.Begin(e)), flush.Stats{Keys: 1, Upserts: 1})
}
