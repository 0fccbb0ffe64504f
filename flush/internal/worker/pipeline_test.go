package worker_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/lockkeepertest"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// newRedisWithAckHook returns a server that calls a function before each acknowledgment. If it fails, the
// acknowledgment is not sent.
func newRedisWithAckHook(hook func() error) *lockkeepertest.Memory {
	memory := lockkeepertest.NewMemory()
	memory.SetHook(func(_ context.Context, call lockkeepertest.Call, run func() (any, error)) (any, error) {
		if call.Script == "ack" {
			if err := hook(); err != nil {
				return nil, err
			}
		}
		return run()
	})
	return memory
}

// A hookSink calls a function with the keys of each batch.
type hookSink struct {
	write func(ctx context.Context, keys []string) error
}

func (s *hookSink) Check(context.Context) error             { return nil }
func (s *hookSink) Class(error) flush.Class                 { return flush.Transient }
func (s *hookSink) Epoch() int64                            { return 1 }
func (s *hookSink) RaiseEpoch(context.Context, int64) error { return nil }

func (s *hookSink) Claim(context.Context, string, sqlfence.Holder) (flush.Term, error) {
	return s, nil
}

func (s *hookSink) Write(ctx context.Context, _ int64, rows []flush.Row) error {
	var keys []string
	for i := range rows {
		keys = append(keys, fmt.Sprint("player:", rows[i].Key[0]))
	}
	return s.write(ctx, keys)
}

// newThreeBatchSession returns a session with three changed keys, each in a batch of its own.
func newThreeBatchSession(t *testing.T, conn *lockkeepertest.Memory, sink *hookSink) *flush.Session {
	t.Helper()
	players, err := flush.NewProducer(conn, "", "job")
	require.NoError(t, err)
	for _, key := range []string{"player:1", "player:2", "player:3"} {
		require.NoError(t, players.Set(t.Context(), key, "name", "Ann"))
	}

	engine, err := flush.New(conn, sink, flush.Config{Job: "job", Batch: 1, Mappings: []flush.Mapping{{
		Keys: "player:{id}", Table: "player",
		Key: []flush.Column{{Name: "id", Type: flush.Int64}}, Columns: []flush.Column{{Name: "name", Type: flush.Text}},
	}}})
	require.NoError(t, err)
	session, err := engine.Begin(t.Context(), nil)
	require.NoError(t, err)
	return session
}

func TestBatchIsAcknowledgedWhileNextIsWritten(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		acks := make(chan struct{}, 3)
		var writes atomic.Int64
		conn := newRedisWithAckHook(func() error {
			acks <- struct{}{}
			return nil
		})
		sink := &hookSink{write: func(ctx context.Context, _ []string) error {
			if writes.Add(1) == 1 {
				return nil
			}
			select {
			case <-acks:
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		}}

		stats, err := newThreeBatchSession(t, conn, sink).Pass(t.Context())

		require.NoError(t, err)
		assert.Equal(t, stats, flush.Stats{Keys: 3, Upserts: 3})
		assert.Equal(t, writes.Load(), 3)
	})
}

func TestFailedAcknowledgmentRewritesOnlyItsBatch(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		errReset := errors.New("connection reset by test")
		acks := 0 // only one is in flight at a time
		conn := newRedisWithAckHook(func() error {
			if acks++; acks == 1 {
				return errReset
			}
			return nil
		})
		var written []string
		sink := &hookSink{write: func(_ context.Context, keys []string) error {
			written = append(written, keys...)
			return nil
		}}
		session := newThreeBatchSession(t, conn, sink)

		stats, err := session.Pass(t.Context())
		assert.ErrorIs(t, err, errReset)
		assert.Equal(t, stats, flush.Stats{Keys: 1, Upserts: 1})

		stats, err = session.Pass(t.Context())
		assert.NoError(t, err)
		assert.Equal(t, stats, flush.Stats{Keys: 2, Upserts: 2})
		assert.SliceEqual(t, written, []string{"player:1", "player:2", "player:1", "player:3"})
	})
}
