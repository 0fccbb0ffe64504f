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

// tapAcks returns a server that calls a function before each acknowledgement. If it fails, the
// acknowledgement is not sent.
func tapAcks(tap func() error) *lockkeepertest.Memory {
	memory := lockkeepertest.NewMemory()
	memory.SetHook(func(_ context.Context, call lockkeepertest.Call, run func() (any, error)) (any, error) {
		if call.Script == "ack" {
			if err := tap(); err != nil {
				return nil, err
			}
		}
		return run()
	})
	return memory
}

// A tapSink calls a function with the keys of each batch.
type tapSink struct {
	write func(ctx context.Context, keys []string) error
}

func (s *tapSink) Check(context.Context) error             { return nil }
func (s *tapSink) Class(error) flush.Class                 { return flush.Transient }
func (s *tapSink) Epoch() int64                            { return 1 }
func (s *tapSink) RaiseEpoch(context.Context, int64) error { return nil }

func (s *tapSink) Claim(context.Context, string, sqlfence.Holder) (flush.Term, error) {
	return s, nil
}

func (s *tapSink) Write(ctx context.Context, _ int64, rows []flush.Row) error {
	var keys []string
	for i := range rows {
		keys = append(keys, fmt.Sprint("player:", rows[i].Key[0]))
	}
	return s.write(ctx, keys)
}

// sessionOfThree returns a session with three changed keys, each in a batch of its own.
func sessionOfThree(t *testing.T, conn *lockkeepertest.Memory, sink *tapSink) *flush.Session {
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

// TestAcknowledgedBesideTheNext: a batch is acknowledged while the next one is written.
func TestAcknowledgedBesideTheNext(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		acks := make(chan struct{}, 3)
		var writes atomic.Int64
		conn := tapAcks(func() error { acks <- struct{}{}; return nil })
		sink := &tapSink{write: func(ctx context.Context, _ []string) error {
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
		stats, err := sessionOfThree(t, conn, sink).Pass(t.Context())
		require.NoError(t, err)
		assert.Equal(t, stats, flush.Stats{Keys: 3, Upserts: 3})
		assert.Equal(t, writes.Load(), 3)
	})
}

// TestAckFailsBesideTheNext: a batch whose acknowledgement fails is written again. The batch that was
// written meanwhile is not.
func TestAckFailsBesideTheNext(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		broken := errors.New("connection reset by test")
		acks := 0 // one is on its way at a time
		conn := tapAcks(func() error {
			if acks++; acks == 1 {
				return broken
			}
			return nil
		})
		var written []string
		sink := &tapSink{write: func(_ context.Context, keys []string) error {
			written = append(written, keys...)
			return nil
		}}
		session := sessionOfThree(t, conn, sink)
		if stats, err := session.Pass(t.Context()); !errors.Is(err, broken) || stats != (flush.Stats{Keys: 1, Upserts: 1}) {
			t.Errorf("with a lost acknowledgement: %+v, %v", stats, err)
		}
		stats, err := session.Pass(t.Context())
		assert.NoError(t, err)
		assert.Equal(t, stats, flush.Stats{Keys: 2, Upserts: 2})
		want := []string{"player:1", "player:2", "player:1", "player:3"}
		assert.SliceEqual(t, written, want)
	})
}
