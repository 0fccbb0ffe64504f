package oracle

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// A naiveChecker checks one lock's history by trying every order of requests and lease expirations, with none of the
// shortcuts in Leases. It can only handle short histories.
type naiveChecker struct {
	ops   []Op
	slack time.Duration
	tried map[searchState]bool
}

// A searchState records which requests have run, which leases have ended, and the resulting state of the lock. A lease
// can't end before its request has run.
type searchState struct {
	ran, ended uint32 // one bit per operation
	owner      string
	leases     uint32 // the leases that the owner still has
}

// possible reports whether the remaining events have a valid order.
func (n *naiveChecker) possible(s searchState) bool {
	if n.tried[s] {
		return false
	}
	n.tried[s] = true

	// The next event can't happen after the latest time of any event that must still come.
	latest := Never
	pending := false
	for i, op := range n.ops {
		bit := uint32(1) << i

		switch {
		case s.ran&bit == 0:
			latest = min(latest, op.Return)
			pending = pending || op.Outcome != Unknown
		case n.startsLease(i) && s.ended&bit == 0:
			latest = min(latest, op.Return.add(op.TTL+n.slack))
			pending = pending || op.Return != Never
		}
	}
	if !pending && latest == Never {
		return true
	}

	for i, op := range n.ops {
		bit := uint32(1) << i
		if s.ran&bit == 0 && op.Call <= latest && n.canRunNext(s, i) {
			return true
		}
		if n.startsLease(i) && s.ran&bit != 0 && s.ended&bit == 0 && op.Call.add(op.TTL-n.slack) <= latest {
			next := s
			next.ended |= bit
			if next.leases&bit != 0 {
				if next.leases &^= bit; next.leases == 0 {
					next.owner = ""
				}
			}
			if n.possible(next) {
				return true
			}
		}
	}
	return false
}

func (n *naiveChecker) startsLease(i int) bool {
	return n.ops[i].Kind != Release && n.ops[i].Outcome != No
}

func (n *naiveChecker) canRunNext(s searchState, i int) bool {
	op := n.ops[i]
	succeeds := s.owner == op.Owner || op.Kind == Acquire && s.owner == ""
	s.ran |= 1 << i
	unchanged := s
	if op.Kind == Release {
		s.owner, s.leases = "", 0
	} else {
		s.owner, s.leases = op.Owner, s.leases|1<<i
	}

	switch op.Outcome {
	case Yes:
		return succeeds && n.possible(s)
	case No:
		return !succeeds && n.possible(unchanged)
	}
	return n.possible(unchanged) || succeeds && n.possible(s)
}

// naiveFirstViolation returns the time of the first impossible response, or Never.
func naiveFirstViolation(ops []Op, slack time.Duration) Time {
	var returns []Time
	for _, op := range ops {
		if op.Outcome != Unknown {
			returns = append(returns, op.Return)
		}
	}
	slices.Sort(returns)

	for _, at := range returns {
		n := naiveChecker{slack: slack, tried: map[searchState]bool{}}
		for _, op := range ops {
			if op.Return > at && op.Outcome != Unknown {
				if op.Outcome == No {
					continue
				}
				op.Outcome, op.Return = Unknown, Never
			}
			if op.Call <= at {
				n.ops = append(n.ops, op)
			}
		}
		if !n.possible(searchState{}) {
			return at
		}
	}
	return Never
}

// The histories are short and random. Both valid and invalid ones occur, with many simultaneous events.
func TestLeasesAgreesWithNaiveChecker(t *testing.T) {
	const noGuess = false
	histories := 20_000
	if testing.Short() {
		histories = 4_000
	}

	var invalid, missed int
	for seed := range uint64(histories) {
		ops, slack := randomOps(rand.New(rand.NewPCG(seed, 3)))
		want := naiveFirstViolation(ops, slack)

		got := Never
		if found := Leases(ops, slack).Violations; len(found) > 0 {
			got = found[0].At
		}
		result := order(newEvents(sorted(ops, byLock), slack, noGuess))

		require.Equal(t, result == porcupine.Ok, got == Never, "guessing must not change the verdict for seed", seed)
		unbounded := slices.ContainsFunc(ops, func(o Op) bool { return o.Return == Never })
		if unbounded && got > want {
			missed++ // the search doesn't track whether an unbounded request has already run
			continue
		}
		if got != want {
			for i := range ops {
				t.Logf("%v, [%d, %d]", &ops[i], ops[i].Call, ops[i].Return)
			}
			t.Fatalf("seed %d, slack %v: got the first violation at %d, want %d", seed, slack, got, want)
		}
		if want != Never {
			invalid++
		}
	}

	t.Logf("%d histories, %d invalid; %d with unbounded requests were detected late or never", histories, invalid, missed)
	assert.GreaterOrEqual(t, invalid, histories/5, "too few histories are invalid")
	assert.LessOrEqual(t, invalid, histories*4/5, "too few histories are valid")
	assert.LessOrEqual(t, missed, invalid/50, "too many violations were missed")
}

// randomOps generates a short history in which most responses are correct.
func randomOps(rng *rand.Rand) (ops []Op, slack time.Duration) {
	slack = time.Duration(rng.IntN(3))
	var now Time
	var owner string
	unknown := 0
	for range 2 + rng.IntN(6) {
		now += Time(rng.IntN(4))
		op := Op{
			Lock: "L", Who: "p", Owner: string(rune('a' + rng.IntN(3))),
			Kind: OpKind(rng.IntN(3)), TTL: time.Duration(2 + rng.IntN(8)),
		}
		op.Call = max(0, now-Time(rng.IntN(4)))
		op.Return = now + Time(rng.IntN(4))
		succeeds := owner == op.Owner || op.Kind == Acquire && owner == ""
		if !succeeds && rng.IntN(2) == 0 {
			continue // otherwise, rejections would dominate
		}

		switch {
		case rng.IntN(6) == 0 && unknown < mostOnce:
			unknown++
			op.Outcome = Unknown
			if rng.IntN(2) == 0 {
				op.Return = Never
			}
			succeeds = succeeds && rng.IntN(2) == 0
		case !succeeds != (rng.IntN(5) == 0): // one in five responses is inverted
			op.Outcome = No
		}
		if succeeds {
			owner = op.Owner
			if op.Kind == Release {
				owner = ""
			}
		}
		ops = append(ops, op)
	}

	slices.SortFunc(ops, func(a, b Op) int { return cmp.Compare(a.Return, b.Return) })
	return ops, slack
}
