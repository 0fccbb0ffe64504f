package lockproto_test

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

const (
	counterOfA = "{a}:lk-fence"
	queueOfA   = "{a}:lk-line"
	waitersOfA = "{a}:lk-places"

	oldEntry = "1:4000:0:" // the queue entry of a poll that was long ago
)

// ageCounter leaves the counter with the TTL that it has in a snapshot from a minute ago.
var ageCounter = []string{"EXPIRE", counterOfA, "3540"}

// watch makes bob wait for the lock "a", and returns his next poll, which would close the lock for a day.
func (rr *realRedis) watch(holder lockproto.Hold) lockproto.Acquire {
	poll := lockproto.Acquire{Keys: mutex("a"), Owner: bob, TTL: hour, Position: onlyPosition}
	reply := rr.acquire(poll)
	poll.Seen = core.Sighting{
		Owner: holder.Owner, Fence: holder.Fence, CloseFor: 24 * time.Hour,
		PositionExpiry: reply.ServerTime + leaseTerms.PositionTTL().Microseconds(),
	}
	return poll
}

func TestPollClosesLockOnlyWithProofOfLoss(t *testing.T) {
	const placeholder, earlierHolder = "lost.ann.1", "lk1:cyd.1:7:7:"
	type commands = [][]string
	tests := []struct {
		name      string
		changes   commands
		wantOwner string
		wantHours int64
	}{
		{name: "nothing is lost", wantOwner: "ann.1", wantHours: 1},
		{name: "the lock has expired", changes: commands{{"DEL", "a"}}, wantOwner: "bob.1", wantHours: 1},
		{name: "the queue entry is missing", changes: commands{{"DEL", "a", waitersOfA}}, wantOwner: "bob.1", wantHours: 1},
		{name: "only the counter was evicted", changes: commands{{"DEL", counterOfA}}, wantOwner: "ann.1", wantHours: 1},
		{name: "all data is lost", changes: commands{{"FLUSHDB"}}, wantOwner: placeholder, wantHours: 24},
		{name: "the snapshot predates the grant", changes: commands{{"DEL", "a"}, {"SET", counterOfA, "7"}}, wantOwner: placeholder, wantHours: 24},
		{
			name:    "the snapshot has an earlier holder",
			changes: commands{{"SET", "a", earlierHolder}, {"SET", counterOfA, "7"}}, wantOwner: placeholder, wantHours: 24,
		},
		{
			name:    "the lock has expired in the snapshot",
			changes: commands{{"DEL", "a"}, {"HSET", waitersOfA, "bob.1", oldEntry}}, wantOwner: placeholder, wantHours: 24,
		},
		{
			name:    "the lock and the queue have expired in the snapshot",
			changes: commands{{"DEL", "a", waitersOfA}, ageCounter}, wantOwner: placeholder, wantHours: 24,
		},
		{name: "only the queue has expired in the snapshot", changes: commands{{"DEL", waitersOfA}, ageCounter}, wantOwner: "ann.1", wantHours: 24},
		{name: "the snapshot lacks a renewal", changes: commands{{"HSET", waitersOfA, "bob.1", oldEntry}}, wantOwner: "ann.1", wantHours: 24},
		{
			name:    "another waiter has closed it for an earlier holder",
			changes: commands{{"SET", "a", "lk1:lost.cyd.1:7:7:", "EX", "60"}}, wantOwner: placeholder, wantHours: 24,
		},
		{name: "another program has it", changes: commands{{"FLUSHDB"}, {"SET", "a", "other", "EX", "3600"}}, wantOwner: "", wantHours: 1},
	}

	s := startRedis(t)
	for _, tt := range tests {
		s.run(tt.name, func(t *testing.T, s *realRedis) {
			holder := s.mustAcquire(mutex("a"), ann)
			poll := s.watch(holder)
			for _, command := range tt.changes {
				s.Do(t, command...)
			}

			s.acquire(poll)

			assert.Equal(t, s.value("a").Owner, tt.wantOwner)
			assert.Equal(t, s.hoursLeft("a"), tt.wantHours)
			if tt.wantOwner != "" {
				assert.GreaterOrEqual(t, uint64(script.Number(s.Do(t, "GET", counterOfA))), holder.Fence)
			}
		})
	}
}

func TestPollExtendsPlaceholderOfWaiterThatSawShorterTTL(t *testing.T) {
	s := startRedis(t)
	poll := s.watch(s.mustAcquire(mutex("a"), ann))
	brief := poll
	brief.Seen.CloseFor = time.Hour
	s.Do(t, "FLUSHDB")
	s.acquire(brief)

	s.acquire(poll)

	assert.Equal(t, s.hoursLeft("a"), 24)
}

func TestReleaseBeforePollRemovesProofInSnapshot(t *testing.T) {
	s := startRedis(t)
	holder := s.mustAcquire(mutex("a"), ann)
	poll := s.watch(holder)
	s.Do(t, "DEL", "a")
	s.Do(t, "HSET", waitersOfA, "bob.1", oldEntry)
	s.Do(t, ageCounter...)

	reply := must(lockproto.ReadRelease(s.send(lockproto.Release{Keys: mutex("a"), Owner: ann, UsedFence: holder.Fence}.Encode(scripts))))

	assert.False(t, reply.IsReleased, "the release must report the loss")
	assert.Equal(t, s.acquire(poll).Outcome, lockproto.Granted)
}

func TestEarlierHoldersReleaseLeavesLockClosed(t *testing.T) {
	s := startRedis(t)
	poll := s.watch(s.mustAcquire(mutex("a"), ann))
	late := lockproto.Release{Keys: mutex("a"), Owner: cyd, UsedFence: staleFence}.Encode(scripts)
	s.Do(t, "FLUSHDB")

	s.send(late)
	s.acquire(poll)
	s.send(late)

	assert.Equal(t, s.value("a").Owner, "lost.ann.1")
}

// Release 0.17 adds two fields without a queue position when it closes a lock.
func TestReleaseReopensLockThatPreviousVersionClosed(t *testing.T) {
	s := startRedis(t)
	holder := s.mustAcquire(mutex("a"), ann)
	poll := s.watch(holder)
	s.Do(t, "FLUSHDB")
	s.acquire(poll)
	s.Do(t, "HSET", waitersOfA, "ann.1", "", "lost.ann.1", "")

	s.send(lockproto.Release{Keys: mutex("a"), Owner: ann, UsedFence: holder.Fence}.Encode(scripts))

	assert.Equal(t, s.acquire(poll).Outcome, lockproto.Granted)
}

func TestShorterFenceTTLIsNoProofOfLoss(t *testing.T) {
	brief := lockproto.Load(lockproto.Settings{FenceTTL: time.Minute})
	tests := []struct {
		name          string
		hasLaterGrant bool
	}{
		{name: "the holder's release rewrites the counter"},
		{name: "a later grant overwrites the counter", hasLaterGrant: true},
	}

	s := startRedis(t)
	for _, tt := range tests {
		s.run(tt.name, func(t *testing.T, s *realRedis) {
			holder := lockproto.Hold{Owner: ann, Fence: staleFence}
			s.Do(t, "SET", "a", ann+"7:7:")
			poll := s.watch(holder)
			s.Do(t, "DEL", queueOfA, waitersOfA) // as a handoff does for a stalled waiter

			s.send(lockproto.Release{Keys: mutex("a"), Owner: ann, UsedFence: holder.Fence}.Encode(brief))
			if tt.hasLaterGrant {
				s.send(lockproto.Acquire{Keys: mutex("a"), Owner: cyd, TTL: hour}.Encode(brief))
				s.send(lockproto.Release{Keys: mutex("a"), Owner: cyd}.Encode(brief))
			}

			assert.Equal(t, s.acquire(poll).Outcome, lockproto.Granted)
		})
	}
}
