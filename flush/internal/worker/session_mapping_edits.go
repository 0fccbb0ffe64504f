package worker

import (
	"context"
	"maps"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// Each worker stores a summary of its mappings in Redis, so that the next one can tell whether the config was edited.
// An edit may have fixed whatever paused a mapping or parked a key:
//
//	Stored summary             Automatic pauses that end    Parked keys that are retried (if isSafeToRetry)
//	same as this worker's      none                         none
//	different                  all                          all
//	missing (older releases)   those of removed mappings    those that now match another mapping

// hasMapping reports whether a summary includes the mapping with the given name.
func hasMapping(summary ledger.Mappings, name string) bool { return summary.SettingsHashes[name] != "" }

// adoptMappings queues the Redis keys that a config change affects to be flushed again, and stores the new summary.
func (s *Session) adoptMappings(ctx context.Context, control ledger.Control, mappingsHash string) error {
	previous := control.Mappings()
	current := describeMappings(s.job.Routes, mappingsHash)
	if previous.ConfigHash == mappingsHash {
		if isFromOlderRelease := previous.LookupHashes == nil; isFromOlderRelease {
			return s.job.Ledger.RecordMappings(ctx, current)
		}
		return nil
	}
	isKnownEdit := previous.ConfigHash != "" // the stored summary is different, rather than missing

	if err := s.markKeysOfEditedMappings(ctx, previous); err != nil {
		return err
	}
	if err := s.markMissingFixedKeys(ctx); err != nil {
		return err
	}
	// Requeue before ending the pauses, because a pause may be the last record of a removed mapping's name.
	if err := s.requeueHeldMarks(ctx, previous, control); err != nil {
		return err
	}
	if err := s.endAutoPauses(ctx, control, current, isKnownEdit); err != nil {
		return err
	}
	if err := s.retryParked(ctx, isKnownEdit); err != nil {
		return err
	}
	return s.job.Ledger.RecordMappings(ctx, current)
}

// endAutoPauses ends the automatic pauses whose cause may be gone.
func (s *Session) endAutoPauses(ctx context.Context, control ledger.Control, current ledger.Mappings, isKnownEdit bool) error {
	pauses := control.Pauses()
	for _, mapping := range slices.Sorted(maps.Keys(pauses)) {
		awaitsConfirmation := pauses[mapping].Change != "" // an operator has to accept an unsafe config change
		isAutoPause := mapping != wholeJob && pauses[mapping].Auto && !awaitsConfirmation
		wasRemoved := !hasMapping(current, mapping)
		if isAutoPause && (isKnownEdit || wasRemoved) {
			if err := s.job.Ledger.EndAutoPause(ctx, control, mapping); err != nil {
				return err
			}
		}
	}
	return nil
}

// describeMappings returns the summary that the next worker compares its mappings with. SettingsHashes maps each
// mapping's name to a hash of the settings that determine its rows.
func describeMappings(routes route.Routes, hash string) ledger.Mappings {
	summary := ledger.Mappings{
		ConfigHash:     hash,
		SettingsHashes: make(map[string]string),
		LookupHashes:   make(map[string]string),
		Polls:          routes.Polls(),
	}
	for _, r := range routes {
		summary.SettingsHashes[r.Name] = r.RowsHash
		summary.LookupHashes[r.Name] = r.LookupHash
		if r.Take {
			summary.TakePatterns = append(summary.TakePatterns, r.Mapper.Keys.Text)
		}
	}
	return summary
}

// markKeysOfEditedMappings marks Redis keys as dirty if their mapping now converts them to different rows. A scan
// would skip these keys, because their values still match the stored digests.
func (s *Session) markKeysOfEditedMappings(ctx context.Context, previous ledger.Mappings) error {
	for _, r := range s.job.Routes {
		if previous.SettingsHashes[r.Name] == r.RowsHash {
			continue
		}
		// If several mappings share their Redis keys, one of them reads the keys and keeps the digests for all.
		reader := r.Reader()
		isNew := !hasMapping(previous, r.Name)
		if isNew && reader == r {
			continue // it has no digests yet, so a scan skips none of its keys
		}
		if err := s.markKeysWithDigests(ctx, reader); err != nil {
			return err
		}
	}
	return nil
}

// markKeysWithDigests marks each Redis key as dirty that has a digest under the mapping and still belongs to it.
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

// markMissingFixedKeys handles mappings that read one fixed Redis key, such as "leaderboard", and delete the rows of
// removed entries. If that key doesn't exist, its rows must be deleted, but no scan would find it. The key is
// therefore marked as deleted here.
func (s *Session) markMissingFixedKeys(ctx context.Context) error {
	fixed := s.job.Routes.Filter(func(r *route.Route) bool {
		return r.DeletesEntries && r.Mapper.Keys.IsFixed()
	})
	for _, r := range fixed.Readers() {
		key := r.Mapper.Keys.Key(nil) // a fixed key has no placeholders to fill in
		// MarkDeleted does nothing if the key exists.
		if _, err := s.job.Ledger.MarkDeleted(ctx, r.Name, []string{key}); err != nil {
			return err
		}
	}
	return nil
}

// requeueHeldMarks returns the marks that have waited during a pause to the dirty set. It does so for each mapping
// that the previous worker had, and for each one that is paused.
func (s *Session) requeueHeldMarks(ctx context.Context, previous ledger.Mappings, control ledger.Control) error {
	recorded := slices.Sorted(maps.Keys(previous.SettingsHashes))
	paused := slices.Sorted(maps.Keys(control.Pauses()))
	for _, mapping := range slices.Concat(recorded, paused) {
		if err := s.job.Ledger.RequeueMarks(ctx, s.job.Keys.Held(mapping)); err != nil {
			return err
		}
	}
	return nil
}

// retryParked retries the parked keys that the config change may have fixed. It unparks excepted keys, but not
// their consumed entries, of which no other copy exists.
func (s *Session) retryParked(ctx context.Context, isKnownEdit bool) error {
	return s.job.Ledger.EachParked(ctx, func(page []ledger.Parked) error {
		var names []string
		var excepted []ledger.Parked
		for _, parked := range page {
			if parked.Kind != ledger.TakenEntry && s.job.Routes.IsExcepted(parked.Key) {
				excepted = append(excepted, parked)
				continue
			}
			r, _ := s.job.Routes.Match(parked.Key)
			if r == nil || !isSafeToRetry(r, &parked) {
				continue
			}
			hasOtherMapping := r.Name != parked.Table
			if isKnownEdit || hasOtherMapping {
				names = append(names, ledger.ParkedName(parked.Key, parked.Entry))
			}
		}
		for chunk := range slices.Chunk(excepted, source.MaxKeys) {
			if _, err := s.job.Ledger.DropParked(ctx, chunk); err != nil {
				return err
			}
		}
		_, err := s.job.Ledger.RetryParked(ctx, names)
		return err
	})
}

// isSafeToRetry reports whether a parked key or entry may be retried without an operator's request.
func isSafeToRetry(r *route.Route, parked *ledger.Parked) bool {
	if parked.Kind != ledger.TakenEntry {
		return true // it wasn't consumed, so a retry reads its current value from Redis
	}
	// An entry that reappeared after a restore may already have been written.
	if parked.Reason == ledger.ReasonRestored {
		return false
	}
	// A consumed entry holds an old value, which must not overwrite a newer one in any of its key's mappings.
	return lists.Every(r.Family, func(mapping *route.Route) bool { return mapping.IgnoresOrder })
}
