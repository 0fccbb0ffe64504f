package flush_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

const detectionAdvice = "add follow: true or scan"

func TestCounterWithoutMergeIsLoggedWithoutLoggerOrKeys(t *testing.T) {
	t.Parallel()
	tests := []struct {
		name        string
		column      flush.Column
		wantWarning bool
	}{
		{name: "no merge", column: flush.Column{Name: "views", Type: flush.Int64}, wantWarning: true},
		{name: "add", column: flush.Column{Name: "views", Type: flush.Int64, Merge: flush.Add}},
		{name: "overwrite", column: flush.Column{Name: "views", Type: flush.Int64, Overwrite: true}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			mapping := flushtest.ViewKeys()
			mapping.Columns = []flush.Column{tt.column}
			w := flushtest.NewWorld(t, flushtest.StartRedis(t), mapping).CreatePosts()

			worker := w.StartWorker("a", w.Sink, func(cfg *flush.Config) { cfg.Logger = nil })
			w.Await("the worker is active", worker.IsActive.Load)
			worker.Stop()

			assert.Equal(t, worker.Log.Contains("a consumed counter restarts at 0"), tt.wantWarning)
			assert.Equal(t, worker.Log.Contains("job=players"), tt.wantWarning, "a healthy job logs nothing")
		})
	}
}

func TestMissingChangeDetectionIsReportedUntilFirstMark(t *testing.T) {
	t.Parallel()
	w := flushtest.NewWorld(t, flushtest.StartRedis(t))
	w.Do("HSET", "player:1", "name", "Ann")
	assert.Contains(t, fmt.Sprint(w.FirstPlan().Warnings), detectionAdvice)

	worker := w.StartWorker("a", w.Sink, nil)
	worker.AwaitLog(detectionAdvice)
	w.AwaitStatus("the status names the mapping", func(s flush.Status) bool {
		return len(s.Members) == 1 && slices.Contains(s.Members[0].Unmarked, "player")
	})

	w.Resync()
	w.AwaitStatus("the resync is flushed", flushtest.IsFlushed)
	assert.Contains(t, fmt.Sprint(w.FirstPlan().Warnings), detectionAdvice, "a resync detects no later changes")

	w.SetMarked("player:2", "name", "Bob")
	w.AwaitStatus("the mark is flushed", flushtest.IsFlushed)
	assert.Len(t, w.FirstPlan().Warnings, 0)
	assert.Len(t, w.ReadStatus().Members[0].Unmarked, 0)
}

func TestMarkedMappingGetsNoDetectionAdvice(t *testing.T) {
	t.Parallel()
	w := flushtest.NewWorld(t, flushtest.StartRedis(t))
	w.Do("HSET", "player:1", "name", "Ann")

	w.Do("SADD", w.Keys().Changed, "player:1")
	assert.Len(t, w.FirstPlan().Warnings, 0, "a mark in a transaction")

	w.Do("DEL", w.Keys().Changed)
	w.SetMarked("player:2", "name", "Bob")
	assert.Len(t, w.FirstPlan().Warnings, 0, "a pending mark")

	w.Pass()
	assert.Len(t, w.FirstPlan().Warnings, 0, "a flushed mark")
}
