package locksim

import (
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/lab/oracle"
)

// A record holds the inputs of all oracles for one history.
type record struct {
	ops    []oracle.Op
	holds  []oracle.Hold
	steps  []oracle.Step
	writes []oracle.Write
	final  map[string]int64
	places []oracle.Place
	waits  []oracle.Wait
	end    oracle.Time

	turns   []oracle.Hold
	tickets []oracle.Ticket
	execs   []oracle.Exec
}

const (
	slack      = 2 * time.Millisecond
	healWithin = 15 * time.Second
)

// oracles maps each oracle's name to a function that runs it on a record.
var oracles = map[string]func(*record) []oracle.Violation{
	"O1":          func(r *record) []oracle.Violation { return oracle.Overlaps(r.holds) },
	"O2":          func(r *record) []oracle.Violation { return oracle.Updates(r.writes, r.final) },
	"O3":          func(r *record) []oracle.Violation { return oracle.Fences(r.holds) },
	"O4":          func(r *record) []oracle.Violation { return oracle.Leases(r.ops, slack).Violations },
	"O5":          func(r *record) []oracle.Violation { return oracle.Liveness(r.waits, 0, healWithin, r.end) },
	"O6":          func(r *record) []oracle.Violation { return oracle.Order(r.places, 0) },
	"O7":          func(r *record) []oracle.Violation { return oracle.Losses(r.holds) },
	"O8":          func(r *record) []oracle.Violation { return oracle.Discipline(r.holds, r.steps) },
	"O9":          func(r *record) []oracle.Violation { return oracle.Tickets(r.tickets, r.holds) },
	"O10":         func(r *record) []oracle.Violation { return oracle.Execs(r.execs) },
	"O1 of turns": func(r *record) []oracle.Violation { return oracle.Overlaps(r.turns) },
}

// recordHistory returns the history of a seed, with one lock and few faults.
func recordHistory(t *testing.T, seed uint64, kinds *mix) *record {
	p := newParams(source(seed, paramsStream))
	p.locks = 1
	p.faults = int(seed % 4)
	p.lossy, p.halves = false, false
	p.drift = 0
	p.mix = kinds

	var played Played
	synctest.Test(t, func(*testing.T) { played = Play(seed, p) })

	sim := played.sim
	return &record{
		ops: sim.operations(), holds: sim.holds(), steps: sim.history.steps, writes: sim.table.writes, final: sim.table.final(),
		places: sim.places(), waits: sim.history.waits, end: played.end,
		turns: sim.history.turns, tickets: sim.tickets(), execs: sim.execs(),
	}
}

// TestMistakesAreSeen corrupts valid histories, and checks that the responsible oracle notices.
func TestMistakesAreSeen(t *testing.T) {
	skipUnderRace(t)
	t.Run("mutex", func(t *testing.T) { assertMistakesDetected(t, 40, nil, mutexMistakes) })
	t.Run("all kinds", func(t *testing.T) {
		assertMistakesDetected(t, 16, &mix{slots: []int{3}, writers: 20, passes: 20}, semaphoreMistakes)
	})
}

// clone copies the parts of a record that a mistake may modify.
func (r *record) clone() *record {
	return &record{
		ops: slices.Clone(r.ops), holds: slices.Clone(r.holds), steps: slices.Clone(r.steps),
		writes: slices.Clone(r.writes), places: slices.Clone(r.places), waits: slices.Clone(r.waits),
		turns: slices.Clone(r.turns), tickets: slices.Clone(r.tickets), execs: slices.Clone(r.execs),
		final: r.final, end: r.end,
	}
}

func assertMistakesDetected(t *testing.T, histories int, kinds *mix, mistakes []mistake) {
	var records []*record
	for seed := range uint64(histories) {
		records = append(records, recordHistory(t, seed, kinds))
	}

	for _, m := range mistakes {
		t.Run(m.name, func(t *testing.T) {
			check := oracles[m.oracle]
			var injected, detected int
			for seed, original := range records {
				r := original.clone()
				if found := check(r); kinds != nil {
					require.Len(t, found, 0, "the unmodified history must be valid for seed", seed)
				}
				if !m.inject(rand.New(rand.NewPCG(uint64(seed), 11)), r) {
					continue
				}
				injected++
				if len(check(r)) > 0 {
					detected++
				}
			}

			t.Logf("%s detected %d of %d", m.oracle, detected, injected)
			require.GreaterOrEqual(t, injected, histories/8, "histories with a suitable event")
			assert.GreaterOrEqual(t, 100*detected/injected, m.minPercent, "detection rate")
		})
	}
}

// A mistake corrupts a valid history. inject returns false if the history has no suitable event.
type mistake struct {
	name       string
	oracle     string // must detect the mistake
	inject     func(rng *rand.Rand, r *record) bool
	minPercent int // the minimum detection rate
}

// mutexMistakes apply to the history of a mutex. Where minPercent is below 100, missing or slow responses leave some of
// the modified histories valid.
var mutexMistakes = []mistake{
	{
		name: "another owner renews", oracle: "O4", minPercent: 100,
		inject: func(rng *rand.Rand, r *record) bool {
			op, ok := pickWhere(rng, r.ops, isOp(oracle.Renew, oracle.Yes))
			return ok && set(&op.Owner, "z.1")
		},
	},
	{
		name: "another owner releases", oracle: "O4", minPercent: 100,
		inject: func(rng *rand.Rand, r *record) bool {
			op, ok := pickWhere(rng, r.ops, isOp(oracle.Release, oracle.Yes))
			return ok && set(&op.Owner, "z.1")
		},
	},
	{
		name: "another owner gets the grant", oracle: "O4", minPercent: 100,
		inject: func(rng *rand.Rand, r *record) bool {
			op, ok := pickWhere(rng, r.ops, isOp(oracle.Acquire, oracle.Yes), r.hasKnownOutcomes)
			later := func(o oracle.Op) bool {
				return o.Owner == op.Owner && o.Outcome == oracle.Yes && o.Kind != oracle.Acquire
			}
			return ok && slices.ContainsFunc(r.ops, later) && set(&op.Owner, "z.1")
		},
	},
	{
		name: "duplicate release", oracle: "O4", minPercent: 100,
		inject: func(rng *rand.Rand, r *record) bool {
			op, ok := pickWhere(rng, r.ops, isOp(oracle.Release, oracle.Yes), r.hasKnownOutcomes)
			r.ops = append(r.ops, *op)
			return ok
		},
	},
	{
		name: "grant while the lock is held", oracle: "O4", minPercent: 100,
		inject: func(rng *rand.Rand, r *record) bool {
			held, ok := pickWhere(rng, r.ops, isOp(oracle.Renew, oracle.Yes), r.hasKnownOutcomes)
			release, foundSecond := pickWhere(rng, r.ops, isOp(oracle.Release, oracle.Yes), func(o oracle.Op) bool {
				return o.Owner == held.Owner &&
					o.Call > held.Return+oracle.Time(slack) && o.Call < held.Call+oracle.Time(held.TTL-slack)
			})
			op, foundThird := pickWhere(rng, r.ops, isOp(oracle.Acquire, oracle.Yes), func(o oracle.Op) bool {
				return o.Owner != held.Owner
			})
			return ok && foundSecond && foundThird && set(&op.Call, held.Return+1) && set(&op.Return, release.Call-1)
		},
	},
	{
		name: "rejection becomes a grant", oracle: "O4", minPercent: 40,
		inject: func(rng *rand.Rand, r *record) bool {
			op, ok := pickWhere(rng, r.ops, isOp(oracle.Acquire, oracle.No))
			return ok && set(&op.Outcome, oracle.Yes)
		},
	},
	{
		name: "renewal rejected before expiry", oracle: "O4", minPercent: 40,
		inject: func(rng *rand.Rand, r *record) bool {
			op, ok := pickWhere(rng, r.ops, isOp(oracle.Renew, oracle.Yes), r.hasKnownOutcomes, func(o oracle.Op) bool {
				return slices.ContainsFunc(r.ops, func(p oracle.Op) bool {
					return p.Owner == o.Owner && p.Kind == oracle.Release && p.Call > o.Return
				})
			})
			return ok && set(&op.Outcome, oracle.No)
		},
	},
	{
		name: "renewal after expiry", oracle: "O4", minPercent: 100,
		inject: func(rng *rand.Rand, r *record) bool {
			op, ok := pickWhere(rng, r.ops, isOp(oracle.Acquire, oracle.Yes), r.hasKnownOutcomes, func(o oracle.Op) bool {
				return !slices.ContainsFunc(r.ops, func(p oracle.Op) bool {
					return p.Owner == o.Owner && p.Kind == oracle.Renew
				})
			})
			late := *op
			late.Kind, late.Call = oracle.Renew, op.Return+oracle.Time(op.TTL+slack)+1
			late.Return = late.Call + 1
			r.ops = append(r.ops, late)
			return ok
		},
	},
	{
		name: "missing release", oracle: "O4", minPercent: 50,
		inject: func(rng *rand.Rand, r *record) bool {
			i := slices.IndexFunc(r.ops, isOp(oracle.Release, oracle.Yes))
			if i < 0 {
				return false
			}
			r.ops = slices.Delete(r.ops, i, i+1)
			return true
		},
	},
	{
		name: "missing grant", oracle: "O4", minPercent: 100,
		inject: func(rng *rand.Rand, r *record) bool {
			op, ok := pickWhere(rng, r.ops, isOp(oracle.Acquire, oracle.Yes), r.hasKnownOutcomes)
			return ok && set(&op.Kind, oracle.Renew)
		},
	},
	{
		name: "hold starts too early", oracle: "O1", minPercent: 100,
		inject: func(rng *rand.Rand, r *record) bool {
			h, ok := pickWhere(rng, r.holds, isUsed)
			earlier, foundSecond := pickWhere(rng, r.holds, func(o oracle.Hold) bool {
				return o.To < h.From && o.To > o.From
			})
			return ok && foundSecond && set(&h.From, earlier.To-1)
		},
	},
	{
		name: "hold never ends", oracle: "O1", minPercent: 100,
		inject: func(rng *rand.Rand, r *record) bool {
			h, ok := pickWhere(rng, r.holds, isUsed)
			later := slices.ContainsFunc(r.holds, func(o oracle.Hold) bool { return o.From > h.To })
			return ok && later && set(&h.To, oracle.Never)
		},
	},
	{
		name: "missing update", oracle: "O2", minPercent: 100,
		inject: func(rng *rand.Rand, r *record) bool {
			if len(r.writes) == 0 {
				return false
			}
			i := rng.IntN(len(r.writes))
			r.writes = slices.Delete(r.writes, i, i+1)
			return true
		},
	},
	{
		name: "write based on a stale value", oracle: "O2", minPercent: 100,
		inject: func(rng *rand.Rand, r *record) bool {
			w, ok := pickWhere(rng, r.writes, func(w oracle.Write) bool { return w.Base > 0 })
			return ok && set(&w.Base, w.Base-1)
		},
	},
	{
		name: "swapped writes", oracle: "O2", minPercent: 100,
		inject: func(rng *rand.Rand, r *record) bool {
			if len(r.writes) < 2 {
				return false
			}
			i := rng.IntN(len(r.writes) - 1)
			r.writes[i], r.writes[i+1] = r.writes[i+1], r.writes[i]
			return true
		},
	},
	{
		name: "duplicate fencing token", oracle: "O3", minPercent: 100,
		inject: func(rng *rand.Rand, r *record) bool {
			h, ok := pickWhere(rng, r.holds)
			other, foundSecond := pickWhere(rng, r.holds, func(o oracle.Hold) bool { return o.Fence != h.Fence })
			return ok && foundSecond && set(&h.Fence, other.Fence)
		},
	},
	{
		name: "swapped fencing tokens", oracle: "O3", minPercent: 100,
		inject: func(rng *rand.Rand, r *record) bool {
			h, ok := pickWhere(rng, r.holds)
			other, foundSecond := pickWhere(rng, r.holds, func(o oracle.Hold) bool { return o.Fence != h.Fence })
			if !ok || !foundSecond {
				return false
			}
			h.Fence, other.Fence = other.Fence, h.Fence
			return true
		},
	},
	{
		name: "waiter is never served", oracle: "O5", minPercent: 100,
		inject: func(rng *rand.Rand, r *record) bool {
			r.end += oracle.Time(healWithin)
			w, ok := pickWhere(rng, r.waits)
			return ok && set(&w.To, oracle.Never)
		},
	},
	{
		name: "waiter is skipped", oracle: "O6", minPercent: 100,
		inject: func(rng *rand.Rand, r *record) bool {
			p, ok := pickWhere(rng, r.places, func(p oracle.Place) bool { return p.Granted != oracle.Never && !p.Deaf })
			later := func(o oracle.Place) bool {
				return o.Since > p.Since && o.Granted > p.Granted && o.Granted != oracle.Never
			}
			return ok && slices.ContainsFunc(r.places, later) && set(&p.Granted, oracle.Never) && set(&p.Gone, oracle.Never)
		},
	},
	{
		name: "premature loss", oracle: "O7", minPercent: 100,
		inject: func(rng *rand.Rand, r *record) bool {
			h, ok := pickWhere(rng, r.holds, func(h oracle.Hold) bool { return h.To < provenUntil(h) })
			return ok && set(&h.Early, h.To)
		},
	},
	{
		name: "step after the release", oracle: "O8", minPercent: 100,
		inject: func(rng *rand.Rand, r *record) bool {
			s, ok := pickWhere(rng, r.steps)
			h, foundSecond := pickWhere(rng, r.holds, func(h oracle.Hold) bool { return ok && h.Fence == s.Fence })
			return ok && foundSecond && set(&s.At, h.To+1)
		},
	},
	{
		name: "hold without its last proof", oracle: "O8", minPercent: 100,
		inject: func(rng *rand.Rand, r *record) bool {
			dropProof := func(h oracle.Hold) oracle.Hold { h.Proofs = h.Proofs[:len(h.Proofs)-1]; return h }
			h, ok := pickWhere(rng, r.holds, func(h oracle.Hold) bool { h = dropProof(h); return h.To > provenUntil(h) })
			return ok && set(h, dropProof(*h))
		},
	},
	{
		name: "ignored safety margin", oracle: "O8", minPercent: 100,
		inject: func(rng *rand.Rand, r *record) bool {
			h, ok := pickWhere(rng, r.holds)
			return ok && set(&h.To, provenUntil(*h)+1)
		},
	},
}

// semaphoreMistakes apply to the history of a three-slot semaphore that also has exclusive holders.
var semaphoreMistakes = []mistake{
	{
		name: "two holders in one slot", oracle: "O1", minPercent: 100,
		inject: func(rng *rand.Rand, r *record) bool {
			h, other, ok := r.overlappingHolds(rng)
			return ok && set(&h.Slot, other.Slot)
		},
	},
	{
		name: "exclusive holder alongside a shared one", oracle: "O1", minPercent: 100,
		inject: func(rng *rand.Rand, r *record) bool {
			h, _, ok := r.overlappingHolds(rng)
			return ok && set(&h.Slots, 0) && set(&h.Slot, 0)
		},
	},
	{
		name: "one holder too many", oracle: "O1", minPercent: 100,
		inject: func(rng *rand.Rand, r *record) bool {
			for i := range r.holds {
				r.holds[i].Slots = min(r.holds[i].Slots, 2)
			}
			_, ok := pickWhere(rng, r.holds, isUsed, func(h oracle.Hold) bool { return h.Slot == 2 })
			return ok
		},
	},
	{
		name: "two slots with the same token", oracle: "O3", minPercent: 100,
		inject: func(rng *rand.Rand, r *record) bool {
			h, other, ok := r.overlappingHolds(rng)
			return ok && set(&h.Fence, other.Fence)
		},
	},
	{
		name: "slot's token decreases", oracle: "O3", minPercent: 100,
		inject: func(rng *rand.Rand, r *record) bool {
			h, ok := pickWhere(rng, r.holds, isUsed, isSharer)
			earlier, foundSecond := pickWhere(rng, r.holds, isUsed, isSharer, func(o oracle.Hold) bool {
				return o.Slot == h.Slot && o.From < h.From
			})
			return ok && foundSecond && set(&h.Fence, earlier.Fence-1)
		},
	},
	{
		name: "exclusive token below a shared one", oracle: "O3", minPercent: 100,
		inject: func(rng *rand.Rand, r *record) bool {
			h, ok := pickWhere(rng, r.holds, isUsed, func(h oracle.Hold) bool { return h.Slots == 0 })
			earlier, foundSecond := pickWhere(rng, r.holds, isUsed, isSharer, func(o oracle.Hold) bool {
				return o.From < h.From
			})
			return ok && foundSecond && set(&earlier.Fence, h.Fence+1)
		},
	},
	{
		name: "newcomer skips the queue", oracle: "O6", minPercent: 100,
		inject: func(rng *rand.Rand, r *record) bool {
			p, ok := pickWhere(rng, r.places, func(p oracle.Place) bool {
				return p.Granted != oracle.Never && p.Granted > p.Joined+1 && !p.Deaf
			})
			r.places = append(r.places, oracle.Place{
				Lock: p.Lock, Since: p.Since + 1, Joined: p.Joined + 1, Gone: p.Joined + 1, Granted: p.Joined + 1,
			})
			return ok
		},
	},
	{
		name: "concurrent reentrant calls", oracle: "O1 of turns", minPercent: 100,
		inject: func(rng *rand.Rand, r *record) bool {
			turn, ok := pickWhere(rng, r.turns)
			next, foundSecond := pickWhere(rng, r.turns, func(o oracle.Hold) bool {
				return o.Lock == turn.Lock && o.From > turn.From
			})
			return ok && foundSecond && set(&turn.To, next.From+1)
		},
	},
	{
		name: "ticket adopted twice", oracle: "O9", minPercent: 100,
		inject: func(rng *rand.Rand, r *record) bool {
			ticket, ok := pickWhere(rng, r.tickets, isAdopted)
			return ok && set(&ticket.Adopted, slices.Concat(ticket.Adopted, ticket.Adopted))
		},
	},
	{
		name: "adoption without a new token", oracle: "O9", minPercent: 100,
		inject: func(rng *rand.Rand, r *record) bool {
			ticket, ok := pickWhere(rng, r.tickets, isAdopted)
			return ok && set(&ticket.Passed.Fence, ticket.Adopted[0].Fence)
		},
	},
	{
		name: "adoption of another slot", oracle: "O9", minPercent: 100,
		inject: func(rng *rand.Rand, r *record) bool {
			ticket, ok := pickWhere(rng, r.tickets, isAdopted)
			return ok && set(&ticket.Passed.Slot, ticket.Passed.Slot+1)
		},
	},
	{
		name: "hold between Pass and Adopt", oracle: "O9", minPercent: 100,
		inject: func(rng *rand.Rand, r *record) bool {
			ticket, ok := pickWhere(rng, r.tickets, isAdopted)
			between := ticket.Passed
			between.From, between.To = ticket.Passed.To+1, ticket.Passed.To+2
			r.holds = append(r.holds, between)
			return ok
		},
	},
	{
		name: "Exec runs twice", oracle: "O10", minPercent: 100,
		inject: func(rng *rand.Rand, r *record) bool {
			e, ok := pickWhere(rng, r.execs, hasRun)
			return ok && set(&e.Ran, slices.Concat(e.Ran, e.Ran))
		},
	},
	{
		name: "rejected Exec runs", oracle: "O10", minPercent: 100,
		inject: func(rng *rand.Rand, r *record) bool {
			e, ok := pickWhere(rng, r.execs, hasRun)
			return ok && set(&e.Outcome, oracle.No)
		},
	},
	{
		name: "confirmed Exec never runs", oracle: "O10", minPercent: 100,
		inject: func(rng *rand.Rand, r *record) bool {
			e, ok := pickWhere(rng, r.execs, func(e oracle.Exec) bool { return e.Outcome == oracle.Yes })
			return ok && set(&e.Ran, nil)
		},
	},
	{
		name: "Exec by a former holder", oracle: "O10", minPercent: 100,
		inject: func(rng *rand.Rand, r *record) bool {
			e, ok := pickWhere(rng, r.execs, hasRun)
			later, foundSecond := pickWhere(rng, r.execs, hasRun, func(o oracle.Exec) bool {
				return o.Under.Slot == e.Under.Slot && o.Under.Fence > e.Under.Fence
			})
			return ok && foundSecond && set(&e.Ran, []int{later.Ran[0] + 1})
		},
	},
}

func isUsed(h oracle.Hold) bool      { return h.To > h.From }
func isSharer(h oracle.Hold) bool    { return h.Slots > 0 }
func isAdopted(t oracle.Ticket) bool { return len(t.Adopted) > 0 && isUsed(t.Adopted[0]) }
func hasRun(e oracle.Exec) bool      { return len(e.Ran) > 0 }

// overlappingHolds returns two holds that overlap.
func (r *record) overlappingHolds(rng *rand.Rand) (h, other *oracle.Hold, ok bool) {
	for _, i := range rng.Perm(len(r.holds)) {
		h = &r.holds[i]
		overlaps := func(o oracle.Hold) bool { return isUsed(*h) && o.From < h.From && h.From < o.To }
		if other, ok = pickWhere(rng, r.holds, overlaps); ok {
			break
		}
	}
	return h, other, ok
}

// pickWhere returns a random element that meets all conditions, or a zero value if there is none.
func pickWhere[T any](rng *rand.Rand, list []T, conditions ...func(T) bool) (*T, bool) {
	for _, i := range rng.Perm(len(list)) {
		if !slices.ContainsFunc(conditions, func(matches func(T) bool) bool { return !matches(list[i]) }) {
			return &list[i], true
		}
	}
	return new(T), false
}

// hasKnownOutcomes reports whether all operations of the same owner have a known outcome.
func (r *record) hasKnownOutcomes(op oracle.Op) bool {
	return !slices.ContainsFunc(r.ops, func(o oracle.Op) bool {
		return o.Owner == op.Owner && o.Outcome == oracle.Unknown
	})
}

// set assigns a value and returns true, so that it can end a chain of conditions.
func set[T any](field *T, value T) bool {
	*field = value
	return true
}

func isOp(kind oracle.OpKind, outcome oracle.Outcome) func(oracle.Op) bool {
	return func(o oracle.Op) bool { return o.Kind == kind && o.Outcome == outcome }
}

// provenUntil returns the end of the last proof of a hold.
func provenUntil(h oracle.Hold) (until oracle.Time) {
	for _, p := range h.Proofs {
		until = max(until, p.Until)
	}
	return until
}
