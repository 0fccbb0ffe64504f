package replication

import (
	"sync"
	"time"
)

// Only the leader of a failover knows that it has promoted a replica. If it doesn't respond, the other Sentinels still list
// that replica as a candidate that lacks the write, unless it has "replica-announced no". The only sign of its promotion is
// then that it has left the primary, as a dead replica does too. Within maxSilence, the other Sentinels either hear of the
// failover or consider its leader down.

// hiddenAddr stands for the address of a replica that the Sentinels don't list.
const hiddenAddr = "with replica-announced no"

// A departureWatch notices when an unlisted replica leaves the primary. It is safe for concurrent use.
type departureWatch struct {
	mu      sync.Mutex
	missing int       // the unlisted replicas that were disconnected at the last write
	leftAt  time.Time // when one was first missed; zero once all Sentinels have denied a failover
}

// mayBePromoted reports whether a Sentinel that is missing from views may just have promoted an unlisted replica of p.
func (d *departureWatch) mayBePromoted(p Primary, views Views) bool {
	missing := 0
	for _, v := range views.latest() {
		hidden := int(v.Primary.number("num-slaves")) - len(v.Replicas)
		missing = max(missing, min(hidden, hidden+CountUp(v.Replicas)-len(p.Replicas)))
	}

	d.mu.Lock()
	defer d.mu.Unlock()

	if !views.Partial() {
		d.leftAt = time.Time{}
	} else if missing > d.missing {
		d.leftAt = time.Now()
	}

	d.missing = missing
	return missing > 0 && time.Since(d.leftAt) < maxSilence
}
