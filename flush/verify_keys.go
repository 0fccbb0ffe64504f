package flush

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// A Difference is a difference between a key and its row.
type Difference struct {
	Key      string `json:"key"`
	Table    string `json:"table"`
	Column   string `json:"column,omitempty"` // "" means the whole row
	Redis    string `json:"redis"`            // the value that the row should have, or "no key"
	Database string `json:"database"`         // the value that the row has, or "no row"
	Entry    string `json:"entry,omitempty"`  // the field, member or position, with Mapping.Each
}

// compare returns the differences between a key and its rows in the table.
func (r *Row) compare(have [][]any) []Difference {
	if !r.route.isMirror {
		return r.describe(r.compareEntry(have))
	}
	return r.describe(r.route.mapper.Compare(r.cells(), have))
}

// describe adds the key and the table to differences of the row.
func (r *Row) describe(differences []rows.Difference) (list []Difference) {
	for _, d := range differences {
		list = append(list, Difference{Key: r.mark.Key, Entry: r.itemName(), Table: r.route.name, Column: d.Column, Redis: d.Redis, Database: d.Database})
	}
	return list
}

// difference describes a key whose value can't become a row.
func (p *parking) difference() Difference {
	return Difference{Key: p.mark.Key, Entry: p.Entry, Table: p.Table, Column: p.Column, Redis: "no value for a row: " + p.Reason, Database: "not compared"}
}

// A verifier verifies one mapping.
type verifier struct {
	engine *Engine
	sink   *SQL
	route  *route
	o      VerifyOptions
	found  *Verified
	gone   []string // keys of orphans

	sampled []string // a random sample of keys, all with the same chance
	seen    int      // keys from which the sample was taken
}

func (v *verifier) progress(share float64) {
	if v.o.Progress != nil {
		v.o.Progress(Progress{Table: v.route.name, Done: v.found.Keys + v.found.Rows, Share: share})
	}
}

// note keeps some of the differences.
func (v *verifier) note(list ...Difference) {
	room := max(0, v.o.Differences-len(v.found.Differences))
	v.found.Differences = append(v.found.Differences, list[:min(room, len(list))]...)
}

// maxComparisons is how often a key is compared until its difference counts. A key that is written between
// the reads of Redis and of the database seems to differ once.
const maxComparisons = 3

// compare compares keys with their rows.
func (v *verifier) compare(ctx context.Context, keys []string) error {
	if v.route.isPaged() {
		return v.comparePages(ctx, keys)
	}
	v.found.Keys += len(keys)
	if v.route.source() == Streams {
		return v.compareStreams(ctx, keys)
	}
	var last map[string][]Difference
	for range maxComparisons {
		var err error
		if last, err = v.compareOnce(ctx, keys); err != nil || len(last) == 0 {
			return err
		}
		keys = slices.Sorted(maps.Keys(last))
	}
	// A key that was written after the last look at the marks is marked now.
	states, err := v.engine.ledger.KeyStates(ctx, keys)
	if err != nil {
		return err
	}
	differ := keys[:0]
	for i, key := range keys {
		if states[i].Marked {
			v.found.Pending++
			continue
		}
		differ = append(differ, key)
		v.note(last[key]...)
	}
	v.found.Differ += len(differ)
	return v.repair(ctx, differ)
}

func (v *verifier) repair(ctx context.Context, keys []string) error {
	if !v.o.Repair {
		return nil
	}
	n, err := v.engine.ledger.MarkChanged(ctx, keys)
	v.found.Repaired += n
	return err
}

// compareOnce compares keys with their rows, and returns the differences by key. It holds the values
// of one batch at a time.
func (v *verifier) compareOnce(ctx context.Context, names []string) (map[string][]Difference, error) {
	r, b := v.route, &batch{}
	states, err := v.engine.ledger.KeyStates(ctx, names)
	if err != nil {
		return nil, err
	}
	var keys []routedKey // that should have rows now
	for i, name := range names {
		switch {
		case states[i].Marked:
			v.found.Pending++
		case states[i].Parked:
			v.found.Parked++
		case states[i].Exists: // it may have been deleted since the walk
			parts, _ := r.match(name)
			if key, ok := b.routeKey(r, ledger.Mark{Key: name}, parts); ok {
				keys = append(keys, key)
			}
		}
	}
	differ := make(map[string][]Difference)
	for len(keys) > 0 {
		values, err := v.engine.readers[r.rank].ReadForRows(ctx, keyNames(keys), maxBatchBytes)
		if err != nil {
			return nil, err
		}
		for i := range values {
			b.addValue(r, keys[i], &values[i])
		}
		keys = keys[len(values):]
		if err := v.sink.eachRead(ctx, r, r.table, b.rows, func(want *Row, have [][]any) {
			if list := v.compareRow(want, have); len(list) > 0 {
				differ[want.mark.Key] = slices.Clone(list[:min(len(list), v.o.Differences)])
			}
		}); err != nil {
			return nil, err
		}
		b.rows = nil
	}
	return differ, v.reportUnreadable(ctx, b.parks)
}

// compareRow returns the differences of a key or entry, and counts it if it has none.
func (v *verifier) compareRow(want *Row, have [][]any) []Difference {
	list := want.compare(have)
	switch {
	case len(list) > 0:
	case len(have) == 0 && v.route.NoRow == NoRowDrop:
		v.found.Dropped++
	default:
		v.found.Same++
	}
	return list
}

// reportUnreadable reports keys whose value can't become a row. If it marks them again, the worker
// parks them with the reason.
func (v *verifier) reportUnreadable(ctx context.Context, unreadable []parking) error {
	keys := make([]string, len(unreadable))
	for i, p := range unreadable {
		keys[i] = p.mark.Key
		v.note(p.difference())
	}
	v.found.Unreadable += len(keys)
	return v.repair(ctx, keys)
}

// compareStreams looks for entries of streams that are not in the database.
func (v *verifier) compareStreams(ctx context.Context, keys []string) error {
	for _, key := range keys {
		if err := v.compareStream(ctx, key); err != nil {
			return err
		}
	}
	return nil
}

// compareStream compares the entries of one stream. It looks again at a difference, because
// entries can be added between the reads of the mark, the stream and the database.
func (v *verifier) compareStream(ctx context.Context, key string) error {
	b := &batch{}
	parts, _ := v.route.match(key)
	routed, ok := b.routeKey(v.route, ledger.Mark{Key: key}, parts)
	if !ok {
		return v.reportUnreadable(ctx, b.parks)
	}
	var first string
	var list []Difference
	for range maxComparisons {
		var err error
		if first, list, err = v.compareEntries(ctx, routed); err != nil {
			return err
		}
		if first == "" {
			v.found.Same++
			return nil
		}
		// If the stream has been marked since, that explains the difference.
		states, err := v.engine.ledger.KeyStates(ctx, []string{key})
		if err != nil || !states[0].Exists {
			return err
		}
		if states[0].Marked {
			v.found.Pending++
			return nil
		}
	}
	v.found.Differ++
	v.note(list...)
	if v.o.Repair {
		if err := v.engine.ledger.RewindStreams(ctx, ledger.Position{Stream: key, ID: first}); err != nil {
			return err
		}
	}
	return v.repair(ctx, []string{key})
}

// compareEntries returns the first entry of a stream that is missing or wrong in the database, and some differences.
func (v *verifier) compareEntries(ctx context.Context, key routedKey) (first string, list []Difference, err error) {
	for after := ""; ; {
		tail, err := v.engine.redis.ReadTail(ctx, key.Key, after)
		if err != nil || tail == nil { // the entries of a deleted stream stay in the database
			return first, list, err
		}
		b := &batch{}
		b.addValue(v.route, key, &rows.Value{Type: rows.Stream, Tail: tail})
		err = v.sink.eachRead(ctx, v.route, v.route.table, b.rows, func(want *Row, have [][]any) {
			if more := want.compare(have); len(more) > 0 {
				first, list = cmp.Or(first, want.entry), append(list, more[:min(len(more), v.o.Differences-len(list))]...)
			}
		})
		if after = tail.LastID(); err != nil || !tail.HasMore {
			return first, list, err
		}
	}
}
