package sizing

import (
	"time"
)

// overhead estimates the fixed cost of a transaction, such as network latency or a statement-level trigger. Smaller
// transactions don't reduce that cost, so the sizer adds it to the time that they may take.
//
// A sample is a transaction that is too slow although it has only one change. Timing varies widely, so it takes two
// samples to raise the estimate, and several fast transactions to reset it.
type overhead struct {
	estimate   time.Duration
	lastSample time.Duration
	sampleAge  int // transactions since lastSample
	fastStreak int // consecutive transactions that were much faster than the estimate
}

// These limits are numbers of transactions.
const (
	maxSampleGap  = 10  // two samples confirm each other if they are at most this far apart
	maxSampleAge  = 200 // the estimate is reset if the last sample is older
	maxFastStreak = 5   // the estimate is reset after a longer streak of fast transactions
)

// observe updates the estimate after a transaction has committed.
func (o *overhead) observe(changeCount int, took time.Duration) {
	o.sampleAge++
	if took <= o.estimate/4 {
		o.fastStreak++
	} else {
		o.fastStreak = 0
	}

	isSample := changeCount == 1 && took > maxLockTime
	if isSample {
		o.addSample(took)
	} else if o.isOutdated() {
		o.estimate = 0
	}
}

// addSample raises the estimate to the shorter of this sample and the last one, if that one is recent.
func (o *overhead) addSample(took time.Duration) {
	if o.sampleAge <= maxSampleGap {
		confirmed := min(took, o.lastSample)
		o.estimate = max(o.estimate, confirmed)
	}
	o.lastSample = took
	o.sampleAge = 0
}

func (o *overhead) isOutdated() bool {
	return o.sampleAge > maxSampleAge || o.fastStreak > maxFastStreak
}
