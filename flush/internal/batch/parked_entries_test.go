package batch

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestIsReasonWaitsRecognizesReleasedWording(t *testing.T) {
	for reason, want := range map[string]bool{
		"its mapping is paused; the worker writes it when the mapping goes on":    true, // release 0.6
		"its mapping is paused; the worker writes it when the mapping is resumed": true, // release 0.7
		lockedRowCause.Reason: false,
	} {
		assert.Equal(t, IsReasonWaits(reason), want, reason)
	}
}

func TestPauseKeepsTheOutcomeOfParkedAndDroppedEntries(t *testing.T) {
	cases := map[string]struct {
		taken Taken
		want  Outcome
	}{
		"valid entry":    {want: Waiting},
		"in doubt":       {taken: Taken{Cause: &ledger.Cause{Reason: ledger.ReasonRestored}}, want: Parked},
		"requested drop": {taken: Taken{Retry: &Retry{IsDrop: true}}, want: Dropped},
	}
	for name, tc := range cases {
		t.Run(name, func(t *testing.T) {
			change := Change{Route: &route.Route{Name: "views"}, Taken: &tc.taken}

			change.AwaitMapping()

			assert.Equal(t, change.Outcome(), tc.want)
		})
	}
}

// Merged increments can only be retried or dropped together.
func TestCauseDecidesWhetherParkedIncrementsMerge(t *testing.T) {
	cases := map[string]struct {
		cause  *ledger.Cause
		result Outcome
		want   bool
	}{
		"locked row":               {result: Waiting, want: true},
		"rejected by the database": {cause: &ledger.Cause{Code: "23514"}, want: true},
		"written":                  {result: Written},
		"row may be inserted":      {result: AwaitsInsert},
		"missing parent":           {cause: &missingParentCause},
		"in doubt":                 {cause: &ledger.Cause{Reason: ledger.ReasonRestored}},
		"probably written":         {cause: &ledger.Cause{Reason: ledger.ReasonRestored, Code: CodeProbablyWritten}},
	}
	for name, tc := range cases {
		t.Run(name, func(t *testing.T) {
			change := Change{Taken: &Taken{Cause: tc.cause}, TableResult: tc.result}

			assert.Equal(t, change.hasMergeableCause(), tc.want)
		})
	}
}
