package retry_test

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
)

func TestRejectedRowWaitsOnlyForEarlierChanges(t *testing.T) {
	f := newFixture()
	parent := f.dirtyRow(1)
	child := f.dirtyRow(2)
	check(t, "nothing is locked", f.list.TryWaitForReference(child, f.now), false)

	f.list.RecordLocked(parent, retry.Conflict{}, f.now)
	check(t, "an earlier change is locked", f.list.TryWaitForReference(child, f.now), true)

	f.now = f.now.Add(time.Second)
	f.list.RecordCommitted([]batch.Change{*parent}, f.now)
	f.list.RecordLocked(f.dirtyRow(3), retry.Conflict{}, f.now)
	check(t, "only a later change is locked", f.list.TryWaitForReference(child, f.now), false)
}
