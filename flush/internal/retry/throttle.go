package retry

import "time"

// cooldownFactor is the ratio of the pause after failed work to the time that the work took. It limits such work to a
// quarter of the worker's time.
const cooldownFactor = 3

// A throttle limits how many rejected rows a batch retries. The database doesn't say which row it rejected, so every
// failed retry delays the other rows while a lookup or bisection finds it.
type throttle struct {
	nextQuota   int
	pausedUntil time.Time
}

// quota returns how many rejected rows a batch may retry now.
func (t *throttle) quota(now time.Time) int {
	if now.Before(t.pausedUntil) {
		return 0
	}
	return max(t.nextQuota, fewRejected)
}

// observe adjusts the quota after a batch has retried some rows. The quota grows if the batch succeeded. If it had
// rejected rows again (failed), the quota is scaled so that the next such batch takes about targetTime.
func (t *throttle) observe(retried int, failed bool, took time.Duration, now time.Time) {
	const (
		targetTime         = 250 * time.Millisecond
		negligibleTime     = targetTime / 4
		growthOnSuccess    = 4
		maxGrowthOnFailure = 2
	)
	if retried == 0 {
		return
	}
	if !failed {
		t.nextQuota = growthOnSuccess * retried
		return
	}
	toTarget := float64(targetTime) / float64(max(took, time.Millisecond))
	t.nextQuota = int(float64(retried) * min(toTarget, maxGrowthOnFailure))
	if retried >= fewRejected && took > negligibleTime {
		t.pausedUntil = now.Add(cooldownFactor * took)
	}
}
