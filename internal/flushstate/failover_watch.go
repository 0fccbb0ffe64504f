package flushstate

import "time"

// After a planned Sentinel failover, the old primary accepts writes for about 10 s. The worker has usually left it by
// then, so it never sees them. But the new primary refuses to continue the old one's replication stream, and counts that:
// https://redis.io/docs/latest/operate/oss_and_stack/management/replication/
//
// That proves no loss. A replication ping or a Sentinel's hello message also puts the old primary ahead, and a server
// that has restarted or fallen behind the backlog is refused too.

// PossibleLossClause starts the report of what a FailoverWatch has noticed.
const PossibleLossClause = "Redis may have lost its last writes in a failover"

// failoverWatchPeriod is how long after a failover a refused resynchronization is attributed to it.
const failoverWatchPeriod = 2 * FailoverLoss

// A FailoverWatch looks for a former primary that returns with writes that its successor lacks. The zero value is ready to use.
type FailoverWatch struct {
	last Server

	// FailedOverAt is when the latest failover was noticed.
	FailedOverAt time.Time
}

// Observe takes the current state of the primary, and reports whether it may have lost writes since the last call.
func (w FailoverWatch) Observe(s Server, now time.Time) (next FailoverWatch, hasDiverged bool) {
	next = FailoverWatch{last: s}
	switch {
	case s.Stream == w.last.Stream:
		next.FailedOverAt = w.FailedOverAt
		return next, s.RefusedResyncs > w.last.RefusedResyncs && now.Sub(w.FailedOverAt) <= failoverWatchPeriod
	case w.last.Stream != "" && s.FormerStream == w.last.Stream:
		next.FailedOverAt = now
	}

	return next, false
}
