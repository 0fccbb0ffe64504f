package core

import "time"

// A grant is the primary's word that a process has a lock. A client that waits for replicas gives the lock back if they
// do not confirm it. This file tells whether calls wait for that reason, and not because of another holder.

// Unconfirmed records the grants of one lock that a process has got since the replicas last confirmed one. They keep
// the other calls of the process waiting, but no call works under them. The zero value is ready.
type Unconfirmed struct {
	open    int           // grants that wait for the replicas now
	changed Instant       // when one last began or ended to wait
	waited  time.Duration // for how long at least one has waited, up to changed
	hasLack bool          // the replicas have had their time for one, and have not confirmed it
}

// Begin records that a grant begins to wait for the replicas.
func (u *Unconfirmed) Begin(now Instant) {
	u.waited = u.Waited(now)
	u.changed = now
	u.open++
}

// Confirmed records that the replicas have a grant.
func (u *Unconfirmed) Confirmed(now Instant) { *u = Unconfirmed{open: u.open - 1, changed: now} }

// CutOff records that a grant is given back before any answer could have come. Its time does not count.
func (u *Unconfirmed) CutOff(now Instant) {
	u.open--
	u.changed = now
}

// Failed records that a grant is given back. isLack is false if that alone is too little to blame the replicas.
func (u *Unconfirmed) Failed(now Instant, isLack bool) {
	u.waited = u.Waited(now)
	u.changed = now
	if isLack {
		u.hasLack = true
	}
	u.open--
}

// Waited returns for how long grants have waited in vain.
func (u *Unconfirmed) Waited(now Instant) time.Duration {
	if u.open == 0 {
		return u.waited
	}
	return u.waited + now.Sub(u.changed)
}

// IsOutage reports whether the replicas are why calls wait now. Under overload each grant has only a moment for them,
// so it is enough that these moments add up to patience. A grant that went back more than recent ago explains nothing.
func (u *Unconfirmed) IsOutage(now Instant, patience, recent time.Duration) bool {
	blamesReplicas := u.hasLack || u.Waited(now) >= patience
	isRecent := u.open > 0 || now.Sub(u.changed) < recent
	return blamesReplicas && isRecent
}
