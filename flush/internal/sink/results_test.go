package sink

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// An entry is retried as a whole, so its first row must roll back if its second one has to wait.
func TestEntryIsCommittedOnlyIfNoneOfItsRowsWaits(t *testing.T) {
	cases := map[string]struct {
		secondRow dialect.Outcome
		ifMissing batch.Outcome
		wantErr   error
	}{
		"unchanged":        {secondRow: dialect.Unchanged},
		"dropped":          {secondRow: dialect.NoRow, ifMissing: batch.Dropped},
		"locked":           {secondRow: dialect.Busy, wantErr: dialect.ErrBusy},
		"not inserted yet": {secondRow: dialect.NoRow, ifMissing: batch.Waiting, wantErr: dialect.ErrBusy},
	}
	for name, tc := range cases {
		t.Run(name, func(t *testing.T) {
			change := &batch.Change{Route: &route.Route{DropsWithoutRow: true}, IfMissing: tc.ifMissing}

			outcome, err := joinOutcomes(change, []dialect.Outcome{dialect.Written, tc.secondRow})

			assert.Equal(t, err, tc.wantErr)
			if tc.wantErr == nil {
				assert.Equal(t, outcome, dialect.Written)
			}
		})
	}
}

func TestEntryRollsBackIfItsMissingRowMayNotBeDropped(t *testing.T) {
	cases := map[string]struct {
		drops    bool
		prospect batch.RowProspect
	}{
		"mapping parks":     {prospect: batch.RowIsGone},
		"row may arrive":    {drops: true, prospect: batch.RowMayArrive},
		"row may be parked": {drops: true, prospect: batch.RowMayBeParked},
	}
	for name, tc := range cases {
		t.Run(name, func(t *testing.T) {
			change := &batch.Change{
				Route:      &route.Route{Mapper: &rows.Mapper{}, DropsWithoutRow: tc.drops},
				Set:        make([][]any, 2),
				MissingRow: tc.prospect,
			}

			_, err := joinOutcomes(change, []dialect.Outcome{dialect.Written, dialect.NoRow})

			assert.ErrorIs(t, err, errLacksRow)
		})
	}
}
