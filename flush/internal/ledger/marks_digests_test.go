package ledger_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// An acknowledgment stores the digest and removes the mark in separate requests, so a scan can run between them.
func TestScanDuringAnAckKeepsTheDigest(t *testing.T) {
	l := newLedger(t)
	l.change("a")
	page := l.wantPage("a")
	digests := []ledger.Digest{{Key: "a", Sum: "abc", Version: page.Marks[0].Version}}

	l.must(l.RecordWritten(t.Context(), firstEpoch, "player", digests))
	_, err := l.RecordScanned(t.Context(), "player", digests)
	l.must(err)
	ack := ledger.NewAck(page)
	ack.RemoveMark(page.Marks[0])
	_, err = l.Acknowledge(t.Context(), firstEpoch, &ack)
	l.must(err)

	l.wantPage()
	got, err := l.ReadDigests(t.Context(), "player", []string{"a"})
	want := []string{"abc"}
	assert.NoError(t, err)
	assert.SliceEqual(t, got, want)
}
