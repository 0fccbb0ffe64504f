package lockproto_test

import (
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
)

func (s *server) dump() any { return s.send(lockproto.Request{Script: dumpKeys}) }

func renewal(h lockproto.Hold, ttl lockproto.Millis) *lockproto.Renew {
	r := new(lockproto.Renew)
	r.Add(h, ttl)
	return r
}

// renewKeyByKey calls before ahead of each step, with the step's name.
func (s *server) renewKeyByKey(h lockproto.Hold, ttl lockproto.Millis, before func(step string)) core.Outcome {
	h.Fence = 0
	reply := must(renewal(h, ttl).SendKeyByKey(func(r lockproto.Request) (any, error) {
		before(r.Args[0])
		return s.send(r), nil
	}))
	return must(lockproto.ReadRenew(reply, 1))[0]
}

func TestStaleRequestsChangeNothing(t *testing.T) {
	s := start(t)
	for kind, lock := range map[string]struct {
		keys     *lockproto.Keys
		holders  []string
		stranger string
	}{
		"mutex":      {mutex("a"), []string{ann}, cyd},
		"one sharer": {shared("b"), []string{annOf2}, bobOf2},
		"group":      {shared("c"), []string{annOf2, bobOf2}, "lk1:cyd.1~2:"},
	} {
		keys := lock.keys
		var hold lockproto.Hold
		for _, owner := range lock.holders {
			hold = s.take(keys, owner)
		}
		other := lockproto.Hold{Keys: keys, Owner: lock.stranger, Slot: hold.Slot}
		before := s.dump()
		for what, r := range map[string]lockproto.Request{
			"another owner's release":  lockproto.Release{Keys: keys, Owner: other.Owner}.Encode(scripts),
			"another owner's renewal":  renewal(other, day).Encode(),
			"another owner's raise":    lockproto.Raise{Keys: keys, Owner: other.Owner, TTL: day, AboveFence: 4e15}.Encode(scripts),
			"another owner's transfer": lockproto.Transfer{Keys: keys, From: other.Owner, To: bob, TTL: day}.Encode(scripts),
			"a shorter renewal":        renewal(hold, "60000").Encode(),
			"a late acquire":           lockproto.Acquire{Keys: keys, Owner: hold.Owner, TTL: day, NotAfter: 1}.Encode(scripts),
			"a late transfer":          lockproto.Transfer{Keys: keys, From: hold.Owner, To: other.Owner, TTL: day, NotAfter: 1}.Encode(scripts),
		} {
			s.send(r)
			want(t, kind+", after "+what, s.dump(), before)
		}
		if renewal(hold, day).IsForOneSharer() {
			want(t, kind+", another owner", s.renewKeyByKey(other, day, func(string) {}), core.NotOurs)
			want(t, kind+", a shorter TTL", s.renewKeyByKey(hold, "60000", func(string) {}), core.Renewed)
			want(t, kind+", after renewals key by key", s.dump(), before)
		}
	}
}

// Other holders keep the keys of a group alive, so the scripts must check the expiry of each hold themselves.
func TestExpiredHoldInAGroupStaysLost(t *testing.T) {
	ends, holders := core.GroupKeys("{a}:lk-line")
	s := start(t)
	s.take(shared("a"), annOf2)
	hold := s.take(shared("a"), bobOf2)
	_, withoutEnd, _ := strings.Cut(s.Do(t, "HGET", holders, "bob.1~2").(string), ":")
	s.Do(t, "HSET", holders, "bob.1~2", "1:"+withoutEnd)
	s.Do(t, "ZADD", ends, "1", "bob.1~2")
	before := s.dump()
	want(t, "a renewal", must(lockproto.ReadRenew(s.send(renewal(hold, day).Encode()), 1))[0], core.NotOurs)
	want(t, "a renewal key by key", s.renewKeyByKey(hold, day, func(string) {}), core.NotOurs)
	want(t, "the keys", s.dump(), before)
}

func TestRenewalKeyByKeyDetectsANewGroup(t *testing.T) {
	s := start(t)
	s.take(shared("a"), annOf2)
	outcome := s.renewKeyByKey(s.take(shared("a"), bobOf2), day, func(step string) {
		if step == "lock" {
			s.Do(t, "DEL", "a")
			s.take(shared("a"), "lk1:cyd.1~2:")
			s.take(shared("a"), "lk1:cyd.2~2:")
		}
	})
	want(t, "the outcome", outcome, core.NotOurs)
	want(t, "the TTL", s.hoursLeft("a"), 1)
}
