package sink_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/sink"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestCheckpointAdvancesOnlyFromAKnownCommit(t *testing.T) {
	t.Parallel()
	forEachSink(t, func(t *testing.T, s *sink.SQL) {
		for _, step := range []struct {
			name  string
			known int64
			next  dialect.Checkpoint
			want  error
		}{
			{name: "the first commit", known: 0, next: dialect.Checkpoint{Commit: 1, Position: "first"}},
			{name: "a commit without a position", known: 1, next: dialect.Checkpoint{Commit: 2}},
			{name: "the response to the last commit was lost", known: 1, next: dialect.Checkpoint{Commit: 3}},
			{
				name: "an earlier commit arrives late", known: 1, next: dialect.Checkpoint{Commit: 2, Position: "late"},
				want: dialect.ErrCheckpointMoved,
			},
			{
				name: "the database lacks a commit", known: 4, next: dialect.Checkpoint{Commit: 5, Position: "ahead"},
				want: dialect.ErrCheckpointMoved,
			},
		} {
			err := s.AdvanceCheckpoint(t.Context(), "views", step.known, step.next)
			assert.ErrorIs(t, err, step.want, step.name)
		}

		got, err := s.ReadCheckpoint(t.Context(), "views")
		require.NoError(t, err)
		assert.Equal(t, got.Commit, 3)
		assert.Equal(t, got.Position, "first")
	})
}
