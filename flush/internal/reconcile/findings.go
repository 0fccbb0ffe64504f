package reconcile

import (
	"context"
	"hash/maphash"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// With scans or change capture, a changed key isn't dirty until the worker notices the change. Until then, it differs
// from its row although nothing is wrong. The key's digest distinguishes this from an incorrect row, but doesn't show
// how old the change is. So such a key counts as a difference only if the application doesn't write to the mapping's
// keys during the comparison.

// A finding records the confirmed differences of a Redis key that isn't dirty.
type finding struct {
	differ      int          // number of keys or entries that differ from their rows
	unreadable  int          // number of keys or entries that can't be converted to rows
	differences []Difference // examples, up to VerifyOptions.Differences
	firstEntry  string       // for a stream, the ID of the first missing or incorrect entry
}

// findings maps each Redis key to its finding.
type findings map[string]*finding

func (all findings) keys() []string { return slices.Sorted(maps.Keys(all)) }

// addFinding adds example differences to a key's finding, which it creates if necessary. It returns the finding so that
// the caller can update its counts.
func (v *verifier) addFinding(key string, list ...Difference) *finding {
	if v.findings[key] == nil {
		v.findings[key] = &finding{}
	}
	f := v.findings[key]
	f.differences = append(f.differences, lists.Head(list, v.opts.Differences-len(f.differences))...)
	return f
}

// compare compares keys with their rows, counts the results, and repairs what differs.
func (v *verifier) compare(ctx context.Context, keys []string) error {
	persistent, err := v.findPersistent(ctx, keys)
	if err != nil {
		return err
	}
	for _, key := range v.findings.keys() {
		f := v.findings[key]
		if persistent[key] == nil {
			v.result.Pending += f.differ + f.unreadable
			continue
		}
		v.result.Differ += f.differ
		v.result.Unreadable += f.unreadable
		v.addDifferences(f.differences...)
	}
	if !v.opts.Repair {
		return nil
	}
	return v.repair(ctx, persistent)
}

// repair marks every key in v.findings as dirty, so that the worker flushes it without waiting for a scan, or parks it
// if it is unreadable. For the persistent findings, it first rewinds streams and requests a rewrite of paged keys.
func (v *verifier) repair(ctx context.Context, persistent findings) error {
	records := v.Job.Ledger
	var starts []ledger.StreamCursor
	for key, f := range persistent {
		if f.firstEntry != "" {
			starts = append(starts, ledger.StreamCursor{Stream: key, ID: f.firstEntry})
		}
	}
	if err := records.RewindStreams(ctx, starts...); err != nil {
		return err
	}
	if v.route.IsPaged && len(persistent) > 0 {
		if err := records.RequestRewrite(ctx); err != nil {
			return err
		}
	}
	marked, err := records.MarkChanged(ctx, v.findings.keys())
	v.result.Repaired += marked
	return err
}

// findPersistent sets v.findings for the keys, and returns the findings that pending changes don't explain.
func (v *verifier) findPersistent(ctx context.Context, keys []string) (findings, error) {
	v.findings = make(findings)
	if err := v.findDifferences(ctx, keys); err != nil {
		return nil, err
	}
	if len(v.findings) == 0 || !v.isScanned() {
		return v.findings, nil
	}
	wrong, err := v.findWrongRows(ctx, v.findings.keys())
	if err != nil {
		return nil, err
	}
	if len(wrong) == len(v.findings) {
		return wrong, nil
	}
	// The remaining keys have changed since they were flushed.
	writing, err := v.isBeingWritten(ctx)
	if err != nil {
		return nil, err
	}
	if writing {
		return wrong, nil
	}
	return v.compareAgain(ctx, v.findings.keys())
}

// findWrongRows returns the findings that can't be caused by an unflushed change, because the Redis key held its last
// flushed value both before and after the comparison.
func (v *verifier) findWrongRows(ctx context.Context, keys []string) (findings, error) {
	before, err := v.readFlushed(ctx, keys)
	if err != nil {
		return nil, err
	}
	if len(before) == 0 {
		return nil, nil
	}
	wrong, err := v.compareAgain(ctx, slices.Sorted(maps.Keys(before)))
	if err != nil {
		return nil, err
	}
	after, err := v.readFlushed(ctx, wrong.keys())
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(wrong, func(key string, _ *finding) bool { return after[key] != before[key] })
	return wrong, nil
}

// compareAgain repeats the comparison with a temporary verifier, so that the keys aren't counted twice in v.result.
func (v *verifier) compareAgain(ctx context.Context, keys []string) (findings, error) {
	again := &verifier{Reconciler: v.Reconciler, route: v.route, expect: v.expect, result: &Verified{}, findings: make(findings)}
	if err := again.findDifferences(ctx, keys); err != nil {
		return nil, err
	}
	return again.findings, nil
}

// An activity says whether the application writes the keys of a mapping.
type activity int

const (
	unwatched activity = iota // watchKeys hasn't run yet
	quiet                     // no key changed during watchTime
	live                      // a key changed
)

// A mapping is quiet if up to watchedKeys of its keys don't change for watchTime.
const (
	watchedKeys   = 100_000
	watchTime     = 2 * time.Second
	watchInterval = 100 * time.Millisecond
)

// isBeingWritten reports whether an unflushed change may be newer than the start of the comparison. With Follow, the
// worker learns of changes immediately, so that is always true. Otherwise, the first call watches the keys.
func (v *verifier) isBeingWritten(ctx context.Context) (bool, error) {
	if v.route.Reader().Follow {
		return true, nil
	}
	if v.activity == unwatched {
		observed, err := v.watchKeys(ctx)
		if err != nil {
			return false, err
		}
		v.activity = observed
	}
	return v.activity == live, nil
}

// watchKeys polls the mapping's keys until one changes or watchTime has passed.
func (v *verifier) watchKeys(ctx context.Context) (activity, error) {
	first, err := v.checksumKeys(ctx)
	if err != nil {
		return unwatched, err
	}
	began := time.Now()
	for time.Since(began) < watchTime {
		select {
		case <-ctx.Done():
			return unwatched, context.Cause(ctx)
		case <-time.After(watchInterval):
		}
		current, err := v.checksumKeys(ctx)
		if err != nil {
			return unwatched, err
		}
		if current != first {
			return live, nil
		}
	}
	return quiet, nil
}

// checksumKeys returns a checksum over the keys in v.findings and the mapping's other keys, up to watchedKeys.
func (v *verifier) checksumKeys(ctx context.Context) (sum uint64, err error) {
	seen := 0
	add := func(keys []string) error {
		keys = lists.Distinct(keys)
		digests, err := v.computeDigests(ctx, keys)
		if err != nil {
			return err
		}
		for i, digest := range digests {
			sum += maphash.Comparable(mismatchSeed, [2]string{keys[i], digest})
		}
		seen += len(keys)
		if seen >= watchedKeys {
			return errStopWalk
		}
		return nil
	}
	if err := add(v.findings.keys()); err != nil {
		return sum, ignoreStop(err)
	}
	err = v.Job.WalkKeys(ctx, route.Routes{v.route.Reader()}, func(_ int, keys []string, _ float64) error {
		return add(keys)
	})
	return sum, ignoreStop(err)
}

// isScanned reports whether a worker detects the mapping's changes even if the application doesn't mark them.
func (v *verifier) isScanned() bool {
	reader := v.route.Reader()
	return reader.IsSearched && slices.Contains(v.opts.Scanned, reader.Name)
}

// readFlushed returns those of the keys that have not changed since they were flushed, with their digests or cursors.
func (v *verifier) readFlushed(ctx context.Context, keys []string) (map[string]string, error) {
	present, err := v.computeDigests(ctx, keys)
	if err != nil {
		return nil, err
	}
	var stored []string
	if v.route.Mapper.Type == rows.Stream {
		stored, err = v.Job.Ledger.ReadCursors(ctx, keys)
	} else {
		stored, err = v.Job.Ledger.ReadDigests(ctx, v.route.Reader().Name, keys)
	}
	if err != nil {
		return nil, err
	}
	flushed := make(map[string]string)
	for i, sum := range stored {
		accepted := strings.Split(present[i], "|") // a sorted set has two digests, joined by "|"
		if sum != "" && slices.Contains(accepted, sum) {
			flushed[keys[i]] = sum
		}
	}
	return flushed, nil
}

// computeDigests returns the digest that a scan would give each key, or for a stream its last ID. It is "" for a missing key.
func (v *verifier) computeDigests(ctx context.Context, keys []string) (digests []string, err error) {
	r := v.route.Reader()
	if r.Mapper.Type == rows.Stream {
		return v.Job.Ledger.ReadStreamEnds(ctx, keys)
	}
	if r.IsPaged {
		return v.computePagedDigests(ctx, keys)
	}
	for len(digests) < len(keys) {
		unread := keys[len(digests):]
		values, err := v.Job.Readers[r.Rank].ReadForScan(ctx, lists.Head(unread, source.MaxKeys))
		if err != nil {
			return nil, err
		}
		for i := range values {
			digest := ""
			if values[i].Exists() {
				digest = r.Mapper.Digest(&values[i])
			}
			digests = append(digests, digest)
		}
	}
	return digests, nil
}

func (v *verifier) computePagedDigests(ctx context.Context, keys []string) ([]string, error) {
	mapper := v.route.Mapper
	sums := make(map[string]rows.ItemDigest)
	digests := make(map[string]string)
	err := v.Job.Redis.WalkPages(ctx, mapper.Type, keys, func(pages []source.ItemPage) error {
		for _, p := range pages {
			sums[p.Key] = sums[p.Key].Add(p.Items)
			if p.Type == mapper.Type {
				digests[p.Key] = sums[p.Key].String()
			} else if p.Type != "" {
				digests[p.Key] = mapper.Digest(&rows.Value{Type: p.Type})
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return lists.Map(keys, func(key string) string { return digests[key] }), nil
}
