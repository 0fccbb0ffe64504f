package worker

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// If a primary key column ignores case, user:bob and user:Bob share a row, and deleting one of them must not cost the
// other its row. Redis can't look up such twins, so the worker indexes the mapping's key names from its first delete
// on. The index only suggests twins: Redis says whether they exist, and the database whether they share rows.

// protectSharedRows revises the batch's deletes for a mapping's missing Redis keys that have a live twin.
func (w *writer) protectSharedRows(ctx context.Context, b *pendingBatch, r *route.Route) error {
	if index := w.twins.of(r); index != nil {
		index.add(b.Keys()...)
		if index.isOvergrown() {
			w.twins.byRoute.Delete(r)
		}
	}

	deleted := b.deletedKeys(r)
	if len(deleted) == 0 || w.sink.SQL == nil || w.pauser.paused[r.Name] {
		return nil
	}
	if mayShare, err := w.sink.SQL.MayShareRows(ctx, r, b.Keys()); err != nil || !mayShare {
		return err
	}
	index, err := w.indexTwins(ctx, b, r, deleted)
	if err != nil {
		return err
	}

	twins, err := w.liveTwins(ctx, r, index, deleted)
	if err != nil || len(twins) == 0 {
		return err
	}
	return w.leaveRowsToTwins(ctx, b, r, twins)
}

// deletedKeys returns the Redis keys that are about to lose all their rows in a mapping's table.
func (b *pendingBatch) deletedKeys(r *route.Route) (keys []string) {
	for i := range b.Contents {
		if c := &b.Contents[i]; c.Route == r && len(c.PrimaryKeys) == 0 {
			keys = append(keys, c.Mark.Key)
		}
	}
	if !r.OwnsRows {
		return keys
	}
	for i := range b.Changes {
		if c := &b.Changes[i]; c.Route == r && c.IsDelete {
			keys = append(keys, c.Mark.Key)
		}
	}
	return keys
}

// indexTwins returns an index that names the twins of the deleted keys. A mapping without digests has no list of its
// keys, so its index covers only the batch.
func (w *writer) indexTwins(ctx context.Context, b *pendingBatch, r *route.Route, deleted []string) (*twinIndex, error) {
	index := w.twins.of(r)
	if index != nil && !slices.ContainsFunc(deleted, index.hasUnnamedTwin) {
		return index, nil
	}
	if index == nil {
		index = newTwinIndex(r)
	} else {
		index.nameAll()
	}

	// The deleted keys come first, so that their twins are stored by name.
	index.add(deleted...)
	index.add(b.Keys()...)
	if !r.Reader().HasDigests(b.Control) {
		return index, nil
	}

	// A new key is either yet to be reported, or reported but unmarked, or has a digest. Looking in this order misses none.
	w.twins.byRoute.Store(r, index)
	if w.scans != nil {
		index.add(w.scans.UnmarkedKeys()...)
	}
	err := w.job.Ledger.EachDigest(ctx, r.Reader().Name, func(keys, _ []string) error {
		index.add(keys...)
		return nil
	})
	if err != nil {
		w.twins.byRoute.Delete(r)
		return nil, err
	}
	index.finishLoad()
	return index, nil
}

// twinsByKey maps deleted Redis keys to their twins.
type twinsByKey map[string][]string

// liveTwins removes the deleted keys from the index, and returns their twins that exist and belong to the mapping. It
// omits a key that has none, or that exists again.
func (w *writer) liveTwins(ctx context.Context, r *route.Route, index *twinIndex, deleted []string) (twinsByKey, error) {
	candidates := make(twinsByKey)
	var names []string
	for _, key := range deleted {
		if twins := index.remove(key); len(twins) > 0 {
			candidates[key] = twins
			names = append(names, key)
			names = append(names, twins...)
		}
	}
	if len(names) == 0 {
		return nil, nil
	}

	names = lists.Distinct(names)
	states, err := w.job.Ledger.KeyStates(ctx, names)
	if err != nil {
		return nil, err
	}
	isLive := make(map[string]bool)
	for i, name := range names {
		owner, _ := w.job.Routes.Match(name)
		isLive[name] = states[i].Exists && owner == r.Reader()
	}

	live := make(twinsByKey)
	for key, twins := range candidates {
		twins = lists.Filter(twins, func(twin string) bool { return isLive[twin] })
		if len(twins) > 0 && !isLive[key] {
			live[key] = twins
		}
	}
	return live, nil
}

// leaveRowsToTwins skips the delete of each Redis key whose twin has the same rows. It has the twins written again,
// because the rows may hold the deleted key's values. With each, that is so even if the key has no rows to delete.
func (w *writer) leaveRowsToTwins(ctx context.Context, b *pendingBatch, r *route.Route, twins twinsByKey) error {
	hasTwins := func(c batch.Change) bool { return c.Route == r && c.IsDelete && len(twins[c.Mark.Key]) > 0 }
	marks := lists.Filter(b.Marks, func(mark ledger.Mark) bool { return len(twins[mark.Key]) > 0 })
	var names []string
	for _, mark := range marks {
		names = append(names, twins[mark.Key]...)
	}

	// A locked table or a full Redis must not delay the other mappings, so only these keys wait.
	if w.sink.SQL.IsLocked(ctx, r) || !w.markTwins(ctx, b, r, lists.Distinct(names)) {
		for _, mark := range marks {
			b.WaitForLock(&batch.Change{Route: r, Mark: mark})
		}
		b.Changes = slices.DeleteFunc(b.Changes, hasTwins)
		return nil
	}
	if r.DeletesEntries {
		// Such a mapping only ever deletes rows that spell its Redis key exactly, so a twin must insert its own.
		return nil
	}

	var skips []ledger.Mark
	deletes := lists.Filter(b.Changes, hasTwins)
	for i := range deletes {
		mark := deletes[i].Mark
		isShared, err := w.sink.SQL.SharesRows(ctx, r, deletes[i].Cells, twins[mark.Key])
		if err != nil {
			return err
		}
		if !isShared {
			delete(twins, mark.Key)
			continue
		}
		skips = append(skips, mark)
	}
	b.Skips = append(b.Skips, skips...)
	b.Changes = slices.DeleteFunc(b.Changes, hasTwins)
	return nil
}

// markTwins marks keys as dirty for a later batch, even if they are in this one, and reports whether it succeeded.
func (w *writer) markTwins(ctx context.Context, b *pendingBatch, r *route.Route, twins []string) bool {
	if _, err := w.job.Ledger.MarkReported(ctx, r.Reader().Name, twins, ledger.IgnoreGone); err != nil {
		w.job.WarnOnce(r.Name, "failed to mark a Redis key that may share a deleted key's row; will retry", "error", err)
		return false
	}
	w.rechecks.Forget(twins...) // their items are unchanged, but their rows aren't
	b.hasMarkedTwins = true
	return true
}
