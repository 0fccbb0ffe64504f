package take

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestSweepCoversOnlyTheEntriesOfItsRequest(t *testing.T) {
	const lastID = 10
	const ownKey = "lockkeeper_parked" // the summary of a removed mapping's entries
	cases := map[string]struct {
		key                 string
		record              dialect.ParkedEntry
		wantRetry, wantDrop bool
	}{
		"parked before the request": {key: ownKey, record: dialect.ParkedEntry{ID: lastID}, wantRetry: true, wantDrop: true},
		"parked after the request":  {key: ownKey, record: dialect.ParkedEntry{ID: lastID + 1}},
		"waiting":                   {key: ownKey, record: dialect.ParkedEntry{Waits: true}},
		"in doubt":                  {key: ownKey, record: dialect.ParkedEntry{Reason: ledger.ReasonRestored}, wantDrop: true},
		"another summary":           {key: "views:{id}"},
	}
	for name, tc := range cases {
		t.Run(name, func(t *testing.T) {
			consumer := &Consumer{job: &job.Job{}}
			retry := &sweep{Key: tc.key, lastID: lastID}
			drop := &sweep{Key: tc.key, IsDrop: true, lastID: lastID}

			assert.Equal(t, consumer.sweepCovers(retry, &tc.record), tc.wantRetry, "retry")
			assert.Equal(t, consumer.sweepCovers(drop, &tc.record), tc.wantDrop, "drop")
		})
	}
}
