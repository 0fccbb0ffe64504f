package lockproto_test

import (
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestUsualPollTakesShortPath(t *testing.T) {
	s := startRedis(t)
	holder := s.mustAcquire(mutex("a"), ann)

	for { // until two polls fall into the same period
		poll := s.watch(holder)
		lastPoll := time.UnixMicro(poll.Seen.PositionExpiry).Add(-leaseTerms.PositionTTL())
		s.Do(t, "CONFIG", "RESETSTAT")

		reply := s.acquire(poll)
		if time.UnixMicro(reply.ServerTime).Unix()/10 != lastPoll.Unix()/10 {
			continue
		}

		expiry, _, _ := strings.Cut(s.Do(t, "HGET", waitersOfA, "bob.1").(string), ":")
		assert.Equal(t, reply.Outcome, lockproto.Held)
		assert.Equal(t, script.Number(expiry), reply.ServerTime+leaseTerms.PositionTTL().Microseconds())
		assert.False(t, strings.Contains(s.Do(t, "INFO", "commandstats").(string), "cmdstat_zadd"), "the poll took the long path")
		return
	}
}

func TestPollRewritesEntryWithNewTerms(t *testing.T) {
	shortTerms := core.Terms{TTL: 2 * time.Second, Margin: time.Second / 5}
	tests := []struct {
		name       string
		label      string
		position   lockproto.QueuePosition
		wantSuffix string
	}{
		{name: "label", label: "second", position: onlyPosition, wantSuffix: ":0:second"},
		{name: "TTL", position: lockproto.NewQueueTerms(shortTerms, 1, "wake:").For(notSubscribed), wantSuffix: ":2000:0:"},
		{name: "subscription", position: lockproto.NewQueueTerms(leaseTerms, 1, "wake:").For(true), wantSuffix: ":5:wake:"},
	}

	s := startRedis(t)
	for _, tt := range tests {
		s.run(tt.name, func(t *testing.T, s *realRedis) {
			poll := s.watch(s.mustAcquire(mutex("a"), ann))
			poll.Label = tt.label
			poll.Position = tt.position

			s.acquire(poll)

			entry := s.Do(t, "HGET", waitersOfA, "bob.1").(string)
			assert.True(t, strings.HasSuffix(entry, tt.wantSuffix), entry)
		})
	}
}
