package scan

import (
	"context"
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
)

// A walk returns only the keys that exist. To detect deletions, a scan also goes through the stored digests, and checks
// which of their keys are missing.

// goneKeys lists the Redis keys for which a mapping still has a digest, although they no longer exist or no longer
// belong to it.
type goneKeys struct {
	known    int      // number of keys that still exist, plus those in vanished
	vanished []string // have disappeared since the last scan
	deleting []string // an earlier scan has marked them as deleted
	foreign  []string // belong to another mapping or to none, since the mappings were edited
}

// handleGone finds the keys that have disappeared since the last scan, and records them if marksDeletes is set. Without
// marksDeletes, it records nothing, and returns an error if rows would have to be deleted.
//
// No rows are deleted if Redis has lost data, too many keys have disappeared, or the walk was incomplete.
func (s *mappingScan) handleGone(ctx context.Context, marksDeletes bool) error {
	r := s.route
	gone, err := s.findGone(ctx)
	if err != nil {
		return err
	}
	// The keys may be missing because Redis has lost data. In that case, CheckIntact halts the job.
	if _, err := s.Guard.CheckIntact(ctx, gone.vanished); err != nil {
		return err
	}
	s.result.Gone = len(gone.vanished)
	hasRowsToDelete := r.DeletableShare() > 0 && len(gone.vanished) > 0
	overLimit := float64(len(gone.vanished)) > r.DeletableShare()*float64(gone.known)
	if hasRowsToDelete && overLimit {
		s.result.Refused = true
		if marksDeletes { // the caller finds the refusal in the result
			return nil
		}
		return &RefusedError{Table: r.Name, Keys: s.result.Keys, Gone: s.result.Gone}
	}
	if hasRowsToDelete && s.incomplete {
		s.defersDeletes = true
		return nil
	}
	if marksDeletes {
		return s.recordGone(ctx, gone)
	}
	if hasRowsToDelete {
		return fmt.Errorf("%w: Redis keys of table %s have disappeared; only the active worker's next scan can delete their rows", ErrFailed, r.Name)
	}
	return nil
}

// recordGone marks missing keys as deleted if the mapping allows deletes. Otherwise, it only removes their digests.
func (s *mappingScan) recordGone(ctx context.Context, gone goneKeys) (err error) {
	j := s.Job
	r := s.route
	// In place of a real digest, SumForget removes the stored one, and SumGone marks the key as deleted.
	sum := ledger.SumForget
	if r.DeletableShare() > 0 {
		sum = ledger.SumGone
	}
	if r.DeletableShare() > 0 && len(gone.vanished) > 0 {
		if err := s.CheckDeletes(ctx, r); err != nil {
			return err
		}
	}
	var digests []ledger.Digest
	for _, key := range slices.Concat(gone.vanished, gone.deleting) {
		digests = append(digests, ledger.Digest{Key: key, Sum: sum})
	}
	for _, key := range gone.foreign {
		digests = append(digests, ledger.Digest{Key: key, Sum: ledger.SumForget})
	}
	s.result.Deleted, err = j.Ledger.RecordScanned(ctx, r.Name, digests)
	return err
}

// findGone checks, for each key that has a digest, whether it still exists and belongs to the mapping.
func (s *mappingScan) findGone(ctx context.Context) (goneKeys, error) {
	j := s.Job
	r := s.route
	var gone goneKeys
	seen := make(map[string]bool) // HSCAN can return a field twice
	err := j.Ledger.EachDigest(ctx, r.Name, func(keys, sums []string) error {
		var names, digests []string
		for i, name := range keys {
			if owner, _ := j.Routes.Match(name); owner != r {
				gone.foreign = append(gone.foreign, name)
				continue
			}
			names = append(names, name)
			digests = append(digests, sums[i])
		}
		states, err := j.Ledger.KeyStates(ctx, names)
		if err != nil {
			return err
		}
		for i, state := range states {
			switch {
			case state.Exists:
				gone.known++
			case ledger.IsGone(digests[i]):
				gone.deleting = append(gone.deleting, names[i])
			case !seen[names[i]]:
				gone.known++
				gone.vanished = append(gone.vanished, names[i])
				seen[names[i]] = true
			}
		}
		return nil
	})
	return gone, err
}
