package retry

import "time"

// A throttle limits how many rejected changes a batch retries. The database doesn't say which row it rejected, so every
// failed retry delays the other changes while a lookup or bisection finds it.
type throttle struct {
	nextQuota     int
	cooldownUntil time.Time
}

// quota returns how many rejected changes a batch may retry now.
func (t *throttle) quota(now time.Time) int {
	if now.Before(t.cooldownUntil) {
		return 0
	}
	return max(t.nextQuota, fewRejected)
}

// recordSuccess raises the quota after a batch has retried some changes without a rejection.
func (t *throttle) recordSuccess(retried int) {
	const growthOnSuccess = 4
	if retried > 0 {
		t.nextQuota = growthOnSuccess * retried
	}
}

// recordFailure scales the quota after a batch with retries had rejections again, so that the next such batch takes
// about targetTime. For example, if 400 retries took a second, the next quota is 100.
func (t *throttle) recordFailure(retried int, took time.Duration, now time.Time) {
	const (
		targetTime         = 250 * time.Millisecond
		negligibleTime     = targetTime / 4
		maxGrowthOnFailure = 2
	)
	if retried == 0 {
		return
	}

	scale := float64(targetTime) / float64(max(took, time.Millisecond))
	scale = min(scale, maxGrowthOnFailure)
	t.nextQuota = int(float64(retried) * scale)

	wasCostly := retried >= fewRejected && took > negligibleTime
	if wasCostly {
		t.cooldownUntil = now.Add(cooldownAfter(took))
	}
}
