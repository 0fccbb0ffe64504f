package flush

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
)

// This variant of the take workload uses other data shapes:
//
//	hits    each hit is a hash, with JSON in one field and a local time in another
//	queue   each element is a JSON document whose array becomes several rows
//	seen    removing a field deletes its row

// The time of every hit, as Redis stores it and as the database must receive it.
const hitTimeInShanghai = "2026-03-02 08:00:00"

var hitTime = time.Date(2026, 3, 2, 0, 0, 0, 0, time.UTC)

// zeroPadding makes a number so long that a hash with a few of them spans several pages.
var zeroPadding = strings.Repeat("0", 70_000)

func shapedMappings(rng *rand.Rand) []Mapping {
	_, hits, queue, seen := takeMappings()
	hits.Keys = "hits:{id}:{number}"
	hits.Source = Hashes
	hits.Columns = []Column{
		{Name: "n", Field: "data.n", Type: Int64, Merge: Add},
		{Name: "at", Type: Timestamp, StoredIn: "Asia/Shanghai", Merge: Max},
	}
	if rng.IntN(2) == 0 {
		hits.Columns = append(hits.Columns, Column{Name: "whole", Field: ".", Type: JSON, Merge: First})
	}

	queue.Each = &Each{Path: "items"}
	queue.Columns = []Column{{Name: "n", Field: "value", Type: Int64}}
	seen.Missing = Delete
	return []Mapping{hits, queue, seen}
}

// shapedWorlds sets up runs of this variant. table may be anyTable.
func shapedWorlds(table string) worldFactory {
	return func(seed uint64, bug injectedBug) *world {
		rng := rand.New(rand.NewPCG(seed, 5))
		w := newTakeWorldWith(seed, bug, drawMappings(rng, shapedMappings(rng), table))
		if w.takes.mappingOf("seen") != nil {
			w.takes.removedFields = make(map[int64]bool)
			w.events.mayPause = true // if the first pass can't count the rows, or Redis loses the record of that pass
		}
		return w
	}
}

// produceShaped makes a write that is specific to shapedMappings, and reports whether it did.
func (w *world) produceShaped(m *Mapping, acct account) bool {
	model := w.takes
	id := strconv.FormatInt(acct.id, 10)
	switch {
	case m.Missing == Delete && w.oneIn(2):
		model.removedFields[acct.id] = true
		w.command("HDEL", "seen", id)
		w.log("producer", "removes", id)
	case m.Missing == Delete && w.seed%4 == 0:
		w.command("HSET", "seen", id, zeroPadding+strconv.Itoa(w.rng.IntN(2)))
		w.log("producer", "sets", id)
	case m.Table == "hits" && m.Source == Hashes:
		w.writeSeq++
		key := fmt.Sprintf("hits:%d:%d", acct.id, w.writeSeq)
		delta := w.randomDelta()
		w.command("HSET", key, "data", fmt.Sprintf(`{"n":%d}`, delta), "at", hitTimeInShanghai)
		model.written[acct] += delta
		model.writes++
	case m.Table == "queue" && m.Each != nil:
		w.writeSeq++
		items := slices.Repeat([]string{strconv.Itoa(w.writeSeq)}, 1+w.rng.IntN(3))
		if w.writeSeq%invalidEvery == 0 {
			items[len(items)-1] = strconv.Quote(notANumber)
		}
		w.command("RPUSH", "queue", fmt.Sprintf(`{"id":%d,"items":[%s]}`, w.writeSeq, strings.Join(items, ",")))
		model.written[account{"queue", int64(w.writeSeq)}] = int64(len(items))
		model.writes++
	default:
		return false
	}
	return true
}

// parseShapedParked is parseParked for the entries of shapedMappings. For other entries, ok is false.
func parseShapedParked(entry dialect.ParkedEntry) (acct account, amount int64, ok bool) {
	var document struct {
		ID, N int64
		Items []any
	}
	if entry.Kind != "hash" {
		ok = strings.HasPrefix(entry.Value, "{") && json.Unmarshal([]byte(entry.Value), &document) == nil
		return account{"queue", document.ID}, int64(len(document.Items)), ok
	}

	fields := batch.ItemOf(&entry).Fields
	data := fields[slices.Index(fields, "data")+1]
	ok = json.Unmarshal([]byte(data), &document) == nil
	id, _ := strconv.ParseInt(strings.Split(entry.Key, ":")[1], 10, 64)
	return account{"hits", id}, document.N, ok
}

// checkShapedRow checks that a delete is justified, and that a hit's values were converted correctly.
func (w *world) checkShapedRow(row *Row) {
	acct := accountOf(row)
	if row.Delete && !w.takes.removedFields[acct.id] && w.events.losses == nil && !w.takes.wasRestored {
		w.failf("%s: row %d was deleted, but its field was never removed", corrupted, acct.id)
	}

	const deltaColumn, timeColumn, wholeColumn = 0, 1, 2
	if acct.table != "hits" || len(row.Values) <= timeColumn {
		return
	}
	if got, _ := row.Values[timeColumn].(time.Time); !got.Equal(hitTime) {
		w.failf("%s: got time %v, want %v", corrupted, row.Values[timeColumn], hitTime)
	}
	want := fmt.Sprintf(`{"at":%q,"data":"{\"n\":%d}"}`, hitTimeInShanghai, row.Values[deltaColumn])
	if len(row.Values) > wholeColumn && row.Values[wholeColumn] != want {
		w.failf("%s: got whole hash %v, want %s", corrupted, row.Values[wholeColumn], want)
	}
}
