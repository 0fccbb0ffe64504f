package reconcile

import (
	"cmp"
	"context"
	"fmt"
	"hash/maphash"
	"maps"
	"math/rand/v2"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/guard"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// VerifyOptions are those of package flush, with their defaults.
type VerifyOptions struct {
	Sample, Differences int
	Repair              bool
	Deletes             float64
	Progress            func(Progress)

	Scanned []string // the mappings whose changes a worker finds by itself
}

// Verified is a flush.Verified.
type Verified struct {
	Table, NotCompared                                                      string
	Keys, Rows, Same, Differ, Orphans, Pending, Parked, Unreadable, Dropped int
	Repaired, Deleted                                                       int
	TooMany, KeepsRows                                                      bool
	Differences                                                             []Difference
}

// A verifier verifies one mapping.
type verifier struct {
	*Reconciler
	route *route.Route
	o     VerifyOptions
	found *Verified
	gone  []string // keys of orphans

	expect   expectation
	findings findings // of the keys that are being compared
	activity activity

	sampled []string // a random sample of keys, all with the same chance
	seen    int      // keys from which the sample was taken
}

// Verify compares the keys of some mappings with their rows, while both may change.
func (rc *Reconciler) Verify(ctx context.Context, routes route.Routes, o VerifyOptions) ([]Verified, error) {
	if o.Repair {
		if err := rc.checkRepair(ctx, routes, o.Deletes > 0); err != nil {
			return nil, err
		}
	}
	all := make([]Verified, len(routes))
	var vs []*verifier
	for i, r := range routes {
		all[i] = Verified{Table: r.Name, KeepsRows: !r.OwnsRows && !r.DeletesEntries, NotCompared: whyNotComparable(rc.Job.Routes, r)}
		if all[i].NotCompared == "" {
			vs = append(vs, &verifier{Reconciler: rc, route: r, o: o, found: &all[i], expect: afterFlush})
		}
	}
	return all, rc.runVerifiers(ctx, vs)
}

// checkRepair refuses a repair that could destroy good rows.
func (rc *Reconciler) checkRepair(ctx context.Context, routes route.Routes, deletes bool) error {
	emptied, err := rc.Guard.IsEmptied(ctx, rc.Database())
	if emptied {
		return guard.ErrEmptied
	}
	for _, r := range routes {
		if err == nil && deletes && r.OwnsRows {
			err = rc.Sink.CheckDeletes(ctx, r)
		}
	}
	return err
}

// runVerifiers walks through the keys once for all mappings.
func (rc *Reconciler) runVerifiers(ctx context.Context, vs []*verifier) error {
	walked := route.Routes(lists.Map(vs, func(v *verifier) *route.Route { return v.route })).Readers()
	restart := func() error {
		for _, v := range vs {
			*v.found = Verified{Table: v.found.Table, KeepsRows: v.found.KeepsRows, Repaired: v.found.Repaired}
			v.sampled, v.seen = nil, 0
		}
		return nil
	}
	err := rc.Job.WalkKeysWith(ctx, walked, job.WalkOptions{Restart: restart}, func(i int, keys []string, share float64) (err error) {
		for _, v := range vs {
			switch {
			case err != nil || v.route.Family[0] != walked[i]:
			case v.o.Sample > 0:
				v.sample(keys)
			default:
				v.progress(share / 2)
				err = v.compare(ctx, keys)
			}
		}
		return err
	})
	for i, v := range vs {
		if err != nil {
			break
		}
		err = v.finish(ctx, func(share float64) { v.progress((1 + (float64(i)+share)/float64(len(vs))) / 2) })
	}
	return err
}

func (v *verifier) progress(share float64) {
	v.o.Progress(Progress{Table: v.route.Name, Done: v.found.Keys + v.found.Rows, Share: share})
}

// note keeps some of the differences.
func (v *verifier) note(list ...Difference) {
	room := max(0, v.o.Differences-len(v.found.Differences))
	v.found.Differences = append(v.found.Differences, list[:min(room, len(list))]...)
}

// keyStates returns the states of keys. One that the application has listed as changed counts as marked.
func (v *verifier) keyStates(ctx context.Context, keys []string) (states []ledger.KeyState, err error) {
	var isListed []bool
	if r := v.route; r.Changed != "" { // a key goes from the set to the marks, so the set comes first
		isListed, err = v.Job.FindListed(ctx, r, keys)
		if err != nil {
			return nil, err
		}
	}
	states, err = v.Job.Ledger.KeyStates(ctx, keys)
	for i := range min(len(states), len(isListed)) {
		states[i].Marked = states[i].Marked || isListed[i]
	}
	return states, err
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
	for chunk := range slices.Chunk(v.sampled, source.MaxKeys) {
		if err := v.compare(ctx, chunk); err != nil {
			return err
		}
		progress(min(1, float64(v.found.Keys)/float64(len(v.sampled))))
	}
	if v.o.Sample > 0 || v.found.KeepsRows || v.route.Mapper.Type == rows.Stream { // trimmed entries of a stream stay in the database
		return nil
	}
	return v.findOrphans(ctx, progress)
}

// firstComparisons is how often a key is compared before the look at its mark. A key that is written between the
// reads of Redis and of the database seems to differ once.
const firstComparisons = 2

// findDifferences compares keys with their rows, and adds to the findings. It counts whole keys, unless they are read in pages.
//
// A difference counts if it is found before and after a moment in which its key has no mark. Only then has the worker
// had its turn: a comparison alone can find a change that is written a moment later.
func (v *verifier) findDifferences(ctx context.Context, keys []string) error {
	if v.route.DeletesEntries {
		if err := v.compareSurplus(ctx, keys); err != nil {
			return err
		}
	}
	if v.route.IsPaged {
		return v.comparePages(ctx, keys)
	}
	v.found.Keys += len(keys)
	var before map[string]*mismatch
	for range firstComparisons {
		var err error
		before, err = v.compareOnce(ctx, keys)
		if err != nil || len(before) == 0 {
			return err
		}
		keys = slices.Sorted(maps.Keys(before))
	}
	states, err := v.keyStates(ctx, keys)
	if err != nil {
		return err
	}
	var unmarked []string
	for i, key := range keys {
		if !states[i].Marked {
			unmarked = append(unmarked, key)
		}
	}
	v.found.Pending += len(keys) - len(unmarked)
	if len(unmarked) == 0 {
		return nil
	}
	after, err := v.compareOnce(ctx, unmarked)
	v.reportLasting(before, after)
	return err
}

// reportLasting reports the keys that have differed in the same way in two comparisons. The others have changed meanwhile.
func (v *verifier) reportLasting(before, after map[string]*mismatch) {
	for _, key := range slices.Sorted(maps.Keys(after)) {
		m := after[key]
		if m.firstEntry != before[key].firstEntry || m.valuesHash != before[key].valuesHash {
			v.found.Pending++
			continue
		}
		f := v.addFinding(key, m.differences...)
		f.differ++
		f.firstEntry = m.firstEntry
	}
}

// A mismatch is what differs between a key and its rows.
type mismatch struct {
	differences []Difference // some of them
	firstEntry  string       // of a stream, the first one that is missing or wrong
	valuesHash  uint64       // of another key, stands for what Redis has in all differences, in any order
}

var mismatchSeed = maphash.MakeSeed()

// add adds the differences of a row, and keeps at most limit.
func (m *mismatch) add(list []Difference, limit int) {
	m.differences = append(m.differences, list[:min(len(list), limit-len(m.differences))]...)
	if m.firstEntry != "" {
		return
	}
	for _, d := range list {
		m.valuesHash += maphash.Comparable(mismatchSeed, [2]string{d.Column, d.Redis})
	}
}

// compareOnce compares keys with their rows, and returns those that differ. Of a stream, it only checks that the table
// has the entries: those that were trimmed stay there.
func (v *verifier) compareOnce(ctx context.Context, names []string) (map[string]*mismatch, error) {
	r, parsed := v.route, &batch.Batch{}
	keys, err := v.selectSettled(ctx, names, parsed)
	if err != nil {
		return nil, err
	}
	isStream, differ := r.Mapper.Type == rows.Stream, make(map[string]*mismatch)
	compare := func(read *preview) error {
		if !isStream {
			parsed.Parks = append(parsed.Parks, read.Parks...)
		}
		return v.eachStored(ctx, r.Table, v.withoutDropped(ctx, read.Rows), func(row *batch.Row, stored [][]any) {
			list := compareRows(row, stored, v.expect)
			if list == nil && !isStream {
				v.countSame(stored)
			} else if list != nil {
				m := cmp.Or(differ[row.Mark.Key], &mismatch{firstEntry: row.Entry})
				m.add(list, v.o.Differences)
				differ[row.Mark.Key] = m
			}
		})
	}
	if !isStream {
		err = v.previewValues(ctx, r, keys, compare)
	}
	for i := 0; isStream && err == nil && i < len(keys); i++ {
		err = v.previewStream(ctx, r, keys[i], compare)
		if differ[keys[i].Key] == nil {
			v.found.Same++
		}
	}
	if err != nil {
		return nil, err
	}
	return differ, v.reportUnreadable(ctx, parsed.Parks)
}

// selectSettled returns the keys that should have their rows now, and counts those that are marked or parked. A
// stream is compared all the same, because most of its entries are older than its mark.
func (v *verifier) selectSettled(ctx context.Context, names []string, parsed *batch.Batch) (keys []batch.Key, err error) {
	states, err := v.keyStates(ctx, names)
	isStream := v.route.Mapper.Type == rows.Stream
	for i, state := range states {
		switch {
		case state.Marked && !isStream:
			v.found.Pending++
		case state.Parked && !isStream:
			v.found.Parked++
		case state.Exists: // it may have been deleted since the walk
			parts, _ := v.route.Match(names[i])
			if key, ok := parsed.ParseKey(v.route, ledger.Mark{Key: names[i]}, parts); ok {
				keys = append(keys, key)
			}
		}
	}
	return keys, err
}

// reportUnreadable reports keys whose value can't become a row, unless they have got it since the look at their marks.
func (v *verifier) reportUnreadable(ctx context.Context, unreadable []batch.Parking) error {
	states, err := v.keyStates(ctx, lists.Map(unreadable, func(p batch.Parking) string { return p.Mark.Key }))
	for i, state := range states {
		switch {
		case state.Marked:
			v.found.Pending++
		case state.Parked:
			v.found.Parked++
		default:
			v.addFinding(unreadable[i].Mark.Key, describeParking(&unreadable[i])).unreadable++
		}
	}
	return err
}

// withoutDropped leaves out what a worker drops for lack of a parent row, and counts it.
func (v *verifier) withoutDropped(ctx context.Context, list []batch.Row) (kept []batch.Row) {
	if !v.route.DropsOrphans || len(list) == 0 {
		return list
	}
	lacking, _ := v.Sink.FindOrphans(ctx, list) // a row whose parent is unknown is compared
	for i, row := range list {
		var complete [][]any
		for n, cells := range row.TableRows() {
			if lacking[i] == nil || lacking[i][n] == "" {
				complete = append(complete, cells)
			}
		}
		switch {
		case len(complete) == len(row.TableRows()):
		case len(complete) == 0:
			v.found.Dropped++
			continue
		default:
			row.Set = complete
		}
		kept = append(kept, row)
	}
	return kept
}

// countSame counts a key or entry that has no difference.
func (v *verifier) countSame(stored [][]any) {
	if len(stored) == 0 && v.route.DropsNoRow {
		v.found.Dropped++
	} else {
		v.found.Same++
	}
}

// A suspect is a field, member or element that seems to differ from its row, or can't become one.
type suspect struct {
	key, parkedName string
	row             *batch.Row // nil if it can't become one
	differences     []Difference
}

// comparePages compares the fields, members or elements of keys with their rows.
func (v *verifier) comparePages(ctx context.Context, keys []string) error {
	return unlessEnough(v.eachPreview(ctx, v.route.Family[0], keys, func(page *preview) error {
		list := page.rowsOf(v.route)
		if v.o.Sample > 0 {
			list = list[:min(len(list), max(0, v.o.Sample-v.found.Keys))]
		}
		v.found.Keys += len(list)
		suspects, err := v.findSuspects(ctx, list)
		if err != nil {
			return err
		}
		for _, p := range page.Parks {
			if p.Table == v.route.Name {
				v.found.Keys++
				suspects = append(suspects, suspect{p.Mark.Key, p.Name(), nil, []Difference{describeParking(&p)}})
			}
		}
		if err := v.judgeSuspects(ctx, suspects, page.cursors); err != nil || v.o.Sample == 0 || v.found.Keys < v.o.Sample {
			return err
		}
		return errEnough
	}))
}

// findSuspects counts the rows that the table has, and returns the others.
func (v *verifier) findSuspects(ctx context.Context, list []batch.Row) (suspects []suspect, err error) {
	err = v.eachStored(ctx, v.route.Table, v.withoutDropped(ctx, list), func(row *batch.Row, stored [][]any) {
		differences := compareRows(row, stored, v.expect)
		if differences == nil {
			v.countSame(stored)
			return
		}
		suspects = append(suspects, suspect{row.Mark.Key, row.Name(), row, differences})
	})
	return suspects, err
}

// keepSuspects compares the rows of suspects again, and returns those that still differ or have no row.
func (v *verifier) keepSuspects(ctx context.Context, suspects []suspect) ([]suspect, error) {
	var list []batch.Row
	var unreadable []suspect
	for _, s := range suspects {
		if s.row == nil {
			unreadable = append(unreadable, s)
		} else {
			list = append(list, *s.row)
		}
	}
	differing, err := v.findSuspects(ctx, list)
	return append(differing, unreadable...), err
}

// judgeSuspects counts as differences the suspects that are neither parked nor marked, and have not changed since
// they were read at their cursors.
func (v *verifier) judgeSuspects(ctx context.Context, suspects []suspect, cursors map[string]string) error {
	if len(suspects) == 0 {
		return nil
	}
	keys := lists.Map(suspects, func(s suspect) string { return s.key })
	names := lists.Map(suspects, func(s suspect) string { return s.parkedName })
	keys = slices.Compact(slices.Sorted(slices.Values(keys)))
	states, err := v.keyStates(ctx, keys)
	if err != nil {
		return err
	}
	parked, err := v.Job.Ledger.GetParked(ctx, names)
	if err != nil {
		return err
	}
	isParked := make(map[string]bool)
	for _, p := range parked {
		isParked[ledger.ParkedName(p.Key, p.Entry)] = true
	}
	suspects, err = v.keepSuspects(ctx, suspects) // the worker may have written them before the look at the marks
	if err != nil {
		return err
	}
	hasChanged, err := v.readAgain(ctx, keys, cursors)
	if err != nil {
		return err
	}
	for _, s := range suspects {
		switch i, _ := slices.BinarySearch(keys, s.key); {
		case isParked[s.parkedName]:
			v.found.Parked++
		case states[i].Marked, s.row != nil && hasChanged(s.row.Item):
			v.found.Pending++
		case s.row == nil:
			v.addFinding(s.key, s.differences...).unreadable++
		default:
			v.addFinding(s.key, s.differences...).differ++
		}
	}
	return nil
}

// readAgain reads one page of each key, and returns a function that tells whether an item has another value there.
func (v *verifier) readAgain(ctx context.Context, keys []string, cursors map[string]string) (hasChanged func(*rows.Item) bool, err error) {
	contents := make(map[uint64]uint64)
	var reader source.PageReader
	for len(keys) > 0 {
		pages, err := reader.Read(ctx, v.Job.Redis, v.route.Mapper.Type, keys, cursors)
		if err != nil {
			return nil, err
		}
		for _, page := range pages {
			for i := range page.Items {
				place, content := page.Items[i].Hashes()
				contents[place] = content
			}
		}
		keys = keys[len(pages):]
	}
	return func(it *rows.Item) bool {
		place, content := it.Hashes()
		now, isFound := contents[place]
		return isFound && now != content
	}, nil
}

// findOrphans looks for rows whose key no longer exists.
func (v *verifier) findOrphans(ctx context.Context, progress func(share float64)) error {
	err := v.eachParentPage(ctx, v.route, func(keys [][]any) error {
		v.found.Rows += len(keys)
		// The number of rows is not known before; most rows have a key.
		defer progress(0.5 + 0.5*min(0.99, float64(v.found.Rows)/float64(max(1, v.found.Keys))))
		return v.checkRows(ctx, keys)
	})
	if err != nil {
		return err
	}
	progress(1)
	return v.deleteOrphans(ctx)
}

// checkRows notes the rows of these primary keys that have no key on Redis.
func (v *verifier) checkRows(ctx context.Context, keys [][]any) error {
	var rows []batch.Row
	for _, key := range keys {
		if !v.route.Mapper.HasConstantsOf(key) { // another mapping may have it
			continue
		}
		if slices.ContainsFunc(key, isUnreadable) {
			v.found.Orphans++ // no key can have this row
			v.note(Difference{Key: fmt.Sprint(key), Table: v.route.Name, Redis: "no key", Database: "a row"})
			continue
		}
		rows = append(rows, batch.Row{Route: v.route, Cells: key, Mark: ledger.Mark{Key: v.route.Mapper.KeyName(key)}})
	}
	// Look twice: a key may be deleted after its row was read, and then its row goes too.
	for _, keep := range []func(context.Context, []batch.Row) ([]batch.Row, error){v.withoutKey, v.withRow, v.withoutComingDeletes, v.withoutKey, v.withRow} {
		var err error
		rows, err = keep(ctx, rows)
		if err != nil {
			return err
		}
	}
	for i := range rows {
		name := rows[i].Mark.Key
		v.found.Orphans++
		v.note(Difference{Key: name, Table: v.route.Name, Redis: "no key", Database: "a row"})
		if r, _ := v.Job.Routes.Match(name); r == v.route.Family[0] { // otherwise its delete would delete another row
			v.gone = append(v.gone, name)
		}
	}
	return nil
}

// withoutKey returns the rows whose keys neither exist nor are marked.
func (v *verifier) withoutKey(ctx context.Context, rows []batch.Row) ([]batch.Row, error) {
	names := lists.Map(rows, func(row batch.Row) string { return row.Mark.Key })
	states, err := v.keyStates(ctx, names)
	var missing []batch.Row
	for i, state := range states {
		if !state.Exists && !state.Marked {
			missing = append(missing, rows[i])
		}
	}
	return missing, err
}

// withRow returns the rows that the database has.
func (v *verifier) withRow(ctx context.Context, rows []batch.Row) ([]batch.Row, error) {
	var still []batch.Row
	err := v.eachStored(ctx, v.route.KeysOnly, rows, func(row *batch.Row, stored [][]any) {
		if len(stored) > 0 {
			still = append(still, *row)
		}
	})
	return still, err
}

// deleteOrphans marks rows without a key as deleted, if the options allow it, and if there are
// not too many.
func (v *verifier) deleteOrphans(ctx context.Context) error {
	if v.o.Deletes == 0 || len(v.gone) == 0 {
		return nil
	}
	if float64(len(v.gone)) > v.o.Deletes*float64(v.found.Rows) {
		v.found.TooMany = true
		return nil
	}
	for chunk := range slices.Chunk(slices.Compact(slices.Sorted(slices.Values(v.gone))), source.MaxKeys) {
		n, err := v.Job.Ledger.MarkDeleted(ctx, v.route.Family[0].Name, chunk)
		v.found.Deleted += n
		if err != nil {
			return err
		}
		changed := len(chunk) - n // these have got a mark or a new value since they were compared
		v.found.Orphans -= changed
		v.found.Pending += changed
	}
	return nil
}
