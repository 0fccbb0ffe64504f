package reconcile

import (
	"context"
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// verifyOrphans counts the orphans, which are rows whose Redis key no longer exists, and has them deleted if the
// options allow it.
func (v *verifier) verifyOrphans(ctx context.Context, progress func(share float64)) error {
	err := v.eachParentPage(ctx, v.route, func(parentKeys [][]any) error {
		v.result.Rows += len(parentKeys)
		// The row count is unknown, so estimate it by the key count, and stay below 100% until the end.
		const maxEstimate = 0.99
		share := min(maxEstimate, float64(v.result.Rows)/float64(max(1, v.result.Keys)))
		defer progress((1 + share) / 2) // reported after the page, on a scale from 50% to 100%
		return v.recordOrphans(ctx, parentKeys)
	})
	if err != nil {
		return err
	}
	progress(1)
	return v.deleteOrphans(ctx)
}

// recordOrphans reports the rows with these parent keys that have no Redis key.
func (v *verifier) recordOrphans(ctx context.Context, parentKeys [][]any) error {
	var changes []batch.Change
	for _, parentKey := range parentKeys {
		if !v.route.Mapper.HasConstantsOf(parentKey) { // the row may belong to another mapping
			continue
		}
		if slices.ContainsFunc(parentKey, isUnreadable) {
			v.result.Orphans++ // no Redis key can map to this primary key
			v.addDifferences(Difference{Key: fmt.Sprint(parentKey), Table: v.route.Name, Redis: "no key", Database: "a row"})
			continue
		}
		changes = append(changes, batch.Change{Route: v.route, Cells: parentKey, Mark: ledger.Mark{Key: v.route.Mapper.KeyName(parentKey)}})
	}
	changes, err := v.confirmOrphans(ctx, changes)
	if err != nil {
		return err
	}
	for i := range changes {
		name := changes[i].Mark.Key
		v.result.Orphans++
		v.addDifferences(Difference{Key: name, Table: v.route.Name, Redis: "no key", Database: "a row"})
		// Marking a key as deleted would delete the wrong row if its name belongs to another mapping.
		if owner, _ := v.Job.Routes.Match(name); owner == v.route.Reader() {
			v.gone = append(v.gone, name)
		}
	}
	return nil
}

// confirmOrphans returns the rows that have no Redis key and that no worker is about to delete. It checks twice,
// because the application may delete a key after its row was read, and the worker then deletes the row too.
func (v *verifier) confirmOrphans(ctx context.Context, changes []batch.Change) ([]batch.Change, error) {
	changes, err := v.selectOrphans(ctx, changes)
	if err != nil {
		return nil, err
	}
	changes, err = v.withoutPendingDeletes(ctx, changes)
	if err != nil {
		return nil, err
	}
	return v.selectOrphans(ctx, changes)
}

// selectOrphans returns the rows that are still in the table although their Redis key is missing and isn't dirty.
func (v *verifier) selectOrphans(ctx context.Context, changes []batch.Change) ([]batch.Change, error) {
	states, err := v.keyStates(ctx, redisKeysOf(changes))
	if err != nil {
		return nil, err
	}
	var missing []batch.Change
	for i, state := range states {
		if !state.Exists && !state.Marked {
			missing = append(missing, changes[i])
		}
	}
	return v.selectStored(ctx, missing)
}

func redisKeysOf(changes []batch.Change) []string {
	return lists.Map(changes, func(change batch.Change) string { return change.Mark.Key })
}

// selectStored returns the rows that the database has.
func (v *verifier) selectStored(ctx context.Context, changes []batch.Change) ([]batch.Change, error) {
	var still []batch.Change
	err := v.eachStored(ctx, v.route.KeysOnly, changes, func(change *batch.Change, stored [][]any) {
		if len(stored) > 0 {
			still = append(still, *change)
		}
	})
	return still, err
}

// withoutPendingDeletes filters out the rows that the next scan will delete, provided that the application is writing.
// It keeps them if the operator asked for deletes, so that those don't wait for the scan.
func (v *verifier) withoutPendingDeletes(ctx context.Context, orphans []batch.Change) ([]batch.Change, error) {
	workerDeletes := v.isScanned() && v.route.DeletableShare() > 0
	if len(orphans) == 0 || !workerDeletes || v.opts.Deletes > 0 {
		return orphans, nil
	}
	digests, err := v.Job.Ledger.ReadDigests(ctx, v.route.Reader().Name, redisKeysOf(orphans))
	if err != nil {
		return nil, err
	}
	var untracked []batch.Change // a scan only notices the deletion of a key that has a digest
	for i, digest := range digests {
		if digest == "" {
			untracked = append(untracked, orphans[i])
		}
	}
	if len(untracked) == len(orphans) {
		return orphans, nil
	}
	writing, err := v.isBeingWritten(ctx)
	if err != nil {
		return nil, err
	}
	if writing {
		return untracked, nil
	}
	return orphans, nil
}

// deleteOrphans marks the Redis keys in v.gone as deleted, so that the worker deletes their rows. It marks none
// if they exceed the fraction of rows that VerifyOptions.Deletes allows.
func (v *verifier) deleteOrphans(ctx context.Context) error {
	if v.opts.Deletes == 0 || len(v.gone) == 0 {
		return nil
	}
	if float64(len(v.gone)) > v.opts.Deletes*float64(v.result.Rows) {
		v.result.TooMany = true
		return nil
	}
	for chunk := range slices.Chunk(lists.Distinct(v.gone), source.MaxKeys) {
		n, err := v.Job.Ledger.MarkDeleted(ctx, v.route.Reader().Name, chunk)
		v.result.Deleted += n
		if err != nil {
			return err
		}
		changed := len(chunk) - n // these keys were marked or recreated after the comparison
		v.result.Orphans -= changed
		v.result.Pending += changed
	}
	return nil
}
