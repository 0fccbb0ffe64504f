package ledger_test

import (
	"errors"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestAckKeepsTheMarkOfAKeyThatHasChangedAgain(t *testing.T) {
	l := newLedger(t)
	l.change("a", "b", "c", "d")
	page := l.requirePage("a", "b", "c", "d")
	ack := ledger.NewAck(page)
	ack.RemoveMark(page.Marks[0])
	ack.RemoveMark(page.Marks[1])
	ack.Park(page.Marks[2], ledger.Cause{Reason: "too long"})
	ack.Park(page.Marks[3], ledger.Cause{Reason: "too long"})
	l.change("b", "d")

	counts, err := l.Acknowledge(t.Context(), firstEpoch, &ack)

	assert.NoError(t, err)
	assert.Equal(t, counts, ledger.AckCounts{Parked: 1, Changed: 2})
	l.requirePage("b", "d")
	parked, err := l.GetParked(t.Context(), page.Keys())
	require.NoError(t, err)
	require.Len(t, parked, 1)
	assert.Equal(t, parked[0].Key, "c")
	assert.Equal(t, parked[0].Reason, "too long")
}

func TestOnlyTheLatestEpochAcknowledges(t *testing.T) {
	const laterEpoch = 10
	l := newLedger(t)
	l.change("a")
	page := l.requirePage("a")
	ack := ledger.NewAck(page)
	ack.RemoveMark(page.Marks[0])

	_, err := l.InstallEpoch(t.Context(), laterEpoch)
	require.NoError(t, err)
	for _, epoch := range []int64{laterEpoch - 1, laterEpoch} {
		current, err := l.InstallEpoch(t.Context(), epoch)
		assert.NoError(t, err, epoch)
		assert.Equal(t, current, laterEpoch, epoch)
	}

	if _, err := l.Acknowledge(t.Context(), firstEpoch, &ack); !errors.As(err, new(*ledger.EpochError)) {
		t.Errorf("the former worker got %v, want an EpochError", err)
	}
	l.requirePage("a")

	_, err = l.Acknowledge(t.Context(), laterEpoch, &ack)
	require.NoError(t, err)
	l.requirePage()
}

// Otherwise, a retry would treat the key as merely updated, and its row would never be deleted.
func TestParkingAKeyAgainKeepsItsPendingDelete(t *testing.T) {
	for name, hasParkedDelete := range map[string]bool{"parked delete": true, "parked update": false} {
		t.Run(name, func(t *testing.T) {
			l := newLedger(t)
			l.change("a")
			page := l.requirePage("a")
			mark := page.Marks[0]
			mark.HasParkedDelete = hasParkedDelete
			ack := ledger.NewAck(page)
			ack.Park(mark, ledger.Cause{Reason: "too long", Version: mark.Version})

			_, err := l.Acknowledge(t.Context(), firstEpoch, &ack)
			require.NoError(t, err)

			parked, err := l.GetParked(t.Context(), page.Keys())
			require.NoError(t, err)
			require.Len(t, parked, 1)
			assert.Equal(t, ledger.Mark{Version: parked[0].Version}.IsDelete(), hasParkedDelete)
		})
	}
}
