package flush

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// This file has the schedules in which values are inside JSON, and in which removed entries lose their rows.

// simPadding makes a number so long that a hash with a few of them has several pages.
var simPadding = strings.Repeat("0", 70_000)

// shapedMappings are takeMappings with other settings. Each hit is a hash with JSON in a field and with a local time, each
// element of the queue has an array, and the fields of seen lose their rows.
func shapedMappings(rng *rand.Rand) []Mapping {
	all := takeMappings()[1:]
	hits, queue, seen := &all[0], &all[1], &all[2]
	hits.Keys, hits.Source = "hits:{id}:{number}", Hashes
	hits.Columns = []Column{{Name: "n", Field: "data.n", Type: Int64, Merge: Add}, {Name: "at", Type: Timestamp, StoredIn: "Asia/Shanghai", Merge: Max}}
	if rng.IntN(2) == 0 {
		hits.Columns = append(hits.Columns, Column{Name: "whole", Field: ".", Type: JSON, Merge: First})
	}
	queue.Each, queue.Columns = &Each{Path: "items"}, []Column{{Name: "n", Field: "value", Type: Int64}}
	seen.Missing = Delete
	return all
}

// shapedWorldsOf returns a newWorld for the one of shapedMappings that has a table, or with "" for some of them.
func shapedWorldsOf(table string) func(uint64, flaw) *world {
	return func(seed uint64, f flaw) *world {
		rng := rand.New(rand.NewPCG(seed, 5))
		all := shapedMappings(rng)
		rng.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
		all = slices.DeleteFunc(all, func(m Mapping) bool { return table != "" && m.Table != table })
		w := newTakeWorldOf(seed, f, all[:min(len(all), 1+rng.IntN(3))])
		if w.takes.mappingOf("seen") != nil {
			w.takes.wasRemoved = make(map[int64]bool)
			w.events.mayPause = true // if the first pass can't count the rows, or Redis has lost the record of it
		}
		return w
	}
}

// produceShaped is produceItems for shapedMappings. It reports false if that has to write instead.
func (w *world) produceShaped(m *Mapping, a account) bool {
	k, id := w.takes, strconv.FormatInt(a.id, 10)
	switch {
	case m.Missing == Delete && w.rng.IntN(2) == 0:
		k.wasRemoved[a.id] = true
		w.command("HDEL", "seen", id)
		w.note("producer", "removes", id)
	case m.Missing == Delete && w.seed%4 == 0:
		w.command("HSET", "seen", id, simPadding+strconv.Itoa(w.rng.IntN(2)))
		w.note("producer", "sets", id)
	case m.Table == "hits" && m.Source == Hashes:
		w.counter++
		n := 1 + w.rng.Int64N(1<<20)
		w.command("HSET", fmt.Sprintf("hits:%d:%d", a.id, w.counter), "data", fmt.Sprintf(`{"n":%d}`, n), "at", "2026-03-02 08:00:00")
		k.written[a] += n
		k.writes++
	case m.Table == "queue" && m.Each != nil:
		w.counter++
		items := slices.Repeat([]string{strconv.Itoa(w.counter)}, 1+w.rng.IntN(3))
		k.written[account{"queue", int64(w.counter)}] = int64(len(items))
		if w.counter%23 == 0 {
			items[len(items)-1] = `"x"`
		}
		w.command("RPUSH", "queue", fmt.Sprintf(`{"id":%d,"items":[%s]}`, w.counter, strings.Join(items, ",")))
		k.writes++
	default:
		return false
	}
	return true
}

// amountOfShaped is amountOf for the entries of shapedMappings.
func amountOfShaped(e dialect.ParkedEntry) (a account, n int64, isShaped bool) {
	var document struct {
		ID, N int64
		Items []any
	}
	if e.Kind != "hash" {
		isShaped = strings.HasPrefix(e.Value, "{") && json.Unmarshal([]byte(e.Value), &document) == nil
		return account{"queue", document.ID}, int64(len(document.Items)), isShaped
	}
	fields := batch.ItemOf(&e).Fields
	isShaped = json.Unmarshal([]byte(fields[slices.Index(fields, "data")+1]), &document) == nil
	id, _ := strconv.ParseInt(strings.Split(e.Key, ":")[1], 10, 64)
	return account{"hits", id}, document.N, isShaped
}

// amountOfRow returns what a row adds or sets. Each element of the queue counts as 1.
func amountOfRow(row *Row) int64 {
	switch {
	case row.Delete:
		return 0
	case row.Mapping.Table == "queue":
		return int64(len(row.origin.TableRows()))
	}
	return row.Values[0].(int64)
}

// checkShaped is called for each row just before its commit.
func (w *world) checkShaped(row *Row) {
	id := row.origin.Cells[0].(int64)
	if row.Delete && !w.takes.wasRemoved[id] && w.events.losses == nil && !w.takes.wasRestored {
		w.fail("%s: the row %d is deleted, and its field was never removed", harmed, id)
	}
	if row.Mapping.Table != "hits" || len(row.Values) < 2 {
		return
	}
	if at, _ := row.Values[1].(time.Time); !at.Equal(time.Date(2026, 3, 2, 0, 0, 0, 0, time.UTC)) {
		w.fail("%s: a time in Shanghai becomes %v", harmed, row.Values[1])
	}
	if want := fmt.Sprintf(`{"at":"2026-03-02 08:00:00","data":"{\"n\":%d}"}`, row.Values[0]); len(row.Values) > 2 && row.Values[2] != want {
		w.fail("%s: a whole hash becomes %v", harmed, row.Values[2])
	}
}

// findSurplusRow describes a row whose field is gone, or returns "". No resync finds a key that Redis has lost
// together with its digest.
func (w *world) findSurplusRow() string {
	fields := w.redis.Peek("seen").Fields
	if w.takes.wasRemoved == nil || (len(fields) == 0 && (w.events.losses != nil || w.takes.wasRestored)) {
		return ""
	}
	for id := range w.db.items.seen {
		// Only existing Redis keys are written again. See docs/operations/flush.md#after-a-restore.
		if len(fields) == 0 && slices.Contains(w.takes.reappeared, id) {
			continue
		}
		if field := fmt.Sprint(id); fields[field] == "" && !w.isParked(simEntryName("seen", field)) {
			return fmt.Sprintf("the field %d is gone", id)
		}
	}
	return ""
}

func (s simSink) rowFinder() batch.RowFinder { return s }

func (s simSink) FindSurplus(_ context.Context, contents []batch.Contents) (surplus [][][]any, err error) {
	err = s.ask("surplus", func(db *simDB) error {
		surplus = make([][][]any, 1) // seen is the only key
		for _, id := range slices.Sorted(maps.Keys(db.items.seen)) {
			isKept := slices.ContainsFunc(contents[0].PrimaryKeys, func(key []any) bool { return key[0] == id })
			if (!isKept && s.world.flaw != keepsSurplus) || s.world.flaw == deletesAllRows {
				surplus[0] = append(surplus[0], []any{id})
			}
		}
		return nil
	})
	return surplus, err
}

func (s simSink) CountRows(context.Context, *route.Route, int) (count int, err error) {
	err = s.ask("count", func(db *simDB) error {
		count = len(db.items.seen)
		return nil
	})
	return count, err
}

// TestSimulationOfShapes reads the same variables as TestSimulation.
func TestSimulationOfShapes(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	n, seed := fromEnv("LOCKKEEPER_SIM_SCHEDULES", 45), fromEnv("LOCKKEEPER_SIM_SEED", 1)
	seen := make(census)
	require.Equal(t, simulate(t, shapedWorldsOf(""), uint64(seed), n, "", seen), nil)
	t.Logf("%d schedules: %v", n, seen)
}

// Each of these takes out one safeguard.
const (
	keepsSurplus   flaw = "the rows of removed entries stay"
	deletesAllRows flaw = "the rows of present entries are deleted too"
)

func TestSimulationFindsFlawsOfShapes(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	testcost.Long(t, "the simulations without safeguards")
	for f, c := range map[flaw]struct{ table, harm string }{
		keepsSurplus: {"seen", diverged}, deletesAllRows: {"seen", harmed}, noPosition: {"queue", doubled}, noParking: {"hits", lost},
	} {
		t.Run(string(f), func(t *testing.T) { findFlaw(t, shapedWorldsOf(c.table), f, c.harm) })
	}
}
