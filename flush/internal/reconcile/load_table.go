package reconcile

import (
	"context"
	"math"
	"slices"
	"strconv"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// A load returns so many differences of a mapping, and so many examples of what it has replaced.
const (
	maxLoadDifferences = 20
	maxDiscarded       = 5
)

// Loaded is a flush.Loaded.
type Loaded struct {
	Table, Refusal                                                   string
	Rows, Created, Same, Differ, Replaced, Kept, Skipped, Unloadable int
	Lower, Higher                                                    float64
	Differences, Discarded                                           []Difference
}

// IsComplete reports whether nothing is left to decide about the mapping.
func (l *Loaded) IsComplete() bool { return l.Differ == 0 && l.Unloadable == 0 && l.Refusal == "" }

// addNumbers adds the differences between numbers to Lower and Higher.
func (l *Loaded) addNumbers(list []Difference) {
	for _, d := range list {
		inRedis, err := strconv.ParseFloat(d.Redis, 64)
		inRow, rowErr := strconv.ParseFloat(d.Database, 64)
		if by := inRedis - inRow; err == nil && rowErr == nil && math.Abs(by) < 1e100 { // JSON has no NaN and no infinity
			l.Lower, l.Higher = l.Lower+max(0, -by), l.Higher+max(0, by)
		}
	}
}

// A tableLoader loads the keys of one mapping.
type tableLoader struct {
	*loader
	route    *route.Route
	restorer *source.Restorer
	result   Loaded
	scratch  batch.Batch // for the rows that a flush would make of one unit

	// These are for findPendingChanges.
	verifier *verifier
	pending  map[string]bool
}

// A unit is what a load writes in one step: an exact key with all its rows, or otherwise one item.
type unit struct {
	key    batch.Key
	stored [][]any    // its rows
	value  rows.Value // of an exact key; the zero Value if its row needs no key
	item   *rows.Item // nil for an exact key

	isDeleted  bool        // its deletion is recorded, and not flushed
	difference *Difference // between Redis and the rows, or nil
}

func loadTable(ctx context.Context, l *loader, r *route.Route) (Loaded, error) {
	t := &tableLoader{loader: l, route: r, result: Loaded{Table: r.Name}, pending: make(map[string]bool), restorer: &source.Restorer{
		Redis: l.Job.Redis, Mapper: r.Mapper, TTL: l.opts.Expire, DeleteRecords: []string{l.Job.Keys.Versions, l.Job.Keys.Deleted},
	}}
	t.verifier = &verifier{Reconciler: l.Reconciler, route: r, opts: VerifyOptions{Scanned: l.opts.Scanned}, expect: asInRedis, result: &Verified{}}
	if err := t.findRefusal(ctx); err != nil || t.result.Refusal != "" {
		return t.result, err
	}
	create, replace := t.createItems, t.replaceItems
	if r.Mapper.ExactKey {
		create, replace = t.createKeys, t.replaceKeys
	}
	err := l.eachRowPage(ctx, r, func(page [][]any) error {
		defer func() { l.opts.Progress(Progress{Table: r.Name, Done: t.result.Rows, Share: -1}) }()
		if err := l.renewLease(ctx); err != nil {
			return err
		}
		units := t.encodePage(page)
		if len(units) == 0 {
			return nil
		}
		if err := create(ctx, units); err != nil {
			return err
		}
		return t.resolveConflicts(ctx, units, replace)
	})
	return t.result, err
}

func (t *tableLoader) addDifference(d Difference) {
	if len(t.result.Differences) < maxLoadDifferences {
		t.result.Differences = append(t.result.Differences, d)
	}
}

// existingRows are the rows that a worker would make of what Redis has in the place of some units.
type existingRows struct {
	batch.Batch
	units []*unit // one for each row
}

// assign gives the last row or parking of the batch to a unit.
func (e *existingRows) assign(u *unit) {
	if len(e.Rows) > len(e.units) {
		e.units = append(e.units, u)
		return
	}
	d := describeParking(&e.Parks[len(e.Parks)-1])
	u.difference = &d
}

// compareExisting sets the difference of each unit for which Redis lacks the values of the rows, and counts the others.
// A counter below its row differs, even if merge: max keeps the row.
func (t *tableLoader) compareExisting(ctx context.Context, e *existingRows) error {
	stored := lists.Map(e.units, func(u *unit) [][]any { return u.stored })
	if err := t.reformat(ctx, t.route.Table, e.Rows, stored); err != nil {
		return err
	}
	for i, u := range e.units {
		if list := compareRows(&e.Rows[i], u.stored, asInRedis); list != nil {
			u.difference = &list[0]
			if t.preferenceFor(u.key.Key) == t.opts.Prefer {
				t.result.addNumbers(list)
			}
		} else {
			t.result.Same++
		}
	}
	return nil
}

// findPendingChanges notes the keys that differ only because the application has just changed them. If Redis has lost
// nothing and a worker flushes, they need no decision.
func (t *tableLoader) findPendingChanges(ctx context.Context, units []*unit) error {
	if t.halted || !t.opts.IsFlushing || t.opts.Prefer != "" {
		return nil
	}
	keys := slices.Compact(slices.Sorted(slices.Values(namesOf(slices.DeleteFunc(slices.Clone(units), func(u *unit) bool {
		_, known := t.pending[u.key.Key]
		return u.difference == nil || known
	})))))
	for chunk := range slices.Chunk(keys, source.MaxKeys) {
		persistent, err := t.verifier.findPersistent(ctx, chunk)
		if err != nil {
			return err
		}
		for _, key := range chunk {
			t.pending[key] = persistent[key] == nil
		}
	}
	return nil
}

// resolveConflicts lets the preferred side count for the units that differ.
func (t *tableLoader) resolveConflicts(ctx context.Context, units []*unit, replace func(context.Context, []*unit) error) error {
	if err := t.findPendingChanges(ctx, units); err != nil {
		return err
	}
	var replaced []*unit
	var marks []string
	var valueless []ledger.Digest // a scan must not take these keys for deleted ones
	for _, u := range units {
		switch side := t.preferenceFor(u.key.Key); {
		case u.difference == nil && u.item == nil && !u.value.Exists() && t.halted && t.route.DeletableShare() > 0:
			valueless = append(valueless, ledger.Digest{Key: u.key.Key, Sum: ledger.SumForget})
		case u.difference == nil:
		case side == PreferDatabase:
			t.result.Replaced++
			if len(t.result.Discarded) < maxDiscarded {
				t.result.Discarded = append(t.result.Discarded, *u.difference)
			}
			replaced = append(replaced, u)
		case side == PreferRedis:
			t.result.Kept++
			marks = append(marks, u.key.Key)
		case t.pending[u.key.Key]:
			t.result.Kept++
		default:
			t.result.Differ++
			t.addDifference(*u.difference)
		}
	}
	if t.opts.DryRun {
		return nil
	}
	if _, err := t.Job.Ledger.RecordScanned(ctx, t.route.Name, valueless); err != nil {
		return err
	}
	if err := replace(ctx, replaced); err != nil {
		return err
	}
	_, err := t.Job.Ledger.MarkChanged(ctx, slices.Compact(marks))
	return err
}

// createKeys creates the exact keys that are missing, and reads the others.
func (t *tableLoader) createKeys(ctx context.Context, units []*unit) error {
	deleted, err := t.Job.Ledger.RecordedDeletes(ctx, namesOf(units))
	if err != nil {
		return err
	}
	var create, unread []*unit
	for i, u := range units {
		u.isDeleted = deleted[i]
		if u.isDeleted || !u.value.Exists() || t.opts.DryRun {
			unread = append(unread, u)
		} else {
			create = append(create, u)
		}
	}
	kept, err := t.restoreKeys(ctx, create, false)
	if err != nil {
		return err
	}
	t.result.Created += len(create) - len(kept)
	for unread = append(unread, kept...); len(unread) > 0; {
		values, err := t.Job.Readers[t.route.Rank].ReadValues(ctx, namesOf(unread), 1<<20)
		if err != nil {
			return err
		}
		existing := &existingRows{}
		for i := range values {
			switch u := unread[i]; {
			case values[i].Exists():
				existing.AddValue(t.route, u.key, &values[i])
				existing.assign(u)
			case !u.value.Exists() && !u.isDeleted:
				t.result.Skipped++
			case t.opts.DryRun && !u.isDeleted:
				t.result.Created++
			default:
				u.difference = &Difference{Key: u.key.Key, Table: t.route.Name, Redis: "deleted", Database: "a row"}
			}
		}
		unread = unread[len(values):]
		if err := t.compareExisting(ctx, existing); err != nil {
			return err
		}
	}
	return nil
}

// replaceKeys gives exact keys the values of their rows. Their marks go first, so that a change that follows the
// replacement keeps its mark.
func (t *tableLoader) replaceKeys(ctx context.Context, units []*unit) error {
	if err := t.Job.Ledger.ForgetChanges(ctx, t.route.Name, namesOf(units)); err != nil {
		return err
	}
	_, err := t.restoreKeys(ctx, units, true)
	return err
}

// restoreKeys writes exact keys to Redis, and returns those that it has left alone because they exist. It stores the
// digests too, so that the next scan does not write all rows again.
func (t *tableLoader) restoreKeys(ctx context.Context, units []*unit, replace bool) (kept []*unit, err error) {
	values := lists.Map(units, func(u *unit) source.Key { return t.restorer.NewKey(u.key.Key, &u.value) })
	written, err := t.restorer.Restore(ctx, values, replace)
	if err != nil {
		return nil, err
	}
	var digests []ledger.Digest
	for i, u := range units {
		if !written[i] {
			kept = append(kept, u)
		} else if (t.route.Scan > 0 || t.route.Follow) && u.value.Exists() {
			digests = append(digests, ledger.Digest{Key: u.key.Key, Sum: t.route.Mapper.Digest(&u.value)})
		}
	}
	return kept, t.Job.Ledger.RecordWritten(ctx, 0, t.route.Name, digests)
}

// createItems creates the items that are missing, and reads the others.
func (t *tableLoader) createItems(ctx context.Context, units []*unit) error {
	mode := source.RefillMissing
	if t.opts.DryRun {
		mode = source.RefillNone
	}
	found, err := t.restorer.Refill(ctx, itemsOf(units), mode)
	if err != nil {
		return err
	}
	existing := &existingRows{}
	for i, u := range units {
		switch m := t.route.Mapper; found[i].Type {
		case "":
			t.result.Created++
		case m.Type:
			existing.AddItem(t.route, u.key, &found[i].Item, u.item.Name)
			existing.assign(u)
		default:
			t.refuse(u, "", m.RefuseType(found[i].Type).Reason+": delete or rename it")
		}
	}
	return t.compareExisting(ctx, existing)
}

// replaceItems gives items the values of their rows.
func (t *tableLoader) replaceItems(ctx context.Context, units []*unit) error {
	_, err := t.restorer.Refill(ctx, itemsOf(units), source.RefillAll)
	return err
}

func namesOf(units []*unit) []string {
	return lists.Map(units, func(u *unit) string { return u.key.Key })
}

func itemsOf(units []*unit) []*rows.Item {
	return lists.Map(units, func(u *unit) *rows.Item { return u.item })
}
