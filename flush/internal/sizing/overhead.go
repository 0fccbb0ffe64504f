package sizing

import (
	"time"
)

// overhead estimates the fixed cost of a transaction, such as network latency or a statement-level trigger. Its samples
// are slow single-row transactions. Timing varies widely, so it takes two samples to raise the estimate, and several
// fast transactions to reset it.
type overhead struct {
	estimate   time.Duration
	lastSample time.Duration
	sampleAge  int // transactions since lastSample
	fastStreak int // consecutive transactions that were much faster than the estimate
}

func (o *overhead) observe(rows int, took time.Duration) {
	const ( // in transactions
		maxSampleGap  = 10
		maxSampleAge  = 200
		maxFastStreak = 5
	)
	o.sampleAge++
	if took <= o.estimate/4 {
		o.fastStreak++
	} else {
		o.fastStreak = 0
	}
	if rows == 1 && took > maxLockTime {
		if o.sampleAge <= maxSampleGap {
			o.estimate = max(o.estimate, min(took, o.lastSample))
		}
		o.lastSample = took
		o.sampleAge = 0
		return
	}
	if o.sampleAge > maxSampleAge || o.fastStreak > maxFastStreak {
		o.estimate = 0
	}
}
