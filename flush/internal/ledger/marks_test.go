package ledger_test

import (
	"testing"
)

// The application can delete or create a key between the look of a scan and its mark.
func TestMarkAgreesWithTheExistenceOfItsKey(t *testing.T) {
	l := newLedger(t)
	l.server.Do(t, "SET", "existing", "1")
	keys := []string{"existing", "missing"}
	_, err := l.MarkChanged(t.Context(), keys)
	l.must(err)
	l.wantPage("existing")
	_, err = l.MarkDeleted(t.Context(), "player", keys)
	l.must(err)
	if marks := l.wantPage(keys...).Marks; marks[0].IsDelete() || !marks[1].IsDelete() {
		t.Errorf("got %+v, want a delete only for the missing key", marks)
	}
}
