package locksim

import (
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/lab/oracle"
)

// This file collects the input of oracle.LostLocks. It uses only what the waiters were told and what the server granted,
// so it doesn't depend on how a client keeps a lost lock closed.

// A sighting is what the replies to a waiting owner have said about the lock's holder.
type sighting struct {
	holder string
	ttl    time.Duration // the longest that was reported for this holder

	// hasStray means that a request from before this knowledge may still run, as that of a newcomer would.
	hasStray bool
}

// sees records the reply that the lock has this value and TTL.
func (o *owner) sees(value string, ttl time.Duration) {
	holder := tokenOf(value)
	if strings.HasPrefix(holder, "lost.") { // a placeholder says nothing new about the holder
		return
	}

	if holder != o.seen.holder {
		o.seen = sighting{holder: holder}
	}

	if ttl > o.seen.ttl {
		o.seen.ttl = ttl
		o.seen.hasStray = o.asked > o.answered
	}
}

// loseData empties the server, and records the mutexes that it had.
func (s *server) loseData() {
	s.mu.Lock()
	defer s.mu.Unlock()

	sim := s.sim
	sim.mu.Lock()
	defer sim.mu.Unlock()

	for lock := range sim.grants {
		for token := range s.grants(lock) {
			if sim.owners[ownerID{lock, token}] != nil && slotsOf(token) == 0 && !isTicket(token) {
				sim.lost[lock] = oracle.LostLock{Lock: lock, At: sim.now(), Holder: token}
			}
		}
	}

	s.memory.Flush()
}

// sawGrantAfterLoss records a grant if it is the first since the server lost the lock, and the guarantee covers it. sim.mu
// must be held.
func (sim *simulation) sawGrantAfterLoss(next *owner) {
	loss, isLost := sim.lost[next.lock]
	delete(sim.lost, next.lock)
	if !isLost || !next.waits || sim.hasOtherLossyFault() {
		return
	}

	// Any owner that has asked since may have closed the lock, with what it knew.
	loss.Waiter = next.token
	loss.TTL = longestPromise
	for _, o := range sim.order {
		asks := sim.ran[running{"acquire", o.token}]
		hasAsked := o.lock == next.lock && len(asks) > 0 && asks[len(asks)-1] >= loss.At
		if o != next && (!hasAsked || o.seen.holder == "") {
			continue
		}

		if o.seen.holder != loss.Holder || o.seen.hasStray {
			return
		}

		loss.TTL = min(loss.TTL, o.seen.ttl)
	}

	loss.TTL -= loss.TTL * mostDrift / 1000
	sim.history.lostLocks = append(sim.history.lostLocks, loss)
}

// longestPromise is the TTL up to which a lock stays closed even if its holder seems to have stopped renewing it.
const longestPromise = 10 * time.Second

// hasOtherLossyFault reports whether a fault may have removed the proof of a loss, or a placeholder. sim.mu must be held.
func (sim *simulation) hasOtherLossyFault() bool {
	return sim.happens[evicted]+sim.happens[failover]+sim.happens[setForward]+sim.happens[hurried] > 0
}
