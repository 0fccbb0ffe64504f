package retry_test

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestLockPolicyEscalates(t *testing.T) {
	f := newFixture()
	changes := []batch.Change{*f.dirtyRow(1)}

	for _, want := range []retry.LockPolicy{{}, {SkipsBusy: true}, {SkipsBusy: true, FirstLockTimeout: time.Second}} {
		assert.Equal(t, f.list.LockPolicyFor(changes, f.now), want)
		retries := f.list.Escalate(changes, retry.Conflict{Policy: want}, f.now)
		assert.Equal(t, retries, want.FirstLockTimeout == 0, "try again")
	}

	assert.Equal(t, f.list.LockPolicyFor(changes, f.now.Add(time.Minute)), retry.LockPolicy{}, "policy a minute later")
}

func TestStarvingRowWaitsLongerEachTime(t *testing.T) {
	f := newFixture()
	changes := []batch.Change{*f.dirtyRow(1)}
	for _, seconds := range []time.Duration{0, 0, 1, 2, 4, 4} {
		policy := f.list.LockPolicyFor(changes, f.now)
		assert.Equal(t, policy, retry.LockPolicy{FirstLockTimeout: seconds * time.Second, IsStarving: seconds > 0})

		conflict := retry.Conflict{Policy: policy, Took: policy.FirstLockTimeout}
		f.list.Escalate(changes, conflict, f.now)
		f.list.RecordLocked(&changes[0], conflict, f.now)
		f.now = f.now.Add(time.Minute)
	}
}

func TestRepeatedConflictsMakeWholeTableWait(t *testing.T) {
	f := newFixture()
	other := *f.dirtyRow(9)

	for id := range int64(3) {
		assert.Equal(t, f.admit(other), 1, "admitted before the third conflict")
		f.list.RecordLocked(f.dirtyRow(id), retry.Conflict{}, f.now)
		f.now = f.now.Add(200 * time.Millisecond)
	}
	assert.Equal(t, f.admit(other), 0, "admitted after it")

	f.now = f.now.Add(2 * time.Second)
	assert.Equal(t, f.admit(other), 1, "admitted after the delay")
}
