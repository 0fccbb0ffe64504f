package scan

import (
	"context"
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
)

// goneKeys are the keys of a mapping that have a digest, and should have none.
type goneKeys struct {
	known    int      // how many keys the mapping had before
	fresh    []string // have disappeared since the last scan
	deleting []string // an earlier scan has marked them as deleted
	foreign  []string // belong to another mapping or to none, since the mappings were edited
}

// handleGone deals with the keys that have disappeared since the last scan, unless there are too many or Redis has
// lost them.
func (s *tableScan) handleGone(ctx context.Context, marksDeletes bool) error {
	r := s.route
	gone, err := s.findGone(ctx)
	if err != nil {
		return err
	}
	if _, err := s.Guard.CheckIntact(ctx, gone.fresh); err != nil {
		return err
	}
	s.result.Gone = len(gone.fresh)
	deletes := r.DeletableShare() > 0 && len(gone.fresh) > 0
	overLimit := float64(len(gone.fresh)) > r.DeletableShare()*float64(gone.known)
	switch {
	case deletes && overLimit:
		s.result.Refused = true
		if !marksDeletes {
			return &RefusedError{Table: r.Name, Keys: s.result.Keys, Gone: s.result.Gone}
		}
	case deletes && s.incomplete:
		s.defersDeletes = true
	case marksDeletes:
		return s.recordGone(ctx, gone)
	case deletes:
		return fmt.Errorf("%w: Redis keys of table %s have disappeared; only the active worker's next scan can delete their rows", ErrFailed, r.Name)
	}
	return nil
}

// recordGone marks missing keys as deleted if the mapping allows it. Otherwise it forgets them.
func (s *tableScan) recordGone(ctx context.Context, gone goneKeys) (err error) {
	j := s.Job
	r := s.route
	sum := ledger.SumForget
	if r.DeletableShare() > 0 {
		sum = ledger.SumGone
	}
	if r.DeletableShare() > 0 && len(gone.fresh) > 0 {
		if err := s.CheckDeletes(ctx, r); err != nil {
			return err
		}
	}
	var digests []ledger.Digest
	for _, key := range slices.Concat(gone.fresh, gone.deleting) {
		digests = append(digests, ledger.Digest{Key: key, Sum: sum})
	}
	for _, key := range gone.foreign {
		digests = append(digests, ledger.Digest{Key: key, Sum: ledger.SumForget})
	}
	s.result.Deleted, err = j.Ledger.RecordScanned(ctx, r.Name, digests)
	return err
}

// findGone looks at all keys that have a digest.
func (s *tableScan) findGone(ctx context.Context) (goneKeys, error) {
	j := s.Job
	r := s.route
	var gone goneKeys
	seen := make(map[string]bool) // HSCAN can return a field twice
	err := j.Ledger.EachDigest(ctx, r.Name, func(fields, values []string) error {
		var names, digests []string
		for i, name := range fields {
			if owner, _ := j.Routes.Match(name); owner != r {
				gone.foreign = append(gone.foreign, name)
				continue
			}
			names = append(names, name)
			digests = append(digests, values[i])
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
				gone.fresh = append(gone.fresh, names[i])
				seen[names[i]] = true
			}
		}
		return nil
	})
	return gone, err
}
