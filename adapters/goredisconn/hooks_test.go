package goredisconn

import (
	"context"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

// addPrefix puts the keys of scripts under "shop:".
func addPrefix(cmds ...redis.Cmder) {
	for _, cmd := range cmds {
		if cmd.Name() != "eval" && cmd.Name() != "evalsha" {
			continue
		}
		args := cmd.Args()
		for i := range args[2].(int) {
			args[3+i] = "shop:" + args[3+i].(string)
		}
	}
}

// A prefixHook applies addPrefix to single commands and pipelines.
type prefixHook struct{}

func (prefixHook) DialHook(next redis.DialHook) redis.DialHook { return next }

func (prefixHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		addPrefix(cmd)
		return next(ctx, cmd)
	}
}

func (prefixHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		addPrefix(cmds...)
		return next(ctx, cmds)
	}
}

// A client from WithTimeout keeps the hooks: see baseClient.clone in go-redis's redis.go.
func TestHookSeesEvalWaitOnce(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	for name, adjust := range map[string]func(*redis.Options){
		"default":             func(*redis.Options) {},
		"context timeouts on": func(o *redis.Options) { o.ContextTimeoutEnabled = true },
		"deadlines forbidden": func(o *redis.Options) { o.ReadTimeout = -2 },
	} {
		t.Run(name, func(t *testing.T) {
			opts := options(redistest.Target{Addr: server.Addr()})
			adjust(opts)
			rdb := connect(t, opts)
			rdb.AddHook(prefixHook{})

			key, _, err := New(rdb).EvalWait(t.Context(), "return KEYS[1]", []string{"key"}, nil, 0, time.Second)

			assert.NoError(t, err)
			assert.Equal(t, key, "shop:key")
		})
	}
}
