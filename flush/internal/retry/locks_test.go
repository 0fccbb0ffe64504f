package retry_test

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
)

func TestLockPolicyEscalates(t *testing.T) {
	f := newFixture()
	changes := []batch.Change{*f.dirtyRow(1)}
	for _, want := range []retry.LockPolicy{{}, {SkipsBusy: true}, {SkipsBusy: true, FirstLockTimeout: time.Second}} {
		check(t, "policy", f.list.LockPolicyFor(changes, f.now), want)
		check(t, "try again", f.list.Escalate(changes, retry.Conflict{Policy: want}, f.now), want.FirstLockTimeout == 0)
	}
	check(t, "policy a minute later", f.list.LockPolicyFor(changes, f.now.Add(time.Minute)), retry.LockPolicy{})
}

func TestStarvingRowWaitsLongerEachTime(t *testing.T) {
	f := newFixture()
	changes := []batch.Change{*f.dirtyRow(1)}
	for _, seconds := range []time.Duration{0, 0, 1, 2, 4, 4} {
		policy := f.list.LockPolicyFor(changes, f.now)
		check(t, "policy", policy, retry.LockPolicy{FirstLockTimeout: seconds * time.Second, IsStarving: seconds > 0})
		conflict := retry.Conflict{Policy: policy, Took: policy.FirstLockTimeout}
		f.list.Escalate(changes, conflict, f.now)
		f.list.RecordLocked(&changes[0], conflict, f.now)
		f.now = f.now.Add(time.Minute)
	}
}

func TestRepeatedConflictsPostponeWholeTable(t *testing.T) {
	f := newFixture()
	other := *f.dirtyRow(9)
	for id := range int64(3) {
		check(t, "admitted before the third conflict", f.admit(other), 1)
		f.list.RecordLocked(f.dirtyRow(id), retry.Conflict{}, f.now)
		f.now = f.now.Add(200 * time.Millisecond)
	}
	check(t, "admitted after it", f.admit(other), 0)
	f.now = f.now.Add(2 * time.Second)
	check(t, "admitted after the delay", f.admit(other), 1)
}
