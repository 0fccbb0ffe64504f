package flush

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
)

// Scan compares all keys of one table's mapping with their digests, and marks those that differ, see
// Mapping.Scan. The active process also does it on schedule. While the job holds or is loaded, the error
// matches ErrPaused.
func (e *Engine) Scan(ctx context.Context, table string) (ScanResult, error) {
	routes, err := e.routes.ofTable(table)
	if err != nil || table == "" {
		return ScanResult{Table: table}, errNoTable(table)
	}
	scan := e.scanRoutes(ctx, routes, true)[0]
	return scan.result, scan.err
}

// A tableScan is one scan of one mapping.
type tableScan struct {
	engine *Engine
	route  *route
	result ScanResult
	err    error
}

// scanRoutes is Scan for several mappings in one walk. An error of one mapping, such as a missing
// right, does not hold up the others. Without marksDeletes, keys that have disappeared are left to a later scan.
func (e *Engine) scanRoutes(ctx context.Context, wanted routes, marksDeletes bool) []tableScan {
	began := time.Now()
	scans := make([]tableScan, len(wanted))
	c, err := e.guard.checkIntact(ctx, nil)
	for i, r := range wanted {
		scans[i] = tableScan{engine: e, route: r, result: ScanResult{Table: r.Table}}
		if err == nil && !c.HasDigests(r.Table) {
			err = e.ledger.AnnounceDigests(ctx, r.Table)
		}
	}
	if err == nil {
		err = e.walkKeys(ctx, wanted, func(i int, keys []string, _ float64) error {
			if s := &scans[i]; s.err == nil {
				s.err = s.markChanged(ctx, keys)
			}
			return ctx.Err()
		})
	}
	for i := range scans {
		s := &scans[i]
		if s.err = cmp.Or(s.err, err); s.err == nil {
			s.err = s.handleGone(ctx, marksDeletes)
		}
		s.result.At, s.result.Took = time.Now().UTC().Truncate(time.Millisecond), time.Since(began).Round(time.Millisecond)
	}
	return scans
}

func joinScanErrors(scans []tableScan) error {
	errs := make([]error, len(scans))
	for i := range scans {
		errs[i] = scans[i].err
	}
	return errors.Join(errs...)
}

// markChanged compares keys with their digests, and marks those that differ.
func (s *tableScan) markChanged(ctx context.Context, keys []string) error {
	e, r := s.engine, s.route
	var digests []ledger.Digest
	for len(keys) > 0 {
		values, err := e.readers[r.rank].ReadForScan(ctx, keys)
		if err != nil {
			return err
		}
		for i := range values {
			if v := &values[i]; v.Exists() {
				digests = append(digests, ledger.Digest{Key: keys[i], Sum: r.mapper.Digest(v)})
			}
		}
		keys = keys[len(values):]
	}
	s.result.Keys += len(digests)
	changed, err := e.ledger.RecordScanned(ctx, r.Table, digests)
	s.result.Changed += changed
	return err
}

// goneKeys are the keys of a mapping that have a digest, and should have none.
type goneKeys struct {
	known    int      // how many keys the mapping had before
	fresh    []string // have disappeared since the last scan
	deleting []string // an earlier scan has marked them as deleted
	foreign  []string // belong to another mapping or to none, since the mappings were edited
}

// ErrScanFailed means that a scan for Engine.AwaitScans could not mark all changes.
var ErrScanFailed = errors.New("flush: a scan has failed")

// handleGone deals with the keys that have disappeared since the last scan, unless there are too many or Redis has
// lost them.
func (s *tableScan) handleGone(ctx context.Context, marksDeletes bool) error {
	r := s.route
	gone, err := s.findGone(ctx)
	if err != nil {
		return err
	}
	if _, err := s.engine.guard.checkIntact(ctx, gone.fresh); err != nil {
		return err
	}
	s.result.Gone = len(gone.fresh)
	deletes := r.ScanDeletes > 0 && len(gone.fresh) > 0
	switch {
	case deletes && float64(len(gone.fresh)) > r.ScanDeletes*float64(gone.known):
		s.result.Refused = true
	case marksDeletes:
		return s.recordGone(ctx, gone)
	case deletes:
		return fmt.Errorf("%w: keys of the table %s have disappeared, and only the next scan of an active process deletes their rows", ErrScanFailed, r.Table)
	}
	return nil
}

// recordGone marks missing keys as deleted if the mapping allows it. Otherwise it forgets them.
func (s *tableScan) recordGone(ctx context.Context, gone goneKeys) (err error) {
	e, r := s.engine, s.route
	sum := ledger.SumForget
	if r.ScanDeletes > 0 {
		sum = ledger.SumGone
	}
	if sink, ok := e.sink.(deleteChecker); ok && r.ScanDeletes > 0 && len(gone.fresh) > 0 {
		if err := sink.checkDeletes(ctx, r); err != nil {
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
	s.result.Deleted, err = e.ledger.RecordScanned(ctx, r.Table, digests)
	return err
}

// findGone looks at all keys that have a digest.
func (s *tableScan) findGone(ctx context.Context) (goneKeys, error) {
	e, r := s.engine, s.route
	var gone goneKeys
	seen := make(map[string]bool) // HSCAN can return a field twice
	err := e.ledger.EachDigest(ctx, r.Table, func(fields, values []string) error {
		var names, digests []string
		for i, name := range fields {
			if owner, _ := e.routes.match(name); owner != r {
				gone.foreign = append(gone.foreign, name)
				continue
			}
			names, digests = append(names, name), append(digests, values[i])
		}
		states, err := e.ledger.KeyStates(ctx, names)
		for i, state := range states {
			switch {
			case state.Exists:
				gone.known++
			case ledger.IsGone(digests[i]):
				gone.deleting = append(gone.deleting, names[i])
			case !seen[names[i]]:
				gone.known++
				gone.fresh, seen[names[i]] = append(gone.fresh, names[i]), true
			}
		}
		return err
	})
	return gone, err
}
