package flush

import (
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/memredis"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// This file has the schedules in which keys stay although they are taken, and in which the application lists its changes.

const simListed = "lockkeeper:flush:{sim}:listed"

// stayingMappings are takeMappings with other settings. The counters stay at 0, the queue is a stream, and the
// application lists the changes of hits and seen.
func stayingMappings() []Mapping {
	all := takeMappings()
	views, hits, queue, seen := &all[0], &all[1], &all[2], &all[3]
	views.KeepKeys = true
	hits.KeepKeys, hits.Changed = true, "changed hits"
	queue.Source, queue.Group = Streams, "former"
	seen.Keys, seen.Changed = "see{rest}", "changed seen"
	return all
}

// stayingWorldsOf returns a newWorld for the one of stayingMappings that has a table, or with "" for some of them.
func stayingWorldsOf(table string) func(uint64, flaw) *world {
	return func(seed uint64, f flaw) *world {
		rng, all := rand.New(rand.NewPCG(seed, 4)), stayingMappings()
		rng.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
		all = slices.DeleteFunc(all, func(m Mapping) bool { return table != "" && m.Table != table })
		w := newTakeWorldOf(seed, f, all[:min(len(all), 1+rng.IntN(3))])
		if w.takes.mappingOf("queue") != nil {
			w.startFormerConsumer()
		}
		for id := 0; id <= refusedEvery && w.takes.mappingOf("hits") != nil; id++ {
			w.redis.SetString("hits:"+strconv.Itoa(id), "0", 1000*time.Hour)
		}
		w.replicate()
		return w
	}
}

// startFormerConsumer leaves a stream of which a consumer has read four entries, and has written two.
func (w *world) startFormerConsumer() {
	for id := 1; id <= 5; id++ {
		w.command("XADD", "queue", "0-"+strconv.Itoa(id), "n", strconv.Itoa(id))
		if id != 1 && id != 3 {
			w.takes.written[account{"queue", int64(id)}] = 1
		}
	}
	w.counter = 5
	w.command("XGROUP", "CREATE", "queue", "former", "0")
	w.command("XGROUP", "CREATE", "queue", "audit", "0")
	w.command("XREADGROUP", "GROUP", "former", "c", "COUNT", "4", "STREAMS", "queue", ">")
	w.command("XACK", "queue", "former", "0-1", "0-3")
}

func (w *world) enqueue(m *Mapping, text string) {
	if m.Source == Lists {
		w.command("RPUSH", "queue", text)
		return
	}
	w.command("XADD", "queue", "1-"+strconv.Itoa(w.counter), "n", text)
	if w.rng.IntN(4) == 0 {
		w.audit(1 + w.rng.IntN(8))
	}
}

// audit lets another consumer group acknowledge what it got before, which must still be in the stream, and read on.
func (w *world) audit(count int) {
	pending, _ := w.redis.Do("XPENDING", "queue", "audit", "-", "+", "1000")
	list, _ := pending.([]any)
	for _, entry := range list {
		id := entry.([]any)[0].(string)
		if !slices.ContainsFunc(w.redis.Peek("queue").Entries, func(e memredis.Entry) bool { return e.ID.String() == id }) {
			w.fail("%s: the entry %s is gone before the other group has acknowledged it", lost, id)
		}
		w.command("XACK", "queue", "audit", id)
	}
	w.command("XREADGROUP", "GROUP", "audit", "c", "COUNT", strconv.Itoa(count), "STREAMS", "queue", ">")
}

// listChange does what an application does after a change, if its mapping has Changed.
func (w *world) listChange(m *Mapping, member string) {
	if m.Changed != "" {
		w.command("SADD", m.Changed, member)
	}
}

// isAtRest reports whether a key that stays has nothing to take. The other group reads on meanwhile.
func (w *world) isAtRest(key string) bool {
	table, _, _ := strings.Cut(key, ":")
	switch m, v := w.takes.mappingOf(table), w.redis.Peek(key); {
	case m == nil:
		return false
	case m.Source == Streams:
		w.audit(1000)
		return v.Len() == 0
	case m.KeepKeys && v.Kind == memredis.Hash:
		return !slices.ContainsFunc(slices.Collect(maps.Values(v.Fields)), func(text string) bool { return text != "0" })
	default:
		return m.KeepKeys && v.Text == "0"
	}
}

// checkKeptKeys finds counters that have lost their keys or their TTLs.
func (w *world) checkKeptKeys() {
	if m := w.takes.mappingOf("hits"); m == nil || !m.KeepKeys {
		return
	}
	for id := range refusedEvery + 1 {
		if key := "hits:" + strconv.Itoa(id); w.redis.Peek(key).Expires.IsZero() {
			w.fail("%s: %s or its TTL is gone", lost, key)
		}
	}
}

// TestSimulationOfStayingKeys reads the same variables as TestSimulation.
func TestSimulationOfStayingKeys(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	n, seed := fromEnv("LOCKKEEPER_SIM_SCHEDULES", 45), fromEnv("LOCKKEEPER_SIM_SEED", 1)
	require.Equal(t, simulate(t, stayingWorldsOf(""), uint64(seed), n, "", make(census)), nil)
}

// Each of these takes out one safeguard.
const (
	keepsAmount  flaw = "a counter that stays keeps its amount"
	losesTTL     flaw = "a counter that stays loses its TTL"
	trimsAll     flaw = "a stream is trimmed without a look at other groups"
	skipsPending flaw = "what the former group has read counts as written"
)

func TestSimulationFindsFlawsOfStayingKeys(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	testcost.Long(t, "the simulations without safeguards")
	for _, c := range []struct {
		table string
		flaw  flaw
		harm  string
	}{
		{"hits", keepsAmount, doubled}, {"hits", losesTTL, lost}, {"queue", trimsAll, lost}, {"queue", skipsPending, lost},
	} {
		t.Run(string(c.flaw), func(t *testing.T) { findFlaw(t, stayingWorldsOf(c.table), c.flaw, c.harm) })
	}
}
