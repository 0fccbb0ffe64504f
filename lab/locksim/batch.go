package locksim

import (
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// drawBursts makes the workers of each client call at the same instants. A client only batches requests that have the
// same TTL, and only while it has at least 8 concurrent callers.
func (p *params) drawBursts(rng *rand.Rand) {
	const bursts = 5
	p.clients = 2
	p.workers = 24 + rng.IntN(12)
	p.locks = pick(rng, []int{8, 32, 128})
	p.ttls = slices.Repeat(p.ttls[:1], p.locks)
	p.latency = pick(rng, []time.Duration{2, 8}) * time.Millisecond
	p.calls = bursts * p.clients * p.workers
	p.burstInterval = p.until / bursts
}

// A batchKind is a script that acquires or releases several locks. The oracles judge single requests, so a history
// records a batch as the requests that it replaces.
type batchKind string

const (
	unbatched    batchKind = ""
	acquireBatch batchKind = "acquire_batch.lua"
	releaseBatch batchKind = "release_batch.lua"
	acquireAll   batchKind = "acquireall.lua"
	releaseAll   batchKind = "releaseall.lua"
)

// batchKindOf recognizes a script by the layout of its keys.
func batchKindOf(keys, args []string) batchKind {
	count := func(suffix string) (n int) {
		for _, key := range keys {
			if strings.HasSuffix(key, "}"+suffix) {
				n++
			}
		}

		return n
	}
	locks := count(":lk-line")
	switch {
	case locks < 2:
		return unbatched
	case count(":lk-fence") == 0:
		return releaseAll
	case count(":lk-places") == 0:
		return acquireAll
	case len(args) == locks:
		return releaseBatch
	}

	return acquireBatch
}

// A request has the keys and arguments of a script.
type request struct{ keys, args []string }

// split returns the single requests that a batch replaces. The header of each script documents its arguments.
func (k batchKind) split(keys, args []string) (singles []request) {
	add := func(lock string, args ...string) {
		tag := "{" + lock + "}"
		singles = append(singles, request{[]string{lock, tag + ":lk-fence", tag + ":lk-line", tag + ":lk-places"}, args})
	}
	keysPerMutex := 4 // the lock, its fence counter and the two keys of its wait queue
	if len(keys) > keysPerMutex && strings.Contains(keys[keysPerMutex], ":lk-server") {
		keysPerMutex++ // the key of the failover pause
	}

	switch k {
	case unbatched:
		return []request{{keys, args}}
	case acquireBatch:
		for i, owner := range args[4:] {
			add(keys[i*keysPerMutex], owner, args[0], args[1], args[2], args[3])
		}
	case releaseBatch:
		for i, owner := range args {
			add(keys[i*keysPerMutex], owner, "")
		}
	case acquireAll:
		for i, lock := range keys[:len(keys)/3] {
			own := args[min(3*i+1, len(args)-3):]
			add(lock, own[0], own[1], own[2], args[0])
		}
	case releaseAll:
		for i, lock := range keys[:len(keys)/2] {
			add(lock, args[min(i, len(args)-1)], "")
		}
	}

	return singles
}

// skipped is the reply for a lock that a batch left unchanged.
type skipped struct{}

// replyTo returns the part of a reply that belongs to the i-th request of split.
func (k batchKind) replyTo(i int, reply any) any {
	if k == acquireAll {
		if _, isRefusal := reply.(int64); isRefusal {
			return skipped{}
		}

		return reply
	}

	list, isList := reply.([]any)
	if k == unbatched || !isList {
		return reply
	}

	if list[i] == nil || list[i] == int64(0) {
		return skipped{}
	}

	return list[i]
}
