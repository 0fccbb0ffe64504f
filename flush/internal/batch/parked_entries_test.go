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

func TestIsReasonWaitsRecognizesReleasedWording(t *testing.T) {
	for reason, want := range map[string]bool{
		"its mapping is paused; the worker writes it when the mapping goes on":                    true, // release 0.6
		"its mapping is paused; the worker writes it when the mapping is resumed":                 true, // release 0.7
		"another transaction has locked its row or table; the worker writes it when that is free": false,
	} {
		assert.Equal(t, batch.IsReasonWaits(reason), want, reason)
	}
}

// Merged increments can only be retried or dropped together.
func TestCauseDecidesWhetherParkedIncrementsMerge(t *testing.T) {
	counters := &route.Route{
		Take:   true,
		Mapper: &rows.Mapper{},
		Table:  &dialect.Table{Columns: []dialect.Column{{Merge: value.Add}}},
	}
	parked := func(why batch.Why, code string) batch.Fate {
		return batch.Fate{Action: batch.Park, Why: why, Cause: &ledger.Cause{Code: code}}
	}
	cases := map[string]struct {
		fate batch.Fate
		want bool
	}{
		"locked row":               {fate: batch.Fate{Action: batch.Wait, Why: batch.LockedRow}, want: true},
		"rejected by the database": {fate: parked(batch.InvalidValue, "23514"), want: true},
		"no row to update":         {fate: parked(batch.MissingRow, ""), want: true},
		"written":                  {fate: batch.Fate{Action: batch.Write}},
		"behind another entry":     {fate: batch.Fate{Action: batch.Wait, Why: batch.BehindEntry}},
		"row may be inserted":      {fate: batch.Fate{Action: batch.Wait, Why: batch.MissingRow}},
		"missing parent":           {fate: batch.Fate{Action: batch.Wait, Why: batch.MissingParent}},
		"in doubt":                 {fate: parked(batch.InDoubt, "")},
		"probably written":         {fate: parked(batch.InDoubt, batch.CodeProbablyWritten)},
	}
	for name, tc := range cases {
		t.Run(name, func(t *testing.T) {
			change := batch.Change{Route: counters, Taken: &batch.Taken{}}
			change.Assign(tc.fate)

			assert.Equal(t, change.MayMerge(), tc.want)
		})
	}
}
