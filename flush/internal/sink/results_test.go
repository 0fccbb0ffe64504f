package sink

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// An entry is retried as a whole, so its first row must roll back if its second one has to wait.
func TestEntryIsCommittedOnlyIfNoneOfItsRowsWaits(t *testing.T) {
	cases := map[string]struct {
		secondRow dialect.Outcome
		outlook   batch.Outlook
		wantErr   error
	}{
		"unchanged":        {secondRow: dialect.Unchanged},
		"dropped":          {secondRow: dialect.NoRow, outlook: batch.Outlook{MayDrop: true}},
		"locked":           {secondRow: dialect.Busy, wantErr: dialect.ErrBusy},
		"not inserted yet": {secondRow: dialect.NoRow, outlook: batch.Outlook{IsBehindInsert: true}, wantErr: dialect.ErrBusy},
	}
	for name, tc := range cases {
		t.Run(name, func(t *testing.T) {
			change := &batch.Change{Route: &route.Route{DropsWithoutRow: true}, Outlook: tc.outlook}

			err := setResult(change, []dialect.Outcome{dialect.Written, tc.secondRow}, retry.Facts{})

			assert.Equal(t, err, tc.wantErr)
			if tc.wantErr == nil {
				assert.True(t, change.AltersRow())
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
				Route:   &route.Route{Mapper: &rows.Mapper{}, DropsWithoutRow: tc.drops},
				Set:     make([][]any, 2),
				Outlook: batch.Outlook{Row: tc.prospect},
			}

			err := setResult(change, []dialect.Outcome{dialect.Written, dialect.NoRow}, retry.Facts{})

			assert.ErrorIs(t, err, errLacksRow)
		})
	}
}
