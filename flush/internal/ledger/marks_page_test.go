package ledger_test

import (
	"testing"
)

func TestPageHasTheOrderOfTheFirstChanges(t *testing.T) {
	l := newLedger(t)
	l.change("c", "b", "c")
	l.server.Do(t, "SADD", l.keys.Changed, "a") // as an application does in its own transaction

	l.requirePage("c", "b", "a")
}
