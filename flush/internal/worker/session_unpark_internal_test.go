package worker

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestParkedCleanupRestsOnlyAfterACleanLap(t *testing.T) {
	firstPage := ledger.ParkedCheck{Records: 500, Next: "7"}
	lastPage := ledger.ParkedCheck{Records: 100}
	tests := []struct {
		name        string
		event       ledger.ParkedCheck
		scanRequest int64
	}{
		{name: "removal", event: ledger.ParkedCheck{Records: 500, Next: "7", Removed: make([]ledger.Parked, 1)}},
		{name: "scan request", event: firstPage, scanRequest: 1},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			cleanup := parkedCleanup{cleanLaps: 10}

			assert.Equal(t, cleanup.advance(tt.event, tt.scanRequest), 0)
			assert.Equal(t, cleanup.advance(lastPage, tt.scanRequest), 0, "the end of the partial lap")
			assert.Equal(t, cleanup.advance(firstPage, tt.scanRequest), 0)
			assert.Equal(t, cleanup.advance(lastPage, tt.scanRequest), 2*time.Second, "the end of the clean lap")
			assert.Equal(t, cleanup.advance(firstPage, tt.scanRequest), 10*time.Second)
		})
	}
}

func TestParkedCleanupRestsLongerAfterEntries(t *testing.T) {
	cleanup := parkedCleanup{cleanLaps: 10}

	rest := cleanup.advance(ledger.ParkedCheck{Records: 100, Entries: 100}, 0)

	assert.Equal(t, rest, 8*time.Second)
}
