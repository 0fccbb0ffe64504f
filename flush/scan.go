package flush

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// Scan compares all keys of one table's mapping with their digests, and marks those that differ, see
// Mapping.Scan. The active process also does it on schedule. While the job holds or is loaded, the error
// matches ErrPaused.
func (e *Engine) Scan(ctx context.Context, table string) (ScanResult, error) {
	routes, err := e.routes.ofTable(table)
	if err != nil || table == "" {
		return ScanResult{Table: table}, errNoTable(table)
	}
	scans := e.scanRoutes(ctx, routes.readers(), true)
	return scans[0].result, joinScanErrors(scans)
}

// A tableScan is one scan of one mapping.
type tableScan struct {
	engine *Engine
	route  *route
	result ScanResult
	err    error
	waited time.Duration // of result.Took, for the database
	hasFit bool          // a name in one of the keys fits Each
}

func (s *tableScan) finish(began time.Time) {
	s.result.At, s.result.Took = time.Now().UTC().Truncate(time.Millisecond), time.Since(began).Round(time.Millisecond)
}

// scanRoutes is Scan for several mappings in one walk. An error of one mapping, such as a missing
// right, does not hold up the others. Without marksDeletes, keys that have disappeared are left to a later scan.
func (e *Engine) scanRoutes(ctx context.Context, wanted routes, marksDeletes bool) []tableScan {
	began := time.Now()
	scans := make([]tableScan, len(wanted))
	c, err := e.guard.checkIntact(ctx, nil)
	for i, r := range wanted {
		scans[i] = tableScan{engine: e, route: r, result: ScanResult{Table: r.name}}
		if err == nil && !r.Take && !c.HasDigests(r.name) {
			err = e.ledger.AnnounceDigests(ctx, r.name)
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
		s.finish(began)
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
	if r.Take {
		changed, err := e.ledger.MarkChanged(ctx, keys)
		s.result.Keys, s.result.Changed = s.result.Keys+len(keys), s.result.Changed+changed
		return err
	}
	readDigests := s.digestValues
	if r.isPaged() {
		readDigests = s.digestPages
	}
	digests, err := readDigests(ctx, keys)
	if err != nil {
		return err
	}
	s.result.Keys += len(digests)
	changed, err := e.ledger.RecordScanned(ctx, r.name, digests)
	s.result.Changed += changed
	return err
}

func (s *tableScan) digestValues(ctx context.Context, keys []string) (digests []ledger.Digest, err error) {
	for len(keys) > 0 {
		values, err := s.engine.readers[s.route.rank].ReadForScan(ctx, keys)
		if err != nil {
			return nil, err
		}
		for i := range values {
			if v := &values[i]; v.Exists() {
				digests = append(digests, ledger.Digest{Key: keys[i], Sum: s.route.mapper.Digest(v)})
			}
		}
		keys = keys[len(values):]
	}
	return digests, nil
}

func (s *tableScan) digestPages(ctx context.Context, keys []string) (digests []ledger.Digest, err error) {
	mapper, sums := s.route.mapper, make(map[string]rows.ItemDigest)
	slices.Sort(keys)
	for unread := (source.ItemReader{Type: mapper.Type, Keys: slices.Compact(keys)}); len(unread.Keys) > 0; {
		pages, err := unread.NextPages(ctx, s.engine.redis)
		if err != nil {
			return nil, err
		}
		for _, p := range pages {
			s.noteNames(p.Items)
			switch sums[p.Key] = sums[p.Key].Add(p.Items); {
			case p.Type == "" || p.Next != "":
			case p.Type != mapper.Type:
				digests = append(digests, ledger.Digest{Key: p.Key, Sum: mapper.Digest(&rows.Value{Type: p.Type})})
			default:
				digests = append(digests, ledger.Digest{Key: p.Key, Sum: sums[p.Key].String()})
			}
		}
	}
	return digests, nil
}

// noteNames finds out whether any of the scanned fields or members is written or parked.
func (s *tableScan) noteNames(items []rows.Item) {
	for i := 0; i < len(items) && !s.hasFit; i++ {
		name := items[i].Name
		s.hasFit = isSerialized(name) || slices.ContainsFunc(s.route.family, func(r *route) bool { return r.items.MatchesName(name) })
		s.result.NothingFits = !s.hasFit
	}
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
	deletes := r.scanDeletes() > 0 && len(gone.fresh) > 0
	switch {
	case deletes && float64(len(gone.fresh)) > r.scanDeletes()*float64(gone.known):
		s.result.Refused = true
	case marksDeletes:
		return s.recordGone(ctx, gone)
	case deletes:
		return fmt.Errorf("%w: keys of the table %s have disappeared, and only the next scan of an active process deletes their rows", ErrScanFailed, r.name)
	}
	return nil
}

// recordGone marks missing keys as deleted if the mapping allows it. Otherwise it forgets them.
func (s *tableScan) recordGone(ctx context.Context, gone goneKeys) (err error) {
	e, r := s.engine, s.route
	sum := ledger.SumForget
	if r.scanDeletes() > 0 {
		sum = ledger.SumGone
	}
	if sink, ok := e.sink.(deleteChecker); ok && r.scanDeletes() > 0 && len(gone.fresh) > 0 {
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
	s.result.Deleted, err = e.ledger.RecordScanned(ctx, r.name, digests)
	return err
}

// findGone looks at all keys that have a digest.
func (s *tableScan) findGone(ctx context.Context) (goneKeys, error) {
	e, r := s.engine, s.route
	var gone goneKeys
	seen := make(map[string]bool) // HSCAN can return a field twice
	err := e.ledger.EachDigest(ctx, r.name, func(fields, values []string) error {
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
