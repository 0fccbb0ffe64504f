package core

import "time"

// A grant is the primary's confirmation that a process holds a lock. A client that waits for replicas releases the lock
// if they don't confirm it too. This file determines whether that, rather than another holder, is why calls are waiting.

// Unconfirmed records the grants of one lock that a process has received since the replicas last confirmed one. They
// block the process's other calls, but no work runs under them. The zero value is ready to use.
type Unconfirmed struct {
	open    int           // grants currently waiting for the replicas
	changed Instant       // when a grant last started or stopped waiting
	waited  time.Duration // total time with at least one grant waiting, up to changed
	hasLack bool          // the replicas failed to confirm a grant in the time allowed
}

// Begin records that a grant begins to wait for the replicas.
func (u *Unconfirmed) Begin(now Instant) {
	u.waited = u.Waited(now)
	u.changed = now
	u.open++
}

// Confirmed records that the replicas have confirmed a grant.
func (u *Unconfirmed) Confirmed(now Instant) { *u = Unconfirmed{open: u.open - 1, changed: now} }

// CutOff records that a grant is released before any reply could have arrived. Its waiting time does not count.
func (u *Unconfirmed) CutOff(now Instant) {
	u.open--
	u.changed = now
}

// Failed records that an unconfirmed grant is released. isLack is false if that alone doesn't prove a replica outage.
func (u *Unconfirmed) Failed(now Instant, isLack bool) {
	u.waited = u.Waited(now)
	u.changed = now
	u.hasLack = u.hasLack || isLack
	u.open--
}

// Waited returns how long grants have waited without confirmation.
func (u *Unconfirmed) Waited(now Instant) time.Duration {
	if u.open == 0 {
		return u.waited
	}

	return u.waited + now.Sub(u.changed)
}

// IsOutage reports whether calls are currently waiting because of the replicas. Under overload, each grant waits only
// briefly for them, so it is enough that these waits add up to timeout. A grant released more than recent ago is no
// evidence of a current outage.
func (u *Unconfirmed) IsOutage(now Instant, timeout, recent time.Duration) bool {
	blamesReplicas := u.hasLack || u.Waited(now) >= timeout
	isRecent := u.open > 0 || now.Sub(u.changed) < recent
	return blamesReplicas && isRecent
}
