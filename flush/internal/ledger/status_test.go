package ledger_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestFutureReportShowsNoLiveWorker(t *testing.T) {
	t.Parallel()
	l := newLedger(t)
	publishedAt := time.Now().Add(8 * time.Hour).UnixMicro()
	l.server.Do(t, "HSET", l.keys.Members, "dead", fmt.Sprint(publishedAt, ` {"ready":true}`))

	status, err := l.ReadStatus(t.Context())
	require.NoError(t, err)
	assert.Len(t, status.Reports, 1)
	assert.False(t, status.HasReadyWorker())

	reports, err := l.ExchangeReports(t.Context(), "live", "{}", time.Minute)
	require.NoError(t, err)
	assert.Len(t, reports, 1, "a live worker deletes the report")
}
