package oracle

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// newOp returns a request for the lock L with a TTL of 100 ms. It is sent at call, and returns at ret.
func newOp(who string, kind OpKind, call, ret float64, outcome Outcome) Op {
	return Op{Lock: "L", Who: who, Owner: who + ".1", Kind: kind, Outcome: outcome,
		Call: ms(call), Return: ms(ret), TTL: 100 * time.Millisecond}
}

// inFlight returns a request that got no response and may still run.
func inFlight(who string, kind OpKind, call float64) Op {
	op := newOp(who, kind, call, 0, Unknown)
	op.Return = Never
	return op
}

func (op Op) withOwner(owner string) Op    { op.Owner = owner; return op }
func (op Op) onLock(lock string) Op        { op.Lock = lock; return op }
func (op Op) withTTL(ttl time.Duration) Op { op.TTL = ttl; return op }

func acquired(who string, call, ret float64) Op { return newOp(who, Acquire, call, ret, Yes) }
func renewed(who string, call, ret float64) Op  { return newOp(who, Renew, call, ret, Yes) }
func released(who string, call, ret float64) Op { return newOp(who, Release, call, ret, Yes) }
func rejected(who string, call, ret float64) Op { return newOp(who, Acquire, call, ret, No) }

// expirySlack is how much earlier or later than its TTL a lease may expire.
const expirySlack = time.Millisecond

var invalidHistories = []struct {
	name        string
	ops         []Op
	want        []finding
	outlivesTTL bool // the only violation is that a lease expires too late
}{
	{
		name: "two holders",
		ops:  []Op{acquired("a", 0, 1), acquired("b", 2, 3)},
		want: []finding{{"L", ms(3), "b (owner b.1) acquires L at 0.002000 s, TTL 100ms, succeeded at 0.003000 s"}},
	},
	{
		name: "two holders after a wait",
		ops:  []Op{acquired("a", 0, 1), acquired("b", 0, 50)},
		want: []finding{{"L", ms(50), "b (owner b.1) acquires"}},
	},
	{
		name: "acquired before expiry",
		ops:  []Op{acquired("a", 0, 1), acquired("b", 90, 98.9)},
		want: []finding{{"L", ms(98.9), "expires between 0.099000 s and 0.102000 s"}},
	},
	{
		name: "acquired despite a renewal",
		ops:  []Op{acquired("a", 0, 1), renewed("a", 50, 51), acquired("b", 110, 111)},
		want: []finding{{"L", ms(111), "a (owner a.1) renews"}},
	},
	{
		name: "shorter renewal shortens the lease",
		ops:  []Op{acquired("a", 0, 1), renewed("a", 2, 3).withTTL(10 * time.Millisecond), acquired("b", 50, 51)},
		want: []finding{{"L", ms(51), ""}},
	},
	{
		name: "repeated acquire does not extend the lease",
		ops:  []Op{acquired("a", 0, 1), acquired("a", 60, 61), acquired("b", 120, 121)},
		want: []finding{{"L", ms(121), ""}},
	},
	{
		name:        "renewed after expiry",
		outlivesTTL: true,
		ops:         []Op{acquired("a", 0, 1), renewed("a", 102.1, 103)},
		want:        []finding{{"L", ms(103), "a (owner a.1) renews L at 0.102100 s, TTL 100ms, succeeded"}},
	},
	{
		name:        "renewed after the renewal expired",
		outlivesTTL: true,
		ops:         []Op{acquired("a", 0, 1), renewed("a", 50, 51), renewed("a", 152.1, 153)},
		want:        []finding{{"L", ms(153), ""}},
	},
	{
		name: "renewed after a handoff expired",
		ops:  []Op{acquired("h", 0, 1), released("h", 90, 91), acquired("a", 2, 300), renewed("a", 401.1, 402)},
		want: []finding{{"L", ms(402), "renews"}},
	},
	{
		name:        "renewed after a slow grant expired",
		outlivesTTL: true,
		ops:         []Op{acquired("a", 0, 300), renewed("a", 401.1, 402)},
		want:        []finding{{"L", ms(402), "renews"}},
	},
	{
		name: "renewed by another process",
		ops:  []Op{acquired("a", 0, 1), renewed("b", 2, 3)},
		want: []finding{{"L", ms(3), "b (owner b.1) renews"}},
	},
	{
		name: "renewed after release",
		ops:  []Op{acquired("a", 0, 1), released("a", 2, 3), renewed("a", 4, 5)},
		want: []finding{{"L", ms(5), "renews"}},
	},
	{
		name: "renewed by another owner in the process",
		ops:  []Op{acquired("a", 0, 1), renewed("a", 2, 3).withOwner("a.2")},
		want: []finding{{"L", ms(3), "owner a.2"}},
	},
	{
		name: "released by another process",
		ops:  []Op{acquired("a", 0, 1), released("b", 2, 3)},
		want: []finding{{"L", ms(3), "b (owner b.1) releases"}},
	},
	{
		name: "released twice",
		ops:  []Op{acquired("a", 0, 1), released("a", 2, 3), released("a", 4, 5)},
		want: []finding{{"L", ms(5), ""}},
	},
	{
		name:        "released after expiry",
		outlivesTTL: true,
		ops:         []Op{acquired("a", 0, 1), released("a", 102.1, 103)},
		want:        []finding{{"L", ms(103), ""}},
	},
	{
		name: "rejected after release",
		ops:  []Op{acquired("a", 0, 1), released("a", 2, 3), rejected("b", 4, 5)},
		want: []finding{{"L", ms(5), "rejected"}},
	},
	{
		name: "rejected while free",
		ops:  []Op{rejected("b", 4, 5)},
		want: []finding{{"L", ms(5), "b (owner b.1) acquires L at 0.004000 s, TTL 100ms, rejected"}},
	},
	{
		name: "holder is rejected",
		ops:  []Op{acquired("a", 0, 1), rejected("a", 4, 5)},
		want: []finding{{"L", ms(5), "rejected"}},
	},
	{
		name:        "rejected after expiry",
		outlivesTTL: true,
		ops:         []Op{acquired("a", 0, 1), rejected("b", 102.1, 103)},
		want:        []finding{{"L", ms(103), "rejected"}},
	},
	{
		name:        "rejected after a slow grant expired",
		outlivesTTL: true,
		ops:         []Op{acquired("a", 0, 300), rejected("b", 401.1, 402)},
		want:        []finding{{"L", ms(402), "rejected"}},
	},
	{
		name: "renewal rejected before expiry",
		ops:  []Op{acquired("a", 0, 1), newOp("a", Renew, 50, 51, No)},
		want: []finding{{"L", ms(51), "renews"}},
	},
	{
		name: "release rejected before expiry",
		ops:  []Op{acquired("a", 0, 1), newOp("a", Release, 50, 51, No)},
		want: []finding{{"L", ms(51), "releases"}},
	},
	{
		name: "in-flight acquire does not explain two holders",
		ops:  []Op{inFlight("u", Acquire, 0), acquired("a", 1, 2), acquired("b", 3, 4)},
		want: []finding{{"L", ms(4), "no reply, may still run"}},
	},
	{
		name: "unknown acquire would have to run twice",
		ops:  []Op{newOp("u", Acquire, 0, 5, Unknown), rejected("a", 6, 7), newOp("a", Acquire, 106.1, 107, No)},
		want: []finding{{"L", ms(107), ""}},
	},
	{
		name: "unknown acquire would have to run too late",
		ops: []Op{
			newOp("u", Acquire, 0, 5, Unknown), acquired("a", 6, 7), released("a", 8, 9), rejected("b", 10, 11),
		},
		want: []finding{{"L", ms(11), ""}},
	},
	{
		name: "in-flight renewal is not a release",
		ops:  []Op{acquired("a", 0, 1), inFlight("a", Renew, 2), acquired("b", 3, 4)},
		want: []finding{{"L", ms(4), ""}},
	},
	{
		name: "unknown acquire would have to run before and after other holders",
		ops: []Op{
			newOp("u", Acquire, 0, 100, Unknown).withTTL(10 * time.Millisecond), rejected("w", 1, 2),
			acquired("a", 20, 21), released("a", 21.5, 23), acquired("b", 22, 24), released("b", 25, 26),
			rejected("w", 50, 51),
		},
		want: []finding{{"L", ms(51), ""}},
	},
	{
		name: "rejected during own release",
		ops: []Op{
			acquired("b", 0, 3), released("b", 2, 5), acquired("a", 4, 6), rejected("a", 7, 30),
			released("a", 10, 11),
		},
		want: []finding{{"L", ms(30), ""}},
	},
	{
		name: "one report for the second lock",
		ops: []Op{
			acquired("a", 0, 1), acquired("b", 2, 3).onLock("M"), acquired("c", 4, 5).onLock("M"),
			acquired("d", 6, 7).onLock("M"),
		},
		want: []finding{{"M", ms(5), "c (owner c.1) acquires M"}},
	},
	{
		name: "one report for each lock",
		ops: []Op{
			acquired("a", 0, 1), acquired("b", 2, 3).onLock("M"), acquired("c", 4, 5).onLock("M"),
			acquired("d", 6, 7),
		},
		want: []finding{{"L", ms(7), ""}, {"M", ms(5), ""}},
	},
	{name: "unsorted input", ops: []Op{renewed("b", 2, 3), acquired("a", 0, 1)}, want: []finding{{"L", ms(3), ""}}},
	{name: "response before the request", ops: []Op{acquired("a", 2, 1)}, want: []finding{{"L", ms(1), "invalid timestamps"}}},
}

func TestLeasesRejectsInvalidHistories(t *testing.T) {
	for _, tt := range invalidHistories {
		t.Run(tt.name, func(t *testing.T) {
			assertViolations(t, "O4", Leases(tt.ops, expirySlack).Violations, tt.want...)
			if tt.outlivesTTL {
				assert.Len(t, Leases(tt.ops, time.Hour).Violations, 0, "enough slack must make the history valid")
			}
		})
	}
}

var validHistories = map[string][]Op{
	"empty": nil,
	"consecutive holders": {
		acquired("a", 0, 1), released("a", 2, 3), acquired("b", 4, 5), released("b", 6, 7),
	},
	"adjacent requests": {
		acquired("a", 0, 1), released("a", 1, 2), acquired("b", 2, 3), released("b", 3, 4),
		rejected("c", 3, 3),
	},
	"handoff": {
		acquired("a", 0, 1), rejected("c", 2, 3), acquired("b", 1, 6), released("a", 4, 5),
		rejected("c", 7, 8),
	},
	"handoff arrives before the release returns": {
		acquired("a", 0, 1), released("a", 4, 9), acquired("b", 1, 6), renewed("b", 7, 8),
	},
	"rejected during a release": {
		acquired("a", 0, 1), released("a", 2, 10), rejected("b", 3, 4), acquired("c", 5, 6),
	},
	"acquired at the instant of expiry": {
		acquired("a", 0, 0), acquired("b", 100, 100), acquired("c", 199, 199),
	},
	"early expiry within the slack": {
		acquired("a", 0, 1), acquired("b", 98, 99),
	},
	"late expiry within the slack": {
		acquired("a", 0, 1), rejected("b", 102, 103),
	},
	"renewed at the last instant": {
		acquired("a", 0, 1), renewed("a", 101.9, 103), rejected("b", 150, 151),
	},
	"slow renewal response": {
		acquired("a", 0, 1), renewed("a", 90, 250), acquired("b", 195, 196),
	},
	"renewal response arrives after the next holder": {
		acquired("a", 0, 1), renewed("a", 50, 250), acquired("b", 152, 153), released("b", 154, 155),
		rejected("c", 300, 301).onLock("M"), acquired("d", 0, 1).onLock("M").withTTL(time.Second),
	},
	"shorter renewal keeps the lease": {
		acquired("a", 0, 1), renewed("a", 2, 3).withTTL(10 * time.Millisecond), rejected("b", 50, 51),
		renewed("a", 90, 91),
	},
	"repeated acquire extends the lease": {
		acquired("a", 0, 1), acquired("a", 60, 61), rejected("b", 120, 121), acquired("b", 162, 163),
	},
	"reacquired after expiry": {
		acquired("a", 0, 1), acquired("a", 160, 161),
	},
	"unknown acquire ran": {
		newOp("u", Acquire, 0, 5, Unknown), rejected("a", 6, 7), acquired("a", 106.1, 107),
	},
	"unknown acquire did not run": {
		newOp("u", Acquire, 0, 5, Unknown), acquired("a", 6, 7),
	},
	"unknown acquire ran late": {
		acquired("a", 0, 1), inFlight("u", Acquire, 2), released("a", 3, 4), acquired("b", 5, 6),
		released("b", 7, 8), rejected("c", 500, 501),
	},
	"unknown acquire is undone": {
		inFlight("u", Acquire, 0), released("u", 2, 3), acquired("a", 4, 5),
	},
	"unknown renewal ran": {
		acquired("a", 0, 1), newOp("a", Renew, 50, 60, Unknown), rejected("b", 140, 141),
		acquired("c", 161, 162),
	},
	"unknown renewal did not run": {
		acquired("a", 0, 1), newOp("a", Renew, 50, 60, Unknown), acquired("b", 101, 102),
	},
	"unknown release ran": {
		acquired("a", 0, 1), inFlight("a", Release, 2), acquired("b", 3, 4),
	},
	"unknown release did not run": {
		acquired("a", 0, 1), inFlight("a", Release, 2), rejected("b", 3, 4), renewed("a", 5, 6),
	},
	"unknown release ran late": {
		acquired("a", 0, 1), inFlight("a", Release, 2), rejected("b", 3, 4), acquired("b", 5, 6),
	},
	"several unknown acquires": {
		inFlight("u", Acquire, 0), inFlight("v", Acquire, 0), inFlight("w", Acquire, 0), rejected("a", 1, 2),
		acquired("a", 200, 201), rejected("b", 202, 203), rejected("b", 400, 401), rejected("b", 600, 601),
	},
	"first of two unknown acquires is rejected later": {
		newOp("u", Acquire, 0, 5, Unknown).withTTL(time.Millisecond),
		newOp("v", Acquire, 0, 5, Unknown).withTTL(time.Millisecond), rejected("w", 1, 1.5),
		rejected("u", 3, 3.5),
	},
	"second of two unknown acquires is rejected later": {
		newOp("u", Acquire, 0, 5, Unknown).withTTL(time.Millisecond),
		newOp("v", Acquire, 0, 5, Unknown).withTTL(time.Millisecond), rejected("w", 1, 1.5),
		rejected("v", 3, 3.5),
	},
	"long wait": {
		acquired("h", 0, 1), renewed("h", 90, 91), acquired("a", 2, 300), released("h", 180, 181),
		rejected("b", 182, 190), renewed("a", 270, 271),
	},
	"same owner before and after another": {
		acquired("a", 0, 1), acquired("b", 102, 135), released("b", 104, 139), rejected("c", 105, 106),
		acquired("a", 110, 111), released("a", 130, 131),
	},
	"two holds end at the same instant": {
		newOp("b", Renew, 0, 1, No), acquired("b", 8, 10), acquired("a", 5, 10), rejected("c", 6, 7),
		released("a", 10, 10), released("b", 10, 11),
	},
	"grant response arrives after the release": {
		acquired("a", 0, 50), renewed("a", 5, 6), newOp("a", Release, 7, 9, Unknown), acquired("b", 10, 11),
		released("b", 20, 21),
	},
	"renewal runs long after it was sent": {
		acquired("a", 0, 50), acquired("c", 1, 10), rejected("d", 2, 3), renewed("a", 5, 60),
		released("c", 20, 21),
	},
	"shorter renewal keeps the expiry": {
		acquired("a", 0, 1), renewed("a", 2, 3).withTTL(10 * time.Millisecond), acquired("b", 101, 102),
	},
	"waiter gives up": {
		acquired("a", 0, 1), rejected("b", 2, 500),
	},
	"release after the lease was lost": {
		acquired("a", 0, 1), acquired("b", 150, 151), newOp("a", Release, 152, 153, No),
		newOp("a", Renew, 152, 153, No), released("b", 154, 155),
	},
	"independent locks": {
		acquired("a", 0, 1), acquired("b", 0, 1).onLock("M"), renewed("b", 2, 3).onLock("M"),
		renewed("a", 2, 3),
	},
	"slack exceeds the TTL": {
		acquired("a", 0, 1).withTTL(time.Microsecond), acquired("b", 1, 2),
	},
}

func TestLeasesAcceptsValidHistories(t *testing.T) {
	for name, ops := range validHistories {
		t.Run(name, func(t *testing.T) {
			verdict := Leases(ops, expirySlack)

			assertViolations(t, "O4", verdict.Violations)
			assert.Equal(t, verdict.Ops, len(ops))
			assert.Equal(t, verdict.Undecided, 0)
		})
	}
}
