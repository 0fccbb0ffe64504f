package ledger_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// An acknowledgment stores the digest and removes the mark in separate requests, so a scan can run between them.
func TestScanDuringAnAckKeepsTheDigest(t *testing.T) {
	l := newLedger(t)
	l.change("a")
	page := l.requirePage("a")
	digests := []ledger.Digest{{Key: "a", Sum: "abc", Version: page.Marks[0].Version}}

	require.NoError(t, l.RecordWritten(t.Context(), firstEpoch, "player", digests))
	_, err := l.RecordScanned(t.Context(), "player", digests)
	require.NoError(t, err)
	ack := ledger.NewAck(page)
	ack.RemoveMark(page.Marks[0])
	_, err = l.Acknowledge(t.Context(), firstEpoch, &ack)
	require.NoError(t, err)

	l.requirePage()
	got, err := l.ReadDigests(t.Context(), "player", []string{"a"})
	assert.NoError(t, err)
	assert.SliceEqual(t, got, []string{"abc"})
}
