package worker

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// If a primary key column ignores case, user:bob and user:Bob share a row, and deleting one of them must not cost the
// other its row. Redis can't look up such twins, so the worker indexes the mapping's key names from its first delete
// on. The index only suggests twins: Redis says whether they exist, and the database whether they share rows.

// protectSharedRows revises the batch's deletes for a mapping's missing Redis keys that have a live twin.
func (s *Session) protectSharedRows(ctx context.Context, b *pendingBatch, r *route.Route) error {
	if index := s.twinIndexOf(r); index != nil {
		index.add(b.Keys()...)
		if index.isOvergrown() {
			s.twins.Delete(r)
		}
	}

	deleted := b.deletedKeys(r)
	if len(deleted) == 0 || s.sink.SQL == nil || s.pauser.paused[r.Name] {
		return nil
	}
	if mayShare, err := s.sink.SQL.MayShareRows(ctx, r); err != nil || !mayShare {
		return err
	}
	index, err := s.indexTwins(ctx, b, r, deleted)
	if err != nil {
		return err
	}

	for _, key := range deleted {
		twins, err := s.liveTwins(ctx, r, key, index.remove(key))
		if err != nil {
			return err
		}
		if err := s.leaveRowsToTwins(ctx, b, r, key, twins); err != nil {
			return err
		}
	}
	return nil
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

// twinIndexOf returns a mapping's index, or nil if it hasn't needed one.
func (s *Session) twinIndexOf(r *route.Route) *twinIndex {
	stored, _ := s.twins.Load(r)
	index, _ := stored.(*twinIndex)
	return index
}

// indexReported indexes a key as soon as change capture reports it, because the old name of a renamed key may be
// flushed before the new one. It may be called concurrently with a pass.
func (s *Session) indexReported(r *route.Route, key string) {
	for _, member := range r.Family {
		if index := s.twinIndexOf(member); index != nil {
			index.add(key)
		}
	}
}

// indexTwins returns an index that names the twins of the deleted keys. A mapping without digests has no list of its
// keys, so its index covers only the batch.
func (s *Session) indexTwins(ctx context.Context, b *pendingBatch, r *route.Route, deleted []string) (*twinIndex, error) {
	index := s.twinIndexOf(r)
	if index != nil && !slices.ContainsFunc(deleted, index.hasUnnamedTwin) {
		return index, nil
	}
	if index == nil {
		index = newTwinIndex(r)
	}

	// The deleted keys come first, so that their twins are stored by name.
	index.add(deleted...)
	index.add(b.Keys()...)
	if !r.Reader().HasDigests(b.Control) {
		return index, nil
	}

	s.twins.Store(r, index)
	err := s.job.Ledger.EachDigest(ctx, r.Reader().Name, func(keys, _ []string) error {
		index.add(keys...)
		return nil
	})
	if err != nil {
		s.twins.Delete(r)
		return nil, err
	}
	index.finishLoad()
	return index, nil
}

// liveTwins returns the twins that exist and belong to the mapping. If key itself exists, it returns none.
func (s *Session) liveTwins(ctx context.Context, r *route.Route, key string, twins []string) (live []string, err error) {
	if len(twins) == 0 {
		return nil, nil
	}
	states, err := s.job.Ledger.KeyStates(ctx, append([]string{key}, twins...))
	if err != nil || states[0].Exists {
		return nil, err
	}
	for i, state := range states[1:] {
		if owner, _ := s.job.Routes.Match(twins[i]); state.Exists && owner == r.Reader() {
			live = append(live, twins[i])
		}
	}
	return live, nil
}

// leaveRowsToTwins skips the delete of a Redis key if a twin has the same rows. It has the twins written again, because
// the rows may hold the deleted key's values.
func (s *Session) leaveRowsToTwins(ctx context.Context, b *pendingBatch, r *route.Route, key string, twins []string) error {
	if len(twins) == 0 {
		return nil
	}
	isDelete := func(c batch.Change) bool { return c.Route == r && c.IsDelete && c.Mark.Key == key }
	i := slices.IndexFunc(b.Changes, isDelete)
	if i < 0 {
		return nil
	}
	change := b.Changes[i]

	// A locked table or a full Redis must not hold up the other mappings, so only this key waits.
	if s.sink.SQL.IsLocked(ctx, r) || !s.markTwins(ctx, r, twins) {
		b.DeferLockedChange(&batch.Change{Route: r, Mark: change.Mark})
		b.Changes = slices.DeleteFunc(b.Changes, isDelete)
		return nil
	}
	if r.DeletesEntries {
		// Such a mapping only ever deletes rows that spell its Redis key exactly, so a twin must insert its own.
		return nil
	}

	isShared, err := s.sink.SQL.SharesRows(ctx, r, change.Cells, twins)
	if err != nil || !isShared {
		return err
	}
	b.Skips = append(b.Skips, change.Mark)
	b.Changes = slices.DeleteFunc(b.Changes, isDelete)
	return nil
}

// markTwins marks keys as dirty for a later batch, even if they are in this one, and reports whether it succeeded.
func (s *Session) markTwins(ctx context.Context, r *route.Route, twins []string) bool {
	if _, err := s.job.Ledger.MarkReported(ctx, r.Reader().Name, twins, ledger.IgnoreGone); err != nil {
		s.job.WarnOnce(r.Name, "failed to mark a Redis key that may share a deleted key's row; will retry", "error", err)
		return false
	}
	s.passIsDue = true
	return true
}
