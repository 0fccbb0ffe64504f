package scan

import (
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
)

const (
	// A mapping is watched after minIdlePolls costly polls in a row have found nothing. Each subscription that ends
	// without saving a poll doubles that number, up to maxDoublings times.
	minIdlePolls = 2
	maxDoublings = 8

	// A poll outweighs the probes of one primary if it reads costlyItems per second, or if the load limit delays it and
	// it takes costlyTime.
	costlyItems = 1000
	costlyTime  = 10 * time.Millisecond

	// maxMessages is how many messages a mapping may cause without saving a poll. It is then no longer watched.
	maxMessages = 100

	// repairFactor leaves one in this many polls in place, for changes that Redis doesn't report.
	repairFactor = 60

	// maxSilence is how old the last successful probe may be for a poll to be skipped.
	maxSilence = 3 * time.Second
)

// A pollSummary is what the gate needs to know about a finished scan.
type pollSummary struct {
	began, repairAt time.Time
	isIdle          bool // it was complete, and left no work to the worker or to the next scan
	worth           int  // the number of primaries whose probes it outweighs
	acceptedPartial bool // its key is waiting for a full round; see package recheck
}

// summarize describes a scan, given the schedule that follows it.
func summarize(scan *mappingScan, began time.Time, next *schedule, flushInterval time.Duration) pollSummary {
	period := max(flushInterval, time.Second)
	worth := int(float64(scan.result.Keys+scan.itemsLeft) / (costlyItems * period.Seconds()))
	if cost := next.cooldown.usualCost; job.PollSleepFactor*cost > period {
		worth = max(worth, int(cost/costlyTime))
	}

	ended := next.cooldown.began
	sleep := next.cooldownEnds.Sub(ended)
	if sleep >= DefaultRepairScan {
		worth = 0 // every poll is a repair poll
	}

	// Redis doesn't report that another consumer group has read a stream, so only a poll can trim it promptly.
	hasWork := scan.hasConsumed || scan.untrimmed > 0 || scan.result.Changed+scan.result.Gone+scan.result.Deleted > 0
	return pollSummary{
		began:           began,
		repairAt:        ended.Add(min(repairFactor*sleep, DefaultRepairScan)),
		isIdle:          scan.sawAllKeys() && !hasWork,
		worth:           worth,
		acceptedPartial: scan.acceptedPartial,
	}
}

// A gatedPoll decides whether a mapping is worth watching, and whether its next poll is needed. It does no I/O.
type gatedPoll struct {
	last      pollSummary
	idlePolls int // consecutive costly polls that have found nothing

	isExcluded bool // this server doesn't report all of the mapping's changes in time
	isWatched  bool // the next subscription should cover the mapping
	messages   int  // since the last skipped poll
	setbacks   int  // subscriptions that have ended since then

	changedAt time.Time // the latest message about the mapping, or else the start of the subscription
	heardUpTo time.Time // Redis has reported the changes before this time; zero without a subscription
}

func (p *gatedPoll) recordPoll(poll pollSummary) {
	p.last = poll
	switch {
	case poll.worth == 0, p.isExcluded:
		p.stopWatching()
	case !poll.isIdle:
		p.idlePolls = 0
	default:
		p.idlePolls++
		p.isWatched = p.isWatched || p.idlePolls >= minIdlePolls<<min(p.setbacks, maxDoublings)
	}
}

// countMessage counts any message that the mapping's prefixes have caused, even one about an unrelated key.
func (p *gatedPoll) countMessage() {
	p.messages++
	if p.messages > maxMessages {
		p.backOff()
	}
}

// backOff stops watching the mapping, and postpones the next attempt.
func (p *gatedPoll) backOff() {
	if p.isWatched {
		p.setbacks++
	}
	p.stopWatching()
}

// exclude stops watching the mapping for good.
func (p *gatedPoll) exclude() {
	p.isExcluded = true
	p.stopWatching()
}

func (p *gatedPoll) stopWatching() {
	p.isWatched = false
	p.idlePolls = 0
	p.messages = 0
}

func (p *gatedPoll) recordSkip() {
	p.messages = 0
	p.setbacks = 0
}

// isRedundant reports whether a poll would find nothing, like the last one.
func (p *gatedPoll) isRedundant(now time.Time) bool {
	isSubscribed := now.Sub(p.heardUpTo) < maxSilence
	isUnchanged := p.last.isIdle && p.last.began.After(p.changedAt)
	return isSubscribed && isUnchanged && now.Before(p.last.repairAt)
}
