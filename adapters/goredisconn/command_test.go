package goredisconn

import (
	"context"
	"errors"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// A pipelineHook is a hook that handles only pipelines.
type pipelineHook func(ctx context.Context, cmds []redis.Cmder, next redis.ProcessPipelineHook) error

func (pipelineHook) DialHook(next redis.DialHook) redis.DialHook { return next }

func (pipelineHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook { return next }

func (h pipelineHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error { return h(ctx, cmds, next) }
}

func rejectWith(err error) pipelineHook {
	return func(context.Context, []redis.Cmder, redis.ProcessPipelineHook) error { return err }
}

// Pipeline.Exec in go-redis's pipeline.go returns a hook's error without setting it on the commands.
func TestPipelineDistinguishesUnsentCommandsFromMissingKeys(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	server.Do(t, "SET", "present", "value")
	reads := []lockkeeper.Command{{Head: []string{"GET"}, Key: "missing"}, {Head: []string{"GET"}, Key: "present"}}

	for name, tt := range map[string]struct {
		hook    pipelineHook
		wantErr string
	}{
		"hook rejects it":     {hook: rejectWith(errors.New("too many requests")), wantErr: "too many requests"},
		"hook drops it":       {hook: rejectWith(nil), wantErr: "hook"},
		"hook reports a miss": {hook: rejectWith(redis.Nil), wantErr: "hook"},
		"hook sends only part": {
			hook: func(ctx context.Context, cmds []redis.Cmder, next redis.ProcessPipelineHook) error {
				return next(ctx, cmds[:1])
			},
			wantErr: "hook",
		},
		"hook clears redis.Nil": {
			hook: func(ctx context.Context, cmds []redis.Cmder, next redis.ProcessPipelineHook) error {
				_ = next(ctx, cmds)
				cmds[0].SetErr(nil)
				return nil
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			rdb := connect(t, options(redistest.Target{Addr: server.Addr()}))
			rdb.AddHook(tt.hook)

			replies, err := New(rdb).Pipeline(t.Context(), reads)

			if tt.wantErr != "" {
				assert.ErrorContains(t, err, tt.wantErr)
				return
			}
			assert.NoError(t, err)
			assert.SliceEqual(t, replies, []any{nil, "value"})
		})
	}
}

func TestPipelineReportsFailedLogin(t *testing.T) {
	t.Parallel()
	conn := New(connect(t, options(redistest.Target{Addr: redistest.Start(t).Addr(), User: "app", Password: "wrong"})))

	replies, err := conn.Pipeline(t.Context(), []lockkeeper.Command{{Head: []string{"GET"}, Key: "key"}})

	require.NoError(t, err, "go-redis sets the error on each command")
	reply, _ := replies[0].(error)
	assert.ErrorContains(t, reply, "WRONGPASS")
}
