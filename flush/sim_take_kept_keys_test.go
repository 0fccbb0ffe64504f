package flush

import (
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/memredis"
)

// In this variant of the take workload, keys remain in Redis after they are consumed. Counters are reset to 0, and
// the queue is a stream that other consumer groups read too. The application also reports its changes to hits and
// seen in Changed sets.

// countersWithTTL is the number of hits counters that exist from the start, with a TTL.
const countersWithTTL = rejectedEvery + 1

func keptKeyMappings() []Mapping {
	views, hits, queue, seen := takeMappings()
	views.KeepKeys = true
	hits.KeepKeys = true
	hits.Changed = "changed hits"
	queue.Source = Streams
	queue.Group = "former"
	seen.Keys = "see{rest}"
	seen.Changed = "changed seen"
	return []Mapping{views, hits, queue, seen}
}

// keptKeyWorlds sets up runs of this variant. table may be anyTable.
func keptKeyWorlds(table string) worldFactory {
	return func(seed uint64, bug injectedBug) *world {
		rng := rand.New(rand.NewPCG(seed, 4))
		w := newTakeWorldWith(seed, bug, drawMappings(rng, keptKeyMappings(), table))
		if w.takes.mappingOf("queue") != nil {
			w.createPartlyConsumedStream()
		}
		if w.takes.mappingOf("hits") != nil {
			for id := range countersWithTTL {
				w.redis.SetString("hits:"+strconv.Itoa(id), "0", 1000*time.Hour)
			}
		}
		w.replicate()
		return w
	}
}

// createPartlyConsumedStream adds five entries. The consumer that the job replaces has read four, and acknowledged two.
func (w *world) createPartlyConsumedStream() {
	for range 5 {
		w.writeSeq++
		id := strconv.Itoa(w.writeSeq)
		w.command("XADD", "queue", "0-"+id, "n", id)
	}
	w.command("XGROUP", "CREATE", "queue", "former", "0")
	w.command("XGROUP", "CREATE", "queue", "audit", "0")
	w.command("XREADGROUP", "GROUP", "former", "c", "COUNT", "4", "STREAMS", "queue", ">")
	w.command("XACK", "queue", "former", "0-1", "0-3")

	for _, unacknowledged := range []int64{2, 4, 5} {
		w.takes.written[account{"queue", unacknowledged}] = 1
	}
}

// runAuditConsumer has an unrelated consumer group acknowledge its pending entries, which must still be in the stream,
// and read up to count more.
func (w *world) runAuditConsumer(count int) {
	reply, _ := w.redis.Do("XPENDING", "queue", "audit", "-", "+", "1000")
	pending, _ := reply.([]any)
	for _, entry := range pending {
		id := entry.([]any)[0].(string)
		if !slices.ContainsFunc(w.redis.Peek("queue").Entries, func(e memredis.Entry) bool { return e.ID.String() == id }) {
			w.failf("%s: entry %s was trimmed before the audit group acknowledged it", lost, id)
		}
		w.command("XACK", "queue", "audit", id)
	}
	w.command("XREADGROUP", "GROUP", "audit", "c", "COUNT", strconv.Itoa(count), "STREAMS", "queue", ">")
}

// isFullyConsumed reports whether a kept key has nothing left to consume. For a stream, it also advances the audit
// group, which would otherwise prevent trimming.
func (w *world) isFullyConsumed(key string) bool {
	table, _, _ := strings.Cut(key, ":")
	value := w.redis.Peek(key)
	switch m := w.takes.mappingOf(table); {
	case m == nil:
		return false
	case m.Source == Streams:
		w.runAuditConsumer(1000)
		return value.Len() == 0
	case m.KeepKeys && value.Kind == memredis.Hash:
		counters := slices.Collect(maps.Values(value.Fields))
		return !slices.ContainsFunc(counters, func(counter string) bool { return counter != "0" })
	default:
		return m.KeepKeys && value.Text == "0"
	}
}

// checkKeptKeys checks that the initial counters still exist, with a TTL.
func (w *world) checkKeptKeys() {
	if m := w.takes.mappingOf("hits"); m == nil || !m.KeepKeys {
		return
	}
	for id := range countersWithTTL {
		if key := "hits:" + strconv.Itoa(id); w.redis.Peek(key).Expires.IsZero() {
			w.failf("%s: %s or its TTL is gone", lost, key)
		}
	}
}
