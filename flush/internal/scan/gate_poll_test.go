package scan

import (
	"errors"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

var pollTime = time.Date(2000, 1, 1, 10, 0, 0, 0, time.UTC)

func idlePoll() pollSummary {
	return pollSummary{began: pollTime, repairAt: pollTime.Add(time.Minute), isIdle: true, worth: 1}
}

func TestPollIsRedundantOnlyWithoutDoubt(t *testing.T) {
	now := pollTime.Add(10 * time.Second)
	tests := []struct {
		name   string
		change func(p *gatedPoll)
		want   bool
	}{
		{name: "nothing has changed", change: func(*gatedPoll) {}, want: true},
		{name: "change during the poll", change: func(p *gatedPoll) { p.changedAt = pollTime.Add(time.Millisecond) }},
		{name: "change as the poll began", change: func(p *gatedPoll) { p.changedAt = pollTime }},
		{name: "no subscription", change: func(p *gatedPoll) { p.heardUpTo = time.Time{} }},
		{name: "silent subscription", change: func(p *gatedPoll) { p.heardUpTo = now.Add(-3 * time.Second) }},
		{name: "last poll had work", change: func(p *gatedPoll) { p.last.isIdle = false }},
		{name: "repair is due", change: func(p *gatedPoll) { p.last.repairAt = now }},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			p := gatedPoll{last: idlePoll(), changedAt: pollTime.Add(-time.Second), heardUpTo: now.Add(-time.Second)}

			tt.change(&p)

			assert.Equal(t, p.isRedundant(now), tt.want)
		})
	}
}

// pollUntilWatched returns how many idle polls it takes until the mapping is watched.
func pollUntilWatched(p *gatedPoll) (polls int) {
	for ; !p.isWatched; polls++ {
		p.recordPoll(idlePoll())
	}
	return polls
}

func TestExcludedMappingIsNotWatchedAgain(t *testing.T) {
	var p gatedPoll
	polls := pollUntilWatched(&p)

	p.exclude()
	for range polls {
		p.recordPoll(idlePoll())
	}

	assert.False(t, p.isWatched)
}

func TestFloodsPostponeTheNextSubscription(t *testing.T) {
	var p gatedPoll
	for _, want := range []int{2, 4, 8, 16, 32, 64, 128, 256, 512, 512} {
		assert.Equal(t, pollUntilWatched(&p), want)
		for range 500 {
			p.countMessage()
		}
	}

	pollUntilWatched(&p)
	p.recordSkip()
	p.backOff()
	assert.Equal(t, pollUntilWatched(&p), 4, "after a subscription that has saved a poll")
}

func TestSummaryOfAPoll(t *testing.T) {
	const quick, slow = 10 * time.Millisecond, 500 * time.Millisecond
	large := Result{Keys: 5000, Took: quick}
	tests := []struct {
		name      string
		scan      mappingScan
		interval  time.Duration
		wantWorth int
		wantIdle  bool
	}{
		{name: "small", scan: mappingScan{result: Result{Keys: 999, Took: quick}}, wantIdle: true},
		{name: "many keys", scan: mappingScan{result: large}, wantWorth: 5, wantIdle: true},
		{name: "many entries", scan: mappingScan{itemsLeft: 5000}, wantWorth: 5, wantIdle: true},
		{name: "many keys, rarely", scan: mappingScan{result: large}, interval: time.Minute, wantIdle: true},
		{name: "slow walk", scan: mappingScan{result: Result{Took: slow}}, wantWorth: 50, wantIdle: true},
		{name: "rarer than repairs", scan: mappingScan{itemsLeft: 5e6}, interval: time.Hour, wantIdle: true},
		{name: "consumed", scan: mappingScan{hasConsumed: true}},
		{name: "stream kept for another group", scan: mappingScan{untrimmed: 1}},
		{name: "changed", scan: mappingScan{result: Result{Changed: 1}}},
		{name: "gone", scan: mappingScan{result: Result{Gone: 1}}},
		{name: "incomplete", scan: mappingScan{incomplete: true}},
		{name: "failed", scan: mappingScan{err: errors.New("timeout")}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			interval := max(tt.interval, time.Second)
			tt.scan.route = &route.Route{IsPolled: true}
			var next schedule
			next.advance(&tt.scan, interval)

			summary := summarize(&tt.scan, pollTime, &next, interval)

			assert.Equal(t, summary.worth, tt.wantWorth)
			assert.Equal(t, summary.isIdle, tt.wantIdle)
		})
	}
}
