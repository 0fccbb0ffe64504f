package lockproto_test

import (
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func (rr *realRedis) dump() any { return rr.send(lockproto.Request{Script: dumpKeys}) }

func renewal(h lockproto.Hold, ttl lockproto.Millis) *lockproto.Renew {
	r := new(lockproto.Renew)
	r.Add(h, ttl)
	return r
}

// renewKeyByKey calls before ahead of each step, with the step's name.
func (rr *realRedis) renewKeyByKey(h lockproto.Hold, ttl lockproto.Millis, before func(step string)) core.Outcome {
	h.Fence = 0
	reply := must(renewal(h, ttl).SendKeyByKey(func(r lockproto.Request) (any, error) {
		before(r.Args[0])
		return rr.send(r), nil
	}))
	return must(lockproto.ReadRenew(reply, 1))[0]
}

func TestStaleRequestsChangeNothing(t *testing.T) {
	const minute = "60000"
	s := startRedis(t)
	for name, tt := range map[string]struct {
		keys     *lockproto.Keys
		holders  []string
		stranger string
	}{
		"mutex":      {keys: mutex("a"), holders: []string{ann}, stranger: cyd},
		"one sharer": {keys: shared("b"), holders: []string{annOf2}, stranger: bobOf2},
		"group":      {keys: shared("c"), holders: []string{annOf2, bobOf2}, stranger: "lk1:cyd.1~2:"},
	} {
		s.run(name, func(t *testing.T, s *realRedis) {
			keys := tt.keys
			var hold lockproto.Hold
			for _, owner := range tt.holders {
				hold = s.mustAcquire(keys, owner)
			}
			other := lockproto.Hold{Keys: keys, Owner: tt.stranger, Slot: hold.Slot}
			raise := lockproto.Raise{Keys: keys, Owner: other.Owner, TTL: day, AboveFence: highFence}
			transfer := lockproto.Transfer{Keys: keys, From: other.Owner, To: bob, TTL: day}
			lateAcquire := lockproto.Acquire{Keys: keys, Owner: hold.Owner, TTL: day, NotAfter: 1}
			lateTransfer := lockproto.Transfer{Keys: keys, From: hold.Owner, To: other.Owner, TTL: day, NotAfter: 1}
			before := s.dump()

			for what, request := range map[string]lockproto.Request{
				"another owner's release":  lockproto.Release{Keys: keys, Owner: other.Owner}.Encode(scripts),
				"another owner's renewal":  renewal(other, day).Encode(),
				"another owner's raise":    raise.Encode(scripts),
				"another owner's transfer": transfer.Encode(scripts),
				"a shorter renewal":        renewal(hold, minute).Encode(),
				"a late acquire":           lateAcquire.Encode(scripts),
				"a late transfer":          lateTransfer.Encode(scripts),
			} {
				s.send(request)
				assert.Equal(t, s.dump(), before, "after "+what)
			}

			if renewal(hold, day).IsForOneSharer() {
				assert.Equal(t, s.renewKeyByKey(other, day, func(string) {}), core.NotOurs)
				assert.Equal(t, s.renewKeyByKey(hold, minute, func(string) {}), core.Renewed)
				assert.Equal(t, s.dump(), before, "after renewals key by key")
			}
		})
	}
}

// Other holders keep the keys of a group alive, so the scripts must check the expiry of each hold themselves.
func TestExpiredHoldInAGroupStaysLost(t *testing.T) {
	ends, holders := core.GroupKeys("{a}:lk-line")
	s := startRedis(t)
	s.mustAcquire(shared("a"), annOf2)
	hold := s.mustAcquire(shared("a"), bobOf2)

	// Move the expiry of Bob's hold into the past.
	_, withoutEnd, _ := strings.Cut(s.Do(t, "HGET", holders, "bob.1~2").(string), ":")
	s.Do(t, "HSET", holders, "bob.1~2", "1:"+withoutEnd)
	s.Do(t, "ZADD", ends, "1", "bob.1~2")
	before := s.dump()

	assert.Equal(t, must(lockproto.ReadRenew(s.send(renewal(hold, day).Encode()), 1))[0], core.NotOurs)
	assert.Equal(t, s.renewKeyByKey(hold, day, func(string) {}), core.NotOurs)
	assert.Equal(t, s.dump(), before)
}

func TestRenewalKeyByKeyDetectsANewGroup(t *testing.T) {
	s := startRedis(t)
	s.mustAcquire(shared("a"), annOf2)
	hold := s.mustAcquire(shared("a"), bobOf2)

	outcome := s.renewKeyByKey(hold, day, func(step string) {
		if step == "lock" {
			s.Do(t, "DEL", "a")
			s.mustAcquire(shared("a"), "lk1:cyd.1~2:")
			s.mustAcquire(shared("a"), "lk1:cyd.2~2:")
		}
	})

	assert.Equal(t, outcome, core.NotOurs)
	assert.Equal(t, s.hoursLeft("a"), 1, "the new group must keep its TTL")
}
