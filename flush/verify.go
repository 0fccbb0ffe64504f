package flush

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
)

// VerifyOptions say what Engine.Verify compares, and whether it repairs differences.
type VerifyOptions struct {
	// Table is the table of the one mapping to verify; "" means all.
	Table string

	// Sample is how many keys of each mapping are compared, chosen at random. 0 compares
	// all keys, and also looks for rows without a key.
	Sample int

	// Repair marks the keys that differ, so that the active process flushes them again. If Redis has
	// lost the job's data, Verify refuses that with ErrEmptied.
	Repair bool

	// Deletes is, with Repair, the largest share of a table's rows, from 0 to 1, that may
	// be deleted because their keys no longer exist. If there are more, none is deleted.
	Deletes float64

	// Differences is how many differences of each mapping are returned. 0 means 20.
	Differences int

	// Progress, which may be nil, is called from time to time.
	Progress func(Progress)
}

// A Difference is a difference between a key and its row.
type Difference struct {
	Key      string `json:"key"`
	Table    string `json:"table"`
	Column   string `json:"column,omitempty"` // "" means the whole row
	Redis    string `json:"redis"`            // the value that the row should have, or "no key"
	Database string `json:"database"`         // the value that the row has, or "no row"
}

// Verified is the result for one mapping.
type Verified struct {
	Table      string `json:"table"`
	Keys       int    `json:"keys"` // that were compared
	Rows       int    `json:"rows"` // that were checked for a key
	Same       int    `json:"same"`
	Differ     int    `json:"differ"`     // keys whose rows are wrong
	Orphans    int    `json:"orphans"`    // rows, or groups of rows, whose key no longer exists
	Pending    int    `json:"pending"`    // keys that have changed and are not flushed yet, which counts as no difference
	Parked     int    `json:"parked"`     // keys that are parked
	Unreadable int    `json:"unreadable"` // keys whose value can't become a row, and that are not parked
	Repaired   int    `json:"repaired"`   // keys that were marked
	Deleted    int    `json:"deleted"`    // keys that were marked as deleted
	TooMany    bool   `json:"too_many"`   // there are more orphans than may be deleted, so none is deleted

	Differences []Difference `json:"differences,omitempty"` // some of them
}

// A verifier verifies one mapping.
type verifier struct {
	*Engine
	sink  *SQL
	route *route
	o     VerifyOptions
	found *Verified
	gone  []string // keys of orphans

	sampled []string // a random sample of keys, all with the same chance
	seen    int      // keys from which the sample was taken

	unreadable []parked // keys of this chunk whose value can't become a row
}

// Verify compares keys with their rows, field by field, while both may change: a marked key is no
// difference, and a key that seems to differ is read again. Of streams, it only checks that the
// database has their entries.
func (e *Engine) Verify(ctx context.Context, s *SQL, o VerifyOptions) ([]Verified, error) {
	routes, err := e.routesOf(o.Table)
	if err != nil {
		return nil, err
	}
	if err := s.fits(e.routes); err != nil {
		return nil, err
	}
	if o.Sample < 0 || !(o.Deletes >= 0 && o.Deletes <= 1) || o.Deletes > 0 && !o.Repair {
		return nil, errors.New("flush: verify: Sample can't be negative, and Deletes is a share from 0 to 1 that needs Repair")
	}
	if o.Differences == 0 {
		o.Differences = 20
	}
	o.Differences = max(0, o.Differences)
	if err := e.checkRepair(ctx, s, routes, &o); err != nil {
		return nil, err
	}
	all := make([]Verified, len(routes))
	vs := make(map[*route]*verifier, len(routes))
	for i, r := range routes {
		all[i].Table = r.Table
		vs[r] = &verifier{Engine: e, sink: s, route: r, o: o, found: &all[i]}
	}
	err = e.walk(ctx, routes, func(r *route, keys []string, share float64) error {
		if o.Sample > 0 {
			vs[r].sample(keys)
			return nil
		}
		vs[r].progress(share / 2)
		return vs[r].compare(ctx, keys)
	})
	for i, r := range routes {
		if err != nil {
			break
		}
		err = vs[r].finish(ctx, func(share float64) { vs[r].progress((1 + (float64(i)+share)/float64(len(routes))) / 2) })
	}
	return all, err
}

// checkRepair refuses a repair that could destroy good rows.
func (e *Engine) checkRepair(ctx context.Context, s *SQL, routes []*route, o *VerifyOptions) error {
	if !o.Repair {
		return nil
	}
	emptied, err := e.IsEmptied(ctx, s)
	if emptied {
		return ErrEmptied
	}
	for _, r := range routes {
		if err == nil && o.Deletes > 0 {
			err = s.checkDeletes(ctx, r)
		}
	}
	return err
}

// checkDeletes refuses deletes if two keys can have the same row.
func (s *SQL) checkDeletes(ctx context.Context, r *route) error {
	if err := s.tables.ProbeKeys(ctx, s.db, r.table); err != nil {
		return fmt.Errorf("flush: no row of the table %s can be deleted safely: %w", r.Table, err)
	}
	return nil
}

func (v *verifier) progress(share float64) {
	if v.o.Progress != nil {
		v.o.Progress(Progress{Table: v.route.Table, Done: v.found.Keys + v.found.Rows, Share: share})
	}
}

// sample puts some of the keys into the sample of the mapping.
func (v *verifier) sample(keys []string) {
	for _, key := range keys {
		v.seen++
		if len(v.sampled) < v.o.Sample {
			v.sampled = append(v.sampled, key)
		} else if i := rand.IntN(v.seen); i < len(v.sampled) {
			v.sampled[i] = key
		}
	}
}

// finish does the work after the walk: it compares the sample, or looks for rows without a key.
func (v *verifier) finish(ctx context.Context, progress func(share float64)) error {
	for chunk := range slices.Chunk(v.sampled, chunkSize) {
		if err := v.compare(ctx, chunk); err != nil {
			return err
		}
		progress(float64(v.found.Keys) / float64(len(v.sampled)))
	}
	if v.o.Sample > 0 || v.route.source() == Streams { // trimmed entries of a stream stay in the database
		return nil
	}
	return v.rows(ctx, progress)
}

// looks is how often a key is compared until its difference counts. A key that is written between
// the reads of Redis and of the database seems to differ once.
const looks = 3

// compare compares keys with their rows.
func (v *verifier) compare(ctx context.Context, keys []string) error {
	v.found.Keys += len(keys)
	if v.route.source() == Streams {
		return v.compareStreams(ctx, keys)
	}
	var last map[string][]Difference
	for range looks {
		var err error
		if last, err = v.look(ctx, keys); err != nil || len(last) == 0 {
			return err
		}
		keys = slices.Sorted(maps.Keys(last))
	}
	// A key that was written after the last look at the marks is marked now.
	states, err := v.states(ctx, keys)
	if err != nil {
		return err
	}
	differ := keys[:0]
	for i, key := range keys {
		if states[i].marked {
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
	n, err := v.touchAll(ctx, v.route.Table, keys, "U")
	v.found.Repaired += n
	return err
}

// tellUnreadable reports keys whose value can't become a row. If it marks them again, the worker
// parks them with the reason.
func (v *verifier) tellUnreadable(ctx context.Context) error {
	keys := make([]string, len(v.unreadable))
	for i, p := range v.unreadable {
		keys[i] = p.mark.key
		v.note(p.difference())
	}
	v.found.Unreadable += len(keys)
	v.unreadable = nil
	return v.repair(ctx, keys)
}

// difference describes a key whose value can't become a row.
func (p *parked) difference() Difference {
	return Difference{Key: p.mark.key, Table: p.Table, Column: p.Column, Redis: "no value for a row: " + p.Reason, Database: "not compared"}
}

// note keeps some of the differences.
func (v *verifier) note(list ...Difference) {
	room := max(0, v.o.Differences-len(v.found.Differences))
	v.found.Differences = append(v.found.Differences, list[:min(room, len(list))]...)
}

// look compares keys with their rows once, and returns the differences by key. It holds the values
// of one batch at a time.
func (v *verifier) look(ctx context.Context, keys []string) (map[string][]Difference, error) {
	states, err := v.states(ctx, keys)
	if err != nil {
		return nil, err
	}
	differ := make(map[string][]Difference)
	for reads := v.comparable(keys, states); len(reads) > 0; {
		b, left := &batch{page: &page{}}, mostBytes
		if reads, err = v.Engine.read(ctx, v.route, reads, b, &left); err != nil {
			return nil, err
		}
		v.unreadable = append(v.unreadable, b.parks...)
		err := v.sink.eachRead(ctx, v.route, v.route.table, b.rows, func(want *Row, have [][]any) {
			if list := v.route.compareRow(want, have); len(list) > 0 {
				differ[want.mark.key] = slices.Clone(list[:min(len(list), v.o.Differences)])
			} else {
				v.found.Same++
			}
		})
		if err != nil {
			return nil, err
		}
	}
	return differ, v.tellUnreadable(ctx)
}

// comparable returns the keys that should have rows now. It counts those that are marked or parked,
// and leaves them out, like missing keys.
func (v *verifier) comparable(keys []string, states []keyState) []pending {
	var reads []pending
	for i, key := range keys {
		switch {
		case states[i].marked:
			v.found.Pending++
			continue
		case states[i].parked:
			v.found.Parked++
			continue
		case !states[i].there: // deleted since the walk
			continue
		}
		_, parts := v.Engine.route(key)
		id, bad := v.route.keyOf(mark{key: key}, parts)
		if bad != nil {
			v.unreadable = append(v.unreadable, *bad)
			continue
		}
		reads = append(reads, pending{mark: mark{key: key}, key: id})
	}
	return reads
}

// eachRead calls f for each key with its rows in a table of the mapping. It holds the values of one
// batch at a time, or of one key if that has more.
func (s *SQL) eachRead(ctx context.Context, r *route, t *dialect.Table, keys []Row, f func(key *Row, have [][]any)) error {
	if len(keys) == 0 {
		return nil
	}
	have, err := s.read(ctx, r, t, keys)
	if errors.Is(err, dialect.ErrTooLarge) {
		half := len(keys) / 2
		if err := s.eachRead(ctx, r, t, keys[:half], f); err != nil {
			return err
		}
		return s.eachRead(ctx, r, t, keys[half:], f)
	}
	if err != nil {
		return err
	}
	for i := range keys {
		f(&keys[i], have[i])
	}
	return nil
}

// read returns the rows of each key.
func (s *SQL) read(ctx context.Context, r *route, t *dialect.Table, keys []Row) ([][][]any, error) {
	parents := make([][]any, len(keys))
	for i := range keys {
		parents[i] = keys[i].Key
		if keys[i].entry != "" { // its stream can have many other entries
			parents[i] = slices.Concat(keys[i].Key, keys[i].Children[0][:1])
		}
	}
	distinct := slices.Clone(parents)
	slices.SortFunc(distinct, compareKeys)
	distinct = slices.CompactFunc(distinct, func(a, b []any) bool { return compareKeys(a, b) == 0 })
	rows, err := s.tables.Read(ctx, s.db, t, distinct, 2*mostBytes) // a batch can be somewhat larger than mostBytes
	if err != nil {
		return nil, fmt.Errorf("flush: table %s: %w", r.Table, err)
	}
	found := make([][][]any, len(keys))
	for i, parent := range parents { // rows are sorted by their keys
		first, _ := slices.BinarySearchFunc(rows, parent, func(row, parent []any) int { return -compareKeys(parent, row) })
		last := first
		for last < len(rows) && compareKeys(parent, rows[last]) == 0 {
			last++
		}
		found[i] = rows[first:last]
	}
	return found, s.respell(ctx, r, t, keys, found)
}
