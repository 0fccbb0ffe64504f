package batch_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// causeAfter returns the cause that a method gives a consumed entry.
func causeAfter(await func(*batch.Change)) *ledger.Cause {
	change := &batch.Change{Taken: &batch.Taken{}}
	await(change)
	return change.Taken.Cause
}

func TestIsReasonWaitsRecognizesReleasedWording(t *testing.T) {
	for reason, want := range map[string]bool{
		"its mapping is paused; the worker writes it when the mapping goes on":    true, // release 0.6
		"its mapping is paused; the worker writes it when the mapping is resumed": true, // release 0.7
		causeAfter((*batch.Change).AwaitRow).Reason:                               false,
	} {
		assert.Equal(t, batch.IsReasonWaits(reason), want, reason)
	}
}

func TestPauseKeepsTheOutcomeOfParkedAndDroppedEntries(t *testing.T) {
	cases := map[string]struct {
		taken batch.Taken
		want  batch.Outcome
	}{
		"valid entry":    {want: batch.Waiting},
		"in doubt":       {taken: batch.Taken{Cause: &ledger.Cause{Reason: ledger.ReasonRestored}}, want: batch.Parked},
		"requested drop": {taken: batch.Taken{Retry: &batch.Retry{IsDrop: true}}, want: batch.Dropped},
	}
	for name, tc := range cases {
		t.Run(name, func(t *testing.T) {
			change := batch.Change{Route: &route.Route{Name: "views"}, Taken: &tc.taken}

			change.AwaitMapping()

			assert.Equal(t, change.Outcome(), tc.want)
		})
	}
}

// Merged increments can only be retried or dropped together.
func TestCauseDecidesWhetherParkedIncrementsMerge(t *testing.T) {
	counters := &route.Route{
		Take:   true,
		Mapper: &rows.Mapper{},
		Table:  &dialect.Table{Columns: []dialect.Column{{Merge: value.Add}}},
	}
	cases := map[string]struct {
		cause  *ledger.Cause
		result batch.Outcome
		want   bool
	}{
		"locked row":               {result: batch.Waiting, want: true},
		"rejected by the database": {cause: &ledger.Cause{Code: "23514"}, want: true},
		"written":                  {result: batch.Written},
		"row may be inserted":      {result: batch.AwaitsInsert},
		"missing parent":           {cause: causeAfter((*batch.Change).AwaitParent)},
		"in doubt":                 {cause: &ledger.Cause{Reason: ledger.ReasonRestored}},
		"probably written":         {cause: &ledger.Cause{Reason: ledger.ReasonRestored, Code: batch.CodeProbablyWritten}},
	}
	for name, tc := range cases {
		t.Run(name, func(t *testing.T) {
			change := batch.Change{Route: counters, Taken: &batch.Taken{Cause: tc.cause}, TableResult: tc.result}

			assert.Equal(t, change.MayMerge(), tc.want)
		})
	}
}
