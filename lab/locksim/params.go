package locksim

import (
	"math/rand/v2"
	"time"
)

// params describe a history. All of them come from its seed, because some mistakes show only on a fast
// network, and others only on a slow one.
type params struct {
	settings
	mix        *mix // nil if the history has mutexes only
	clients    int
	workers    int // goroutines per client
	locks      int
	ttls       []time.Duration // by lock
	margins    []time.Duration // Config.Margin, by client
	calls      int             // of all workers together
	until      time.Duration   // when faults and new calls end
	latency    time.Duration   // the longest usual delay in one direction
	think      time.Duration   // the longest usual time between two calls of a worker
	length     time.Duration   // the longest time for a short hold
	roomWithin time.Duration   // in which a sharer at the head of a line must get a free slot; 0 is any time
	faults     int
	ofRequests int    // the percentage of faults that hit one request
	lossy      bool   // some faults break an assumption of docs/reference/guarantees.md
	lossyKinds []kind // those faults, if not all of outOfModel
	halves     bool   // some calls ask for half of the lock's TTL
	drift      int    // by how many thousandths the server's clock is too fast, or too slow if negative
	flaw       flaw   // in the use of the database
	proto      int    // RESP 2 or 3
	rueidis    []bool // by client: whether it uses rueidis or go-redis

	oneServer     bool          // clients know that the server is not a cluster, so they may batch requests
	burstInterval time.Duration // if set, calls start only at multiples of it
}

// paramsOf returns the parameters of a history in TestHistories. The divisors are coprime, so all combinations occur.
func paramsOf(seed uint64) params {
	p := newParams(source(seed, 1))
	p.oneServer = seed%5 < 3
	if seed%3 == 0 {
		p.drawMix(source(seed, 7))
	} else if seed%5 == 0 {
		p.drawBursts(source(seed, 8))
	}

	if seed%4 >= 2 {
		p.drawOptions(source(seed, 6))
	}

	return p
}

func newParams(rng *rand.Rand) params {
	p := params{
		clients:    2 + rng.IntN(4),
		workers:    1 + rng.IntN(4),
		locks:      1 + rng.IntN(3),
		calls:      150 + rng.IntN(100),
		until:      time.Second + upTo(rng, 3*time.Second),
		latency:    pick(rng, []time.Duration{20, 100, 500, 2000, 8000}) * time.Microsecond,
		think:      pick(rng, []time.Duration{1, 5, 20, 60}) * time.Millisecond,
		length:     pick(rng, []time.Duration{100, 1000, 5000}) * time.Microsecond,
		faults:     10 + rng.IntN(30),
		ofRequests: 30 + rng.IntN(50),
		lossy:      rng.IntN(8) == 0,
		proto:      2 + rng.IntN(2),
		halves:     rng.IntN(6) == 0,
	}
	if rng.IntN(5) == 0 {
		p.faults = rng.IntN(4) // so few that the order of the line can be judged
	}

	if rng.IntN(3) == 0 {
		p.drift = rng.IntN(2*mostDrift+1) - mostDrift
	}

	for range p.locks {
		ttl := time.Duration(200+rng.IntN(1800)) * time.Millisecond
		if rng.IntN(12) == 0 { // after a hand-off, such a long TTL is shorter at first
			ttl = time.Duration(3+rng.IntN(6)) * time.Second
		}

		p.ttls = append(p.ttls, ttl)
	}

	for range p.clients {
		margin := time.Duration(0)
		if p.drift == 0 && rng.IntN(4) == 0 { // a margin below the default is safe only without drift
			margin = time.Duration(10+rng.IntN(100)) * time.Millisecond
		}

		p.margins = append(p.margins, margin)
		p.rueidis = append(p.rueidis, rng.IntN(3) == 0)
	}

	return p
}

// mostDrift is the largest drift of a clock, in thousandths. It is a little less than the default margin.
const mostDrift = 90

// calm removes all faults, and makes the network fast.
func (p *params) calm() {
	p.faults, p.lossy, p.halves, p.drift = 0, false, false, 0
	p.latency, p.think, p.length = 100*time.Microsecond, 20*time.Millisecond, 5*time.Millisecond
}

// marginOf returns the margin for a TTL, by the rules of Config.Margin.
func marginOf(configured, ttl time.Duration) time.Duration {
	if configured > 0 && configured < ttl/3 {
		return configured
	}

	return max(ttl/10, 2*time.Millisecond)
}

// source returns the random source for one part of a history. So no part depends on how many numbers
// another part has drawn.
func source(seed uint64, part ...uint64) *rand.Rand {
	x := uint64(0x9e3779b97f4a7c15)
	for _, p := range part {
		x = (x ^ p) * 0xff51afd7ed558ccd
		x ^= x >> 33
	}

	return rand.New(rand.NewPCG(seed, x))
}
