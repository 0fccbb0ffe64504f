package source_test

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

// newEnvWithFieldExpiry returns a job on a server that doesn't remove expired hash fields in the background. Until it
// has done so, it hides them, but HLEN and EXISTS still count them: https://valkey.io/topics/hashes/
func newEnvWithFieldExpiry(t *testing.T, m flush.Mapping) *flushtest.Env {
	t.Helper()
	redistest.SkipOnRedis6(t, "hash field expiry")
	server := redistest.Start(t, redistest.Args("--enable-debug-command", "local"))
	rdb := flushtest.NewClient(t, server.Addr())
	if err := rdb.HTTL(t.Context(), "key", "field").Err(); err != nil {
		t.Skip("the server lacks hash field expiry, which needs Redis 7.4 or Valkey 9")
	}
	server.Do(t, "DEBUG", "SET-ACTIVE-EXPIRE", "0")
	return flushtest.NewEnv(t, rdb, m)
}

func expireFields(env *flushtest.Env, key string, fields []string) {
	env.T.Helper()
	const ttl = 20 * time.Millisecond
	env.RequireNoError(env.Redis.HPExpire(env.T.Context(), key, ttl, fields...).Err())
	time.Sleep(2 * ttl)
}

func TestHashWithOnlyExpiredFieldsIsAMissingKey(t *testing.T) {
	t.Parallel()
	deleting := flushtest.Players()
	deleting.Missing = flush.Delete
	whole := flushtest.Players()
	whole.Columns = append(whole.Columns, flushtest.Columns("document json .")...)

	for name, tt := range map[string]struct {
		mapping  flush.Mapping
		unmapped int    // the number of unmapped fields that expire too
		survivor string // a field that doesn't expire
		want     string
	}{
		"small hash":                    {mapping: flushtest.Players(), unmapped: 1, want: "Ann"},
		"large hash":                    {mapping: flushtest.Players(), unmapped: 5000, want: "Ann"},
		"whole hash":                    {mapping: whole, unmapped: 1, want: "Ann"},
		"large whole hash":              {mapping: whole, unmapped: 5000, want: "Ann"},
		"missing: delete":               {mapping: deleting, unmapped: 1, want: ""},
		"a mapped field survives":       {mapping: flushtest.Players(), unmapped: 1, survivor: "points", want: "cleared"},
		"one of many fields survives":   {mapping: flushtest.Players(), unmapped: 5000, survivor: "other", want: "cleared"},
		"a field of a whole hash stays": {mapping: whole, unmapped: 1, survivor: "other", want: "cleared"},
	} {
		t.Run(name, func(t *testing.T) {
			env := newEnvWithFieldExpiry(t, tt.mapping)
			env.DoMany(tt.unmapped, func(i int) []any { return []any{"HSET", "player:1", i, i} })
			env.SetMarked("player:1", "name", "Ann")
			env.RunPass()
			fields := env.Redis.HKeys(t.Context(), "player:1").Val()
			if tt.survivor != "" {
				env.Do("HSET", "player:1", tt.survivor, 1)
			}

			env.SetMarked("player:1", "name", "Ann")
			expireFields(env, "player:1", fields)
			env.RunPass()

			env.AssertRows("SELECT coalesce(name, 'cleared') FROM player", tt.want)
			env.AssertDirtyAndParked(0, 0)
		})
	}
}
