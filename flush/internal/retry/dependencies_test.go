package retry_test

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestRejectedRowWaitsOnlyForEarlierChanges(t *testing.T) {
	f := newFixture()
	parent := f.dirtyRow(1)
	child := f.dirtyRow(2)
	assert.False(t, f.list.TryWaitForReference(child, f.now), "nothing is locked")

	f.list.RecordLocked(parent, retry.Conflict{}, f.now)
	assert.True(t, f.list.TryWaitForReference(child, f.now), "an earlier change is locked")

	f.now = f.now.Add(time.Second)
	f.list.RecordCommitted([]batch.Change{*parent}, f.now)
	f.list.RecordLocked(f.dirtyRow(3), retry.Conflict{}, f.now)
	assert.False(t, f.list.TryWaitForReference(child, f.now), "only a later change is locked")
}
