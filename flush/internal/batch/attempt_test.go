package batch_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// A sum that outlived its transaction would be stored in place of the entry, and count the older increments twice.
func TestAttemptLeavesNoResultsAfterARollback(t *testing.T) {
	changes := []batch.Change{{Taken: &batch.Taken{ID: 7}}}
	attempt := batch.NewAttempt(changes, nil)
	attempt.Results[0].Assign(batch.Fate{Action: batch.Wait, Why: batch.LockedRow})
	attempt.Results[0].MergeInto(&dialect.ParkedEntry{ID: 3})

	assert.Equal(t, changes[0].Fate(), batch.Fate{}, "the original change")
	attempt.Restart()
	assert.Equal(t, attempt.Results[0].Fate(), batch.Fate{}, "the result after a restart")
}

func TestCommitWritesOnlyUndecidedChanges(t *testing.T) {
	attempt := batch.NewAttempt(make([]batch.Change, 2), nil)
	attempt.Results[1].Assign(batch.Fate{Action: batch.Wait, Why: batch.LockedRow})

	attempt.Commit()

	assert.Equal(t, attempt.Results[0].Fate().Action, batch.Write)
	assert.Equal(t, attempt.Results[1].Fate().Action, batch.Wait)
}

func TestChangeThatBecameSeveralWaitsIfAnyOfThemDoes(t *testing.T) {
	written := batch.Fate{Action: batch.Write}
	locked := batch.Fate{Action: batch.Wait, Why: batch.LockedRow}
	behind := batch.Fate{Action: batch.Wait, Why: batch.BehindEntry}
	for name, tc := range map[string]struct{ before, first, second, want batch.Fate }{
		"the first is behind an entry": {first: behind, second: written, want: behind},
		"the second is locked":         {first: written, second: locked, want: locked},
		"a repeated write succeeds":    {before: locked, first: written, second: written, want: written},
	} {
		t.Run(name, func(t *testing.T) {
			attempt := batch.NewAttempt(make([]batch.Change, 2), nil)
			attempt.Results[0].Assign(tc.first)
			attempt.Results[1].Assign(tc.second)
			var outer batch.Change
			outer.Assign(tc.before)

			attempt.ReportTo([]*batch.Change{&outer, &outer})

			assert.Equal(t, outer.Fate(), tc.want)
		})
	}
}
