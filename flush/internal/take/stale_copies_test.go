package take

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// A worker that crashes after a retry leaves a stale copy behind, which must not be reported as data loss.
func TestRetryExplainsAMissingParkedEntry(t *testing.T) {
	cases := map[string]struct {
		cause  ledger.Cause
		sweeps []*sweep
		want   bool
	}{
		"invalid value":            {cause: ledger.Cause{Entry: "1"}, want: false},
		"request for the entry":    {cause: ledger.Cause{Entry: "7"}, want: true},
		"request for a summary":    {cause: ledger.Cause{Entry: "1"}, sweeps: []*sweep{{}}, want: true},
		"rejected by the database": {cause: ledger.Cause{Entry: "1", Code: "23503"}, want: true},
		"paused mapping":           {cause: ledger.Cause{Entry: "1", Reason: batch.ReasonWaits}, want: true},
	}
	for name, tc := range cases {
		t.Run(name, func(t *testing.T) {
			consumer := &Consumer{retries: retry.NewQueue(), sweeps: tc.sweeps}
			consumer.retries.AddRequest(ledger.Request{ID: 7})

			assert.Equal(t, consumer.mayHaveBeenRetried(&ledger.Parked{Cause: tc.cause}), tc.want)
		})
	}
}
