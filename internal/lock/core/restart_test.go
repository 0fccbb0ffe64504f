package core_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
)

func TestRenewNowRepeatsRenewalThatWasInFlight(t *testing.T) {
	watchdog, lease := newWatchdog(noMaxHold)
	assertTickRenews(t, watchdog, at(renewInterval), lease)

	watchdog.RenewNow(at(renewInterval + 1))
	assertTickRenews(t, watchdog, at(renewInterval+1))
	watchdog.Renewal(lease, terms, at(renewInterval), at(renewInterval+2), core.Renewed)

	assertTickRenews(t, watchdog, at(renewInterval+2), lease)
}
