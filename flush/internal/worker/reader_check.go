package worker

import (
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
)

// A checkRecord describes the last check, from which the reader decides when the next one is due.
type checkRecord struct {
	endedAt     time.Time
	failedSince bool // a pass has failed since then

	// A command such as drain raises the scan request number, say to 8, and waits for the worker to report 8 back.
	// answeredRequest becomes 8 when a check has run. It never decreases, even if the number in Redis does.
	answeredRequest int64
}

// A checkPolicy reports whether a check must run before the next batch, given the current control hash.
// reader.isCheckRequired asks for one only if writing would otherwise be unsafe. reader.isCheckDue also asks for
// the routine ones: periodic checks, and those that a drain or a standby is waiting for.
type checkPolicy func(ledger.Control) bool

// recordCheck notes that a check has succeeded.
func (rd *reader) recordCheck(check checkRecord) { rd.lastCheck = check }

// answeredRequest returns the highest scan request that a check has answered.
func (rd *reader) answeredRequest() int64 { return rd.lastCheck.answeredRequest }

// isCheckRequired reports whether it is unsafe to write a batch without a check.
func (rd *reader) isCheckRequired(control ledger.Control) bool {
	return rd.lastCheck.failedSince ||
		rd.tracker.IsDue(control) || // Redis may have returned to an earlier state
		rd.reviewer.IsDue(control) // the recorded mappings or their pauses have changed since the last review
}

// isCheckDue reports whether a required or routine check should run before the next batch.
func (rd *reader) isCheckDue(control ledger.Control) bool {
	return rd.isCheckRequired(control) ||
		time.Since(rd.lastCheck.endedAt) >= job.CheckInterval ||
		control.ScanRequest() > rd.lastCheck.answeredRequest || // a new scan request also asks for a check
		rd.tracker.IsChallenged(control) // a standby is waiting to verify that it reaches the same database
}
