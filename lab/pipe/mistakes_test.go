package pipe

import (
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/lab/oracle"
)

// A record is the record of a history, for all oracles.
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

// oracles asks each oracle about a record.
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

// recorded returns the history of a seed, with one lock and few faults.
func recorded(t *testing.T, seed uint64, kinds *mix) *record {
	p := newParams(source(seed, 1))
	p.locks, p.faults, p.lossy, p.halves, p.drift = 1, int(seed%4), false, false, 0
	p.mix = kinds
	var played Played
	synctest.Test(t, func(*testing.T) { played = Play(seed, p) })
	w := played.w
	return &record{
		ops: w.operations(), holds: w.holds(), steps: w.history.steps, writes: w.table.writes, final: w.table.final(),
		places: w.places(), waits: w.history.waits, end: played.end,
		turns: w.history.turns, tickets: w.tickets(), execs: w.execs(),
	}
}

// TestMistakesAreSeen puts mistakes into correct histories. The oracle for a mistake must find it.
func TestMistakesAreSeen(t *testing.T) {
	ofOracles(t)
	t.Run("mutex", func(t *testing.T) { plantMistakes(t, 40, nil, mistakes) })
	t.Run("all kinds", func(t *testing.T) {
		plantMistakes(t, 16, &mix{slots: []int{3}, writers: 20, passes: 20}, mistakesOfKinds)
	})
}

func plantMistakes(t *testing.T, histories int, kinds *mix, mistakes []mistake) {
	var records []*record
	for seed := range uint64(histories) {
		records = append(records, recorded(t, seed, kinds))
	}
	for _, m := range mistakes {
		made, seen := 0, 0
		for seed, right := range records {
			r := *right
			r.ops, r.holds, r.steps = slices.Clone(r.ops), slices.Clone(r.holds), slices.Clone(r.steps)
			r.writes, r.places, r.waits = slices.Clone(r.writes), slices.Clone(r.places), slices.Clone(r.waits)
			r.turns, r.tickets, r.execs = slices.Clone(r.turns), slices.Clone(r.tickets), slices.Clone(r.execs)
			if found := oracles[m.oracle](&r); kinds != nil && len(found) > 0 {
				t.Fatalf("seed %d is wrong without a mistake: %v", seed, found)
			}
			if !m.spoil(rand.New(rand.NewPCG(uint64(seed), 11)), &r) {
				continue
			}
			if made++; len(oracles[m.oracle](&r)) > 0 {
				seen++
			}
		}
		share := 100 * seen / max(1, made)
		t.Logf("%s %-45s %3d %% of %d", m.oracle, m.name, share, made)
		if made < histories/8 || share < m.seen {
			t.Errorf("%s should find %q in at least %d %%", m.oracle, m.name, m.seen)
		}
	}
}

// A mistake changes a correct history. spoil returns false if the history has no place where an
// oracle must find the mistake.
type mistake struct {
	name   string
	oracle string // that must find it
	spoil  func(rng *rand.Rand, r *record) bool
	seen   int // the least percentage of histories in which it is found
}

// The mistakes. If less than 100 % must be found, some of the changed histories are possible, because
// answers are missing or slow.
var mistakes = []mistake{
	{"another owner renews", "O4", func(rng *rand.Rand, r *record) bool {
		op, ok := one(rng, r.ops, is(oracle.Renew, oracle.Yes))
		return ok && set(&op.Owner, "z.1")
	}, 100},
	{"another owner gives back", "O4", func(rng *rand.Rand, r *record) bool {
		op, ok := one(rng, r.ops, is(oracle.Release, oracle.Yes))
		return ok && set(&op.Owner, "z.1")
	}, 100},
	{"another owner gets the grant", "O4", func(rng *rand.Rand, r *record) bool {
		op, ok := one(rng, r.ops, is(oracle.Acquire, oracle.Yes), r.isKnown)
		later := func(o oracle.Op) bool {
			return o.Owner == op.Owner && o.Outcome == oracle.Yes && o.Kind != oracle.Acquire
		}
		return ok && slices.ContainsFunc(r.ops, later) && set(&op.Owner, "z.1")
	}, 100},
	{"a release happens twice", "O4", func(rng *rand.Rand, r *record) bool {
		op, ok := one(rng, r.ops, is(oracle.Release, oracle.Yes), r.isKnown)
		r.ops = append(r.ops, *op)
		return ok
	}, 100},
	{"a grant while another owner has the lock", "O4", func(rng *rand.Rand, r *record) bool {
		held, ok := one(rng, r.ops, is(oracle.Renew, oracle.Yes), r.isKnown)
		given, also := one(rng, r.ops, is(oracle.Release, oracle.Yes), func(o oracle.Op) bool {
			return o.Owner == held.Owner && o.Call > held.Return+oracle.Time(slack) && o.Call < held.Call+oracle.Time(held.TTL-slack)
		})
		op, too := one(rng, r.ops, is(oracle.Acquire, oracle.Yes), func(o oracle.Op) bool { return o.Owner != held.Owner })
		return ok && also && too && set(&op.Call, held.Return+1) && set(&op.Return, given.Call-1)
	}, 100},
	{"a refusal becomes a grant", "O4", func(rng *rand.Rand, r *record) bool {
		op, ok := one(rng, r.ops, is(oracle.Acquire, oracle.No))
		return ok && set(&op.Outcome, oracle.Yes)
	}, 40},
	{"a renewal is refused before the end", "O4", func(rng *rand.Rand, r *record) bool {
		op, ok := one(rng, r.ops, is(oracle.Renew, oracle.Yes), r.isKnown, func(o oracle.Op) bool {
			return slices.ContainsFunc(r.ops, func(p oracle.Op) bool { return p.Owner == o.Owner && p.Kind == oracle.Release && p.Call > o.Return })
		})
		return ok && set(&op.Outcome, oracle.No)
	}, 40},
	{"a renewal after the end", "O4", func(rng *rand.Rand, r *record) bool {
		op, ok := one(rng, r.ops, is(oracle.Acquire, oracle.Yes), r.isKnown, func(o oracle.Op) bool {
			return !slices.ContainsFunc(r.ops, func(p oracle.Op) bool { return p.Owner == o.Owner && p.Kind == oracle.Renew })
		})
		late := *op
		late.Kind, late.Call = oracle.Renew, op.Return+oracle.Time(op.TTL+slack)+1
		late.Return = late.Call + 1
		r.ops = append(r.ops, late)
		return ok
	}, 100},
	{"a release is missing", "O4", func(rng *rand.Rand, r *record) bool {
		i := slices.IndexFunc(r.ops, is(oracle.Release, oracle.Yes))
		if i < 0 {
			return false
		}
		r.ops = slices.Delete(r.ops, i, i+1)
		return true
	}, 50},
	{"a grant is missing", "O4", func(rng *rand.Rand, r *record) bool {
		op, ok := one(rng, r.ops, is(oracle.Acquire, oracle.Yes), r.isKnown)
		return ok && set(&op.Kind, oracle.Renew)
	}, 100},

	{"belief too early", "O1", func(rng *rand.Rand, r *record) bool {
		h, ok := one(rng, r.holds, func(h oracle.Hold) bool { return h.To > h.From })
		earlier, also := one(rng, r.holds, func(o oracle.Hold) bool { return o.To < h.From && o.To > o.From })
		return ok && also && set(&h.From, earlier.To-1)
	}, 100},
	{"belief that never ends", "O1", func(rng *rand.Rand, r *record) bool {
		h, ok := one(rng, r.holds, func(h oracle.Hold) bool { return h.To > h.From })
		later := slices.ContainsFunc(r.holds, func(o oracle.Hold) bool { return o.From > h.To })
		return ok && later && set(&h.To, oracle.Never)
	}, 100},
	{"an update is left out", "O2", func(rng *rand.Rand, r *record) bool {
		if len(r.writes) == 0 {
			return false
		}
		i := rng.IntN(len(r.writes))
		r.writes = slices.Delete(r.writes, i, i+1)
		return true
	}, 100},
	{"a write from an old value", "O2", func(rng *rand.Rand, r *record) bool {
		w, ok := one(rng, r.writes, func(w oracle.Write) bool { return w.Base > 0 })
		return ok && set(&w.Base, w.Base-1)
	}, 100},
	{"two writes in another order", "O2", func(rng *rand.Rand, r *record) bool {
		if len(r.writes) < 2 {
			return false
		}
		i := rng.IntN(len(r.writes) - 1)
		r.writes[i], r.writes[i+1] = r.writes[i+1], r.writes[i]
		return true
	}, 100},
	{"a fence twice", "O3", func(rng *rand.Rand, r *record) bool {
		h, ok := one(rng, r.holds, func(oracle.Hold) bool { return true })
		other, also := one(rng, r.holds, func(o oracle.Hold) bool { return o.Fence != h.Fence })
		return ok && also && set(&h.Fence, other.Fence)
	}, 100},
	{"two fences are exchanged", "O3", func(rng *rand.Rand, r *record) bool {
		h, ok := one(rng, r.holds, func(oracle.Hold) bool { return true })
		other, also := one(rng, r.holds, func(o oracle.Hold) bool { return o.Fence != h.Fence })
		if !ok || !also {
			return false
		}
		h.Fence, other.Fence = other.Fence, h.Fence
		return true
	}, 100},
	{"a waiter that is stranded", "O5", func(rng *rand.Rand, r *record) bool {
		r.end += oracle.Time(healWithin)
		w, ok := one(rng, r.waits)
		return ok && set(&w.To, oracle.Never)
	}, 100},
	{"a place that is passed over", "O6", func(rng *rand.Rand, r *record) bool {
		p, ok := one(rng, r.places, func(p oracle.Place) bool { return p.Granted != oracle.Never && !p.Deaf })
		later := func(o oracle.Place) bool {
			return o.Since > p.Since && o.Granted > p.Granted && o.Granted != oracle.Never
		}
		return ok && slices.ContainsFunc(r.places, later) && set(&p.Granted, oracle.Never) && set(&p.Gone, oracle.Never)
	}, 100},
	{"a loss before its time", "O7", func(rng *rand.Rand, r *record) bool {
		h, ok := one(rng, r.holds, func(h oracle.Hold) bool { return h.To < carried(h) })
		return ok && set(&h.Early, h.To)
	}, 100},
	{"a step after the release", "O8", func(rng *rand.Rand, r *record) bool {
		s, ok := one(rng, r.steps, func(oracle.Step) bool { return true })
		h, also := one(rng, r.holds, func(h oracle.Hold) bool { return ok && h.Fence == s.Fence })
		return ok && also && set(&s.At, h.To+1)
	}, 100},
	{"belief without its last proof", "O8", func(rng *rand.Rand, r *record) bool {
		less := func(h oracle.Hold) oracle.Hold { h.Proofs = h.Proofs[:len(h.Proofs)-1]; return h }
		h, ok := one(rng, r.holds, func(h oracle.Hold) bool { h = less(h); return h.To > carried(h) })
		return ok && set(h, less(*h))
	}, 100},
	{"a margin that is ignored", "O8", func(rng *rand.Rand, r *record) bool {
		h, ok := one(rng, r.holds)
		return ok && set(&h.To, carried(*h)+1)
	}, 100},
}

// The mistakes in a history of a semaphore with three slots, and its writers.
var mistakesOfKinds = []mistake{
	{"a slot twice", "O1", func(rng *rand.Rand, r *record) bool {
		h, other, ok := r.sideBySide(rng)
		return ok && set(&h.Slot, other.Slot)
	}, 100},
	{"a writer beside a sharer", "O1", func(rng *rand.Rand, r *record) bool {
		h, _, ok := r.sideBySide(rng)
		return ok && set(&h.Slots, 0) && set(&h.Slot, 0)
	}, 100},
	{"one holder too many", "O1", func(rng *rand.Rand, r *record) bool {
		for i := range r.holds {
			r.holds[i].Slots = min(r.holds[i].Slots, 2)
		}
		_, ok := one(rng, r.holds, isUsed, func(h oracle.Hold) bool { return h.Slot == 2 })
		return ok
	}, 100},
	{"two sharers with one fence", "O3", func(rng *rand.Rand, r *record) bool {
		h, other, ok := r.sideBySide(rng)
		return ok && set(&h.Fence, other.Fence)
	}, 100},
	{"the fence of a slot goes back", "O3", func(rng *rand.Rand, r *record) bool {
		h, ok := one(rng, r.holds, isUsed, isSharer)
		earlier, also := one(rng, r.holds, isUsed, isSharer, func(o oracle.Hold) bool { return o.Slot == h.Slot && o.From < h.From })
		return ok && also && set(&h.Fence, earlier.Fence-1)
	}, 100},
	{"a writer's fence below a sharer's", "O3", func(rng *rand.Rand, r *record) bool {
		h, ok := one(rng, r.holds, isUsed, func(h oracle.Hold) bool { return h.Slots == 0 })
		earlier, also := one(rng, r.holds, isUsed, isSharer, func(o oracle.Hold) bool { return o.From < h.From })
		return ok && also && set(&earlier.Fence, h.Fence+1)
	}, 100},
	{"a newcomer that passes the line", "O6", func(rng *rand.Rand, r *record) bool {
		p, ok := one(rng, r.places, func(p oracle.Place) bool { return p.Granted != oracle.Never && p.Granted > p.Joined+1 && !p.Deaf })
		r.places = append(r.places, oracle.Place{Lock: p.Lock, Since: p.Since + 1, Joined: p.Joined + 1, Gone: p.Joined + 1, Granted: p.Joined + 1})
		return ok
	}, 100},
	{"two inner calls at a time", "O1 of turns", func(rng *rand.Rand, r *record) bool {
		turn, ok := one(rng, r.turns)
		next, also := one(rng, r.turns, func(o oracle.Hold) bool { return o.Lock == turn.Lock && o.From > turn.From })
		return ok && also && set(&turn.To, next.From+1)
	}, 100},
	{"a ticket that is adopted twice", "O9", func(rng *rand.Rand, r *record) bool {
		t, ok := one(rng, r.tickets, isAdopted)
		return ok && set(&t.Adopted, slices.Concat(t.Adopted, t.Adopted))
	}, 100},
	{"an adoption without a new fence", "O9", func(rng *rand.Rand, r *record) bool {
		t, ok := one(rng, r.tickets, isAdopted)
		return ok && set(&t.Passed.Fence, t.Adopted[0].Fence)
	}, 100},
	{"an adoption of another slot", "O9", func(rng *rand.Rand, r *record) bool {
		t, ok := one(rng, r.tickets, isAdopted)
		return ok && set(&t.Passed.Slot, t.Passed.Slot+1)
	}, 100},
	{"a hold between Pass and Adopt", "O9", func(rng *rand.Rand, r *record) bool {
		t, ok := one(rng, r.tickets, isAdopted)
		between := t.Passed
		between.From, between.To = t.Passed.To+1, t.Passed.To+2
		r.holds = append(r.holds, between)
		return ok
	}, 100},
	{"an Exec that runs twice", "O10", func(rng *rand.Rand, r *record) bool {
		e, ok := one(rng, r.execs, hasRun)
		return ok && set(&e.Ran, slices.Concat(e.Ran, e.Ran))
	}, 100},
	{"an Exec that was refused and has run", "O10", func(rng *rand.Rand, r *record) bool {
		e, ok := one(rng, r.execs, hasRun)
		return ok && set(&e.Outcome, oracle.No)
	}, 100},
	{"an Exec that was confirmed and has not run", "O10", func(rng *rand.Rand, r *record) bool {
		e, ok := one(rng, r.execs, func(e oracle.Exec) bool { return e.Outcome == oracle.Yes })
		return ok && set(&e.Ran, nil)
	}, 100},
	{"an Exec of a former holder", "O10", func(rng *rand.Rand, r *record) bool {
		e, ok := one(rng, r.execs, hasRun)
		later, also := one(rng, r.execs, hasRun, func(o oracle.Exec) bool { return o.Under.Slot == e.Under.Slot && o.Under.Fence > e.Under.Fence })
		return ok && also && set(&e.Ran, []int{later.Ran[0] + 1})
	}, 100},
}

func isUsed(h oracle.Hold) bool      { return h.To > h.From }
func isSharer(h oracle.Hold) bool    { return h.Slots > 0 }
func isAdopted(t oracle.Ticket) bool { return len(t.Adopted) > 0 && isUsed(t.Adopted[0]) }
func hasRun(e oracle.Exec) bool      { return len(e.Ran) > 0 }

// sideBySide returns two holds that overlap.
func (r *record) sideBySide(rng *rand.Rand) (h, other *oracle.Hold, ok bool) {
	for _, i := range rng.Perm(len(r.holds)) {
		h = &r.holds[i]
		if other, ok = one(rng, r.holds, func(o oracle.Hold) bool { return isUsed(*h) && o.From < h.From && h.From < o.To }); ok {
			break
		}
	}
	return h, other, ok
}

// one returns a random element that meets all conditions, or a zero value if there is none.
func one[T any](rng *rand.Rand, list []T, wanted ...func(T) bool) (*T, bool) {
	for _, i := range rng.Perm(len(list)) {
		if !slices.ContainsFunc(wanted, func(is func(T) bool) bool { return !is(list[i]) }) {
			return &list[i], true
		}
	}
	return new(T), false
}

// isKnown reports whether all operations of the same owner have a known outcome.
func (r *record) isKnown(op oracle.Op) bool {
	return !slices.ContainsFunc(r.ops, func(o oracle.Op) bool { return o.Owner == op.Owner && o.Outcome == oracle.Unknown })
}

func set[T any](field *T, value T) bool {
	*field = value
	return true
}

func is(kind oracle.OpKind, outcome oracle.Outcome) func(oracle.Op) bool {
	return func(o oracle.Op) bool { return o.Kind == kind && o.Outcome == outcome }
}

// carried returns the end of the last proof of a hold.
func carried(h oracle.Hold) (until oracle.Time) {
	for _, p := range h.Proofs {
		until = max(until, p.Until)
	}
	return until
}
