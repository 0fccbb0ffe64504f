package reconcile

import (
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// The application may write to Redis during a load. So create writes a unit only if it is missing, and compares the
// others with their rows. Only replace overwrites data. Both have one variant for whole Redis keys, and one for items.

// createKeys creates the Redis keys that are missing, and compares the others with their rows.
func (t *tableLoader) createKeys(ctx context.Context, units []*unit) error {
	deleted, err := t.Job.Ledger.RecordedDeletes(ctx, namesOf(units))
	if err != nil {
		return err
	}
	var create, unread []*unit
	for i, u := range units {
		u.isDeleted = deleted[i]
		belongsInRedis := !u.isDeleted && !u.needsNoKey()
		if belongsInRedis && !t.opts.DryRun {
			create = append(create, u)
		} else {
			unread = append(unread, u)
		}
	}
	kept, err := t.restoreKeys(ctx, create, keepExisting)
	if err != nil {
		return err
	}
	t.result.Created += len(create) - len(kept)
	return t.recordKeyConflicts(ctx, append(unread, kept...))
}

// recordKeyConflicts reads the exact keys that the load didn't create, and compares them with their rows.
func (t *tableLoader) recordKeyConflicts(ctx context.Context, unread []*unit) error {
	for len(unread) > 0 {
		values, err := t.Job.Readers[t.route.Rank].ReadValues(ctx, namesOf(unread), maxPageBytes)
		if err != nil {
			return err
		}
		existing := &existingRows{}
		for i := range values {
			u := unread[i]
			if values[i].Exists() {
				existing.addKey(t.route, u, &values[i])
			} else {
				t.recordAbsentKey(u)
			}
		}
		unread = unread[len(values):] // a read stops early at its byte limit
		if err := t.recordConflicts(ctx, existing); err != nil {
			return err
		}
	}
	return nil
}

// recordAbsentKey records the outcome for a Redis key that doesn't exist, and that the load didn't create.
func (t *tableLoader) recordAbsentKey(u *unit) {
	switch {
	case u.isDeleted:
		t.recordDeleteConflict(u)
	case u.needsNoKey():
		t.result.Skipped++
	case t.opts.DryRun: // a real load would have created it
		t.result.Created++
	default: // it existed when the load tried to create it, so it has been deleted since
		t.recordDeleteConflict(u)
	}
}

func (t *tableLoader) recordDeleteConflict(u *unit) {
	u.difference = &Difference{Key: u.key.Key, Table: t.route.Name, Redis: "deleted", Database: "a row"}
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
	isScanned := t.route.Scan > 0 || t.route.Follow
	var digests []ledger.Digest
	for i, u := range units {
		if !written[i] {
			kept = append(kept, u)
		} else if isScanned && u.value.Exists() {
			digests = append(digests, ledger.Digest{Key: u.key.Key, Sum: t.route.Mapper.Digest(&u.value)})
		}
	}
	const anyEpoch = 0 // skips the check that the caller is the active worker
	return kept, t.Job.Ledger.RecordWritten(ctx, anyEpoch, t.route.Name, digests)
}

func namesOf(units []*unit) []string {
	return lists.Map(units, func(u *unit) string { return u.key.Key })
}
