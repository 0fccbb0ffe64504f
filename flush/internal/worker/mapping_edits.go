package worker

import (
	"context"
	"maps"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// adoptMappings requeues held and parked keys if the mappings have changed since the previous epoch. A key may now
// belong to a different table, and a value that was rejected may now be valid.
func (s *Session) adoptMappings(ctx context.Context, c ledger.Control, mappingsHash string) error {
	previous := c.Mappings()
	if previous.Config == mappingsHash {
		return nil
	}
	current := describeMappings(s.job.Routes, mappingsHash)
	pauses := sortedPauses(c)
	// Older releases don't record their mappings. Without a record, only a changed table name reveals an edit.
	edited := previous.Config != ""

	if err := s.markKeysOfEditedMappings(ctx, previous); err != nil {
		return err
	}
	if err := s.markMissingFixedKeys(ctx); err != nil {
		return err
	}
	// Requeue before ending the pauses, because a pause may be the last record of a removed table's name.
	if err := s.requeueHeldMarks(ctx, previous, pauses); err != nil {
		return err
	}
	for _, pause := range pauses {
		removed := current.Tables[pause.Table] == ""
		if isBreakerPause(pause) && (edited || removed) {
			if err := s.job.Ledger.EndAutoPause(ctx, c, pause.Table); err != nil {
				return err
			}
		}
	}
	if err := s.retryParked(ctx, edited); err != nil {
		return err
	}
	return s.job.Ledger.RecordMappings(ctx, current)
}

// describeMappings returns the record that the next worker compares its mappings with.
func describeMappings(routes route.Routes, hash string) ledger.Mappings {
	record := ledger.Mappings{Config: hash, Tables: make(map[string]string), Polls: routes.Polls()}
	for _, r := range routes {
		record.Tables[r.Name] = r.RowsHash
		if r.Take {
			record.Taken = append(record.Taken, r.Mapper.Keys.Text)
		}
	}
	return record
}

// isBreakerPause reports whether a worker paused a mapping because its writes failed, rather than to have a config
// change confirmed.
func isBreakerPause(pause ledger.Pause) bool {
	return pause.Table != "" && pause.Auto && pause.Change == ""
}

// markKeysOfEditedMappings marks the keys whose values are unchanged but now convert to different rows. A scan would
// skip them.
func (s *Session) markKeysOfEditedMappings(ctx context.Context, previous ledger.Mappings) error {
	for _, r := range s.job.Routes {
		previousHash := previous.Tables[r.Name]
		if previousHash == r.RowsHash {
			continue
		}
		// A new mapping has no digests yet, unless it shares its keys with another mapping that reads them.
		reader := r.Reader()
		if previousHash == "" && reader == r {
			continue
		}
		if err := s.markKeysWithDigests(ctx, reader); err != nil {
			return err
		}
	}
	return nil
}

func (s *Session) markKeysWithDigests(ctx context.Context, r *route.Route) error {
	belongsElsewhere := func(key string) bool {
		owner, _ := s.job.Routes.Match(key)
		return owner != r
	}
	return s.job.Ledger.EachDigest(ctx, r.Name, func(keys, _ []string) error {
		_, err := s.job.Ledger.MarkChanged(ctx, slices.DeleteFunc(keys, belongsElsewhere))
		return err
	})
}

// markMissingFixedKeys marks each fixed key that doesn't exist as deleted, if its mapping deletes the rows of removed
// entries. No scan would find such a key.
func (s *Session) markMissingFixedKeys(ctx context.Context) error {
	fixed := s.job.Routes.Filter(func(r *route.Route) bool { return r.DeletesEntries && r.Mapper.Keys.IsFixed() })
	for _, r := range fixed.Readers() {
		key := r.Mapper.Keys.Key(nil)
		if _, err := s.job.Ledger.MarkDeleted(ctx, r.Name, []string{key}); err != nil {
			return err
		}
	}
	return nil
}

// requeueHeldMarks requeues the held marks of every previous or paused mapping.
func (s *Session) requeueHeldMarks(ctx context.Context, previous ledger.Mappings, pauses []ledger.Pause) error {
	tables := slices.Sorted(maps.Keys(previous.Tables))
	for _, pause := range pauses {
		tables = append(tables, pause.Table)
	}
	for _, table := range tables {
		if err := s.job.Ledger.RequeueMarks(ctx, s.job.Keys.Held(table)); err != nil {
			return err
		}
	}
	return nil
}

// retryParked retries the parked keys that now belong to a different table. If the mappings are known to be edited,
// it retries every parked key that matches one.
func (s *Session) retryParked(ctx context.Context, edited bool) error {
	return s.job.Ledger.EachParked(ctx, func(page []ledger.Parked) error {
		var names []string
		for _, parked := range page {
			r, _ := s.job.Routes.Match(parked.Key)
			if r == nil || !isSafeToRetry(r, &parked) {
				continue
			}
			if edited || r.Name != parked.Table {
				names = append(names, ledger.ParkedName(parked.Key, parked.Entry))
			}
		}
		_, err := s.job.Ledger.RetryParked(ctx, names)
		return err
	})
}

// isSafeToRetry reports whether a parked key or entry may be retried without an operator's request.
func isSafeToRetry(r *route.Route, parked *ledger.Parked) bool {
	if parked.Kind != ledger.TakenEntry {
		return true
	}
	// An entry that reappeared after a restore may already have been written.
	if parked.Reason == ledger.ReasonRestored {
		return false
	}
	// A consumed entry holds an old value, which must not overwrite a newer one in any of its key's mappings.
	for _, mapping := range r.Family {
		if !mapping.IgnoresOrder {
			return false
		}
	}
	return true
}
