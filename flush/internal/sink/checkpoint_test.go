package sink_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/sink"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestCheckpointAdvancesOnlyFromAKnownCommit(t *testing.T) {
	t.Parallel()
	onEachSink(t, func(t *testing.T, s *sink.SQL) {
		for _, step := range []struct {
			what  string
			known int64
			next  dialect.Checkpoint
			want  error
		}{
			{"the first commit", 0, dialect.Checkpoint{Commit: 1, Position: "first"}, nil},
			{"a commit without a position", 1, dialect.Checkpoint{Commit: 2}, nil},
			{"the answer to the last commit was lost", 1, dialect.Checkpoint{Commit: 3}, nil},
			{"an earlier commit arrives late", 1, dialect.Checkpoint{Commit: 2, Position: "late"}, dialect.ErrCheckpointMoved},
			{"the database lacks a commit", 4, dialect.Checkpoint{Commit: 5, Position: "ahead"}, dialect.ErrCheckpointMoved},
		} {
			err := s.AdvanceCheckpoint(t.Context(), "views", step.known, step.next)
			assert.ErrorIs(t, err, step.want, step.what)
		}
		if got, err := s.ReadCheckpoint(t.Context(), "views"); err != nil || got.Commit != 3 || got.Position != "first" {
			t.Errorf("the checkpoint is %+v, %v; want the commit 3 and the first position", got, err)
		}
	})
}
