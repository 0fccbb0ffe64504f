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

// Limits on the examples in Loaded.Differences and Loaded.Discarded.
const (
	maxLoadDifferences = 20
	maxDiscarded       = 5
)

// Loaded is the result of loading one mapping. See flush.Loaded for its fields.
type Loaded struct {
	Table, Refusal                                                   string
	Rows, Created, Same, Differ, Replaced, Kept, Skipped, Unloadable int
	Lower, Higher                                                    float64
	Differences, Discarded                                           []Difference
}

// IsComplete reports whether the mapping was loaded without unresolved conflicts or unloadable rows.
func (l *Loaded) IsComplete() bool { return l.Differ == 0 && l.Unloadable == 0 && l.Refusal == "" }

// addNumbers sums up how far the numbers in Redis are below (Lower) or above (Higher) their stored values. It ignores
// differences that aren't numeric.
func (l *Loaded) addNumbers(list []Difference) {
	const maxDelta = 1e100 // keeps NaN and infinity out of the sums, because JSON can't represent them
	for _, d := range list {
		inRedis, err := strconv.ParseFloat(d.Redis, 64)
		if err != nil {
			continue
		}
		inRow, err := strconv.ParseFloat(d.Database, 64)
		if err != nil {
			continue
		}
		if delta := inRedis - inRow; math.Abs(delta) < maxDelta {
			l.Lower += max(0, -delta)
			l.Higher += max(0, delta)
		}
	}
}

// A tableLoader loads the keys of one mapping.
type tableLoader struct {
	*loader
	route    *route.Route
	restorer *source.Restorer
	result   Loaded
	scratch  batch.Batch // reused by encodeUnit for its round-trip check

	verifier *verifier       // used by findPendingChanges
	pending  map[string]bool // for each key checked so far, whether a pending change explains its difference
}

// A unit is what a load writes in one step. If the mapping has exact keys (Mapper.ExactKey), that is a whole Redis key
// with all its rows. Otherwise it is one item.
type unit struct {
	key    batch.Key
	stored [][]any    // the rows that the unit is built from
	value  rows.Value // the value of a whole key; the zero Value if its row needs no Redis key
	item   *rows.Item // nil for a whole key

	isDeleted  bool        // the key's deletion has been recorded, but not yet flushed
	difference *Difference // the first difference between Redis and the stored rows, or nil
}

// isItem reports whether the unit is a single item rather than a whole Redis key.
func (u *unit) isItem() bool { return u.item != nil }

func loadTable(ctx context.Context, l *loader, r *route.Route) (Loaded, error) {
	t := &tableLoader{
		loader: l,
		route:  r,
		result: Loaded{Table: r.Name},
		restorer: &source.Restorer{
			Redis:         l.Job.Redis,
			Mapper:        r.Mapper,
			TTL:           l.opts.Expire,
			DeleteRecords: []string{l.Job.Keys.Versions, l.Job.Keys.Deleted},
		},
		verifier: &verifier{
			Reconciler: l.Reconciler,
			route:      r,
			opts:       VerifyOptions{Scanned: l.opts.Scanned},
			expect:     asInRedis,
			result:     &Verified{},
		},
		pending: make(map[string]bool),
	}
	if err := t.findRefusal(ctx); err != nil {
		return t.result, err
	}
	if t.result.Refusal != "" {
		return t.result, nil
	}
	err := l.eachRowPage(ctx, r, func(page [][]any) error {
		return t.loadPage(ctx, page)
	})
	return t.result, err
}

// loadPage creates what Redis lacks for one page of rows, and resolves conflicts with what it already has.
func (t *tableLoader) loadPage(ctx context.Context, page [][]any) error {
	defer t.reportProgress()
	if err := t.renewLease(ctx); err != nil {
		return err
	}
	units := t.encodePage(page)
	if len(units) == 0 {
		return nil
	}
	if err := t.create(ctx, units); err != nil {
		return err
	}
	return t.resolveConflicts(ctx, units)
}

func (t *tableLoader) reportProgress() {
	t.opts.Progress(Progress{Table: t.route.Name, Done: t.result.Rows, Share: unknownShare})
}

func (t *tableLoader) create(ctx context.Context, units []*unit) error {
	if t.route.Mapper.ExactKey {
		return t.createKeys(ctx, units)
	}
	return t.createItems(ctx, units)
}

func (t *tableLoader) replace(ctx context.Context, units []*unit) error {
	if t.route.Mapper.ExactKey {
		return t.replaceKeys(ctx, units)
	}
	return t.replaceItems(ctx, units)
}

func (t *tableLoader) addDifference(d Difference) {
	if len(t.result.Differences) < maxLoadDifferences {
		t.result.Differences = append(t.result.Differences, d)
	}
}

// existingRows holds the current Redis values of some units, converted to rows as a worker would.
type existingRows struct {
	batch.Batch
	units []*unit // one for each row
}

// assign links a unit to the row that was just added. If the value was parked instead, that becomes the unit's
// difference.
func (e *existingRows) assign(u *unit) {
	rowWasAdded := len(e.Rows) > len(e.units)
	if rowWasAdded {
		e.units = append(e.units, u)
		return
	}
	d := describeParking(&e.Parks[len(e.Parks)-1])
	u.difference = &d
}

// compareExisting compares the values that Redis already has with their stored rows. It sets the difference of each
// unit that conflicts, and counts the others as Same. A counter below its stored value is a conflict even with merge:
// max.
func (t *tableLoader) compareExisting(ctx context.Context, e *existingRows) error {
	stored := lists.Map(e.units, func(u *unit) [][]any { return u.stored })
	if err := t.ignoreFormatting(ctx, t.route.Table, e.Rows, stored); err != nil {
		return err
	}
	for i, u := range e.units {
		differences := compareRows(&e.Rows[i], u.stored, asInRedis)
		if differences == nil {
			t.result.Same++
			continue
		}
		u.difference = &differences[0]
		if t.preferenceFor(u.key.Key) == t.opts.Prefer {
			t.result.addNumbers(differences)
		}
	}
	return nil
}

// findPendingChanges records the keys that differ only because the application just changed them. They aren't
// conflicts as long as Redis has lost no data and a worker is flushing.
func (t *tableLoader) findPendingChanges(ctx context.Context, units []*unit) error {
	if t.halted || !t.opts.IsFlushing || t.opts.Prefer != "" {
		return nil
	}
	var keys []string
	for _, u := range units {
		_, checked := t.pending[u.key.Key]
		if u.difference != nil && !checked {
			keys = append(keys, u.key.Key)
		}
	}
	for chunk := range slices.Chunk(lists.Distinct(keys), source.MaxKeys) {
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

// resolveConflicts applies the preferred side to the units that differ.
func (t *tableLoader) resolveConflicts(ctx context.Context, units []*unit) error {
	if err := t.findPendingChanges(ctx, units); err != nil {
		return err
	}
	var replaced []*unit
	var marks []string
	var valueless []ledger.Digest // a scan must not mistake these keys for deleted ones
	for _, u := range units {
		if u.difference == nil {
			needsNoKey := !u.isItem() && !u.value.Exists()
			if needsNoKey && t.halted && t.route.DeletableShare() > 0 {
				valueless = append(valueless, ledger.Digest{Key: u.key.Key, Sum: ledger.SumForget})
			}
			continue
		}
		side := t.preferenceFor(u.key.Key)
		switch {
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
	if err := t.replace(ctx, replaced); err != nil {
		return err
	}
	_, err := t.Job.Ledger.MarkChanged(ctx, slices.Compact(marks))
	return err
}

// createKeys creates the Redis keys that are missing, and compares the others with their rows.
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
	kept, err := t.restoreKeys(ctx, create, keepExisting)
	if err != nil {
		return err
	}
	t.result.Created += len(create) - len(kept)
	return t.compareExistingKeys(ctx, append(unread, kept...))
}

// compareExistingKeys reads the exact keys that the load didn't create, and compares them with their rows.
func (t *tableLoader) compareExistingKeys(ctx context.Context, unread []*unit) error {
	for len(unread) > 0 {
		values, err := t.Job.Readers[t.route.Rank].ReadValues(ctx, namesOf(unread), maxPageBytes)
		if err != nil {
			return err
		}
		existing := &existingRows{}
		for i := range values {
			u := unread[i]
			switch {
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

// replaceKeys overwrites exact keys with the values of their rows. It clears their marks first, so that a key that
// changes afterward stays dirty.
func (t *tableLoader) replaceKeys(ctx context.Context, units []*unit) error {
	if err := t.Job.Ledger.ForgetChanges(ctx, t.route.Name, namesOf(units)); err != nil {
		return err
	}
	_, err := t.restoreKeys(ctx, units, replaceExisting)
	return err
}

// A restoreMode says what restoreKeys does with a key that already exists.
type restoreMode int

const (
	keepExisting restoreMode = iota
	replaceExisting
)

// restoreKeys writes exact keys to Redis, and returns those that it has left alone because they exist. It stores the
// digests too, so that the next scan does not write all rows again.
func (t *tableLoader) restoreKeys(ctx context.Context, units []*unit, mode restoreMode) (kept []*unit, err error) {
	values := lists.Map(units, func(u *unit) source.Key { return t.restorer.NewKey(u.key.Key, &u.value) })
	written, err := t.restorer.Restore(ctx, values, mode == replaceExisting)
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
	const anyEpoch = 0
	return kept, t.Job.Ledger.RecordWritten(ctx, anyEpoch, t.route.Name, digests)
}

// createItems creates the items that are missing, and compares the others with their rows.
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
		m := t.route.Mapper
		switch found[i].Type {
		case "": // the item didn't exist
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
