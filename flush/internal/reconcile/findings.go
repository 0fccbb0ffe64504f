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
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// If the worker finds the changes of a mapping by itself, a key has no mark between its change and the next scan or report.
// It differs from its row meanwhile, although nothing is wrong. Its digest tells that from a wrong row. Nothing tells when it has
// changed, so such a key counts as a difference only if the application leaves the mapping's keys alone during the comparison.

// A finding is what is wrong with the rows of a key that has no mark.
type finding struct {
	differ, unreadable int
	differences        []Difference // some of them
	firstEntry         string       // see keyMismatch
}

// findings has the findings by their keys.
type findings map[string]*finding

func (all findings) keys() []string { return slices.Sorted(maps.Keys(all)) }

// addFinding adds differences to the finding of a key, and returns that.
func (v *verifier) addFinding(key string, list ...Difference) *finding {
	if v.findings[key] == nil {
		v.findings[key] = &finding{}
	}
	f := v.findings[key]
	f.differences = append(f.differences, list[:min(len(list), v.opts.Differences-len(f.differences))]...)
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

// repair marks the keys of all findings, so that none waits for a scan. The worker parks an unreadable one with the reason.
func (v *verifier) repair(ctx context.Context, persistent findings) error {
	records := v.Job.Ledger
	var starts []ledger.Position
	for key, f := range persistent {
		if f.firstEntry != "" {
			starts = append(starts, ledger.Position{Stream: key, ID: f.firstEntry})
		}
	}
	err := records.RewindStreams(ctx, starts...)
	if err == nil && v.route.IsPaged && len(persistent) > 0 {
		err = records.RequestRewrite(ctx)
	}
	if err != nil {
		return err
	}
	marked, err := records.MarkChanged(ctx, v.findings.keys())
	v.result.Repaired += marked
	return err
}

// findPersistent sets the findings of some keys, and returns those that are not due to changes on their way.
func (v *verifier) findPersistent(ctx context.Context, keys []string) (findings, error) {
	v.findings = make(findings)
	if err := v.findDifferences(ctx, keys); err != nil || len(v.findings) == 0 || !v.isScanned() {
		return v.findings, err
	}
	wrong, err := v.findWrongRows(ctx, v.findings.keys())
	if err != nil || len(wrong) == len(v.findings) {
		return wrong, err
	}
	if isBeingWritten, err := v.isBeingWritten(ctx); isBeingWritten || err != nil {
		return wrong, err
	}
	return v.compareAgain(ctx, v.findings.keys())
}

// findWrongRows returns the findings of the keys that differ between two moments in which they have the value that was last flushed.
func (v *verifier) findWrongRows(ctx context.Context, keys []string) (findings, error) {
	before, err := v.readFlushed(ctx, keys)
	if err != nil || len(before) == 0 {
		return nil, err
	}
	wrong, err := v.compareAgain(ctx, slices.Sorted(maps.Keys(before)))
	if err != nil {
		return nil, err
	}
	after, err := v.readFlushed(ctx, wrong.keys())
	maps.DeleteFunc(wrong, func(key string, _ *finding) bool { return after[key] != before[key] })
	return wrong, err
}

// compareAgain compares keys once more, and counts nothing.
func (v *verifier) compareAgain(ctx context.Context, keys []string) (findings, error) {
	again := &verifier{Reconciler: v.Reconciler, route: v.route, expect: v.expect, result: &Verified{}, findings: make(findings)}
	return again.findings, again.findDifferences(ctx, keys)
}

// An activity says whether the application writes the keys of a mapping.
type activity int

const (
	unwatched activity = iota
	quiet
	live
)

// A mapping is quiet if so many of its keys stay the same for so long.
const (
	watchedKeys   = 100_000
	watchTime     = 2 * time.Second
	watchInterval = 100 * time.Millisecond
)

// isBeingWritten reports whether a change that no worker has seen may have come after the start of the comparison. With Follow
// it has, because a worker learns of each at once. Otherwise isBeingWritten watches the keys, once.
func (v *verifier) isBeingWritten(ctx context.Context) (bool, error) {
	if v.route.Family[0].Follow || v.activity != unwatched {
		return v.activity != quiet, nil
	}
	first, err := v.checksumKeys(ctx)
	last := first
	for began := time.Now(); err == nil && last == first && time.Since(began) < watchTime; {
		select {
		case <-ctx.Done():
			return false, context.Cause(ctx)
		case <-time.After(watchInterval):
		}
		last, err = v.checksumKeys(ctx)
	}
	v.activity = quiet
	if last != first {
		v.activity = live
	}
	return v.activity == live, err
}

// checksumKeys returns a number that changes with the keys of the findings, and with the first watchedKeys of the mapping.
func (v *verifier) checksumKeys(ctx context.Context) (sum uint64, err error) {
	seen := 0
	add := func(_ int, keys []string, _ float64) error {
		keys = slices.Compact(slices.Sorted(slices.Values(keys)))
		present, err := v.computeDigests(ctx, keys)
		for i := range present {
			sum += maphash.Comparable(mismatchSeed, [2]string{keys[i], present[i]})
		}
		seen += len(keys)
		if err == nil && seen >= watchedKeys {
			return errStopWalk
		}
		return err
	}
	if err := add(0, v.findings.keys(), 0); err != nil {
		return sum, ignoreStop(err)
	}
	err = v.Job.WalkKeys(ctx, v.route.Family[:1], add)
	return sum, ignoreStop(err)
}

// isScanned reports whether a worker will find a key of the mapping that has changed without a mark.
func (v *verifier) isScanned() bool {
	reader := v.route.Family[0]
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
		stored, err = v.Job.Ledger.ReadDigests(ctx, v.route.Family[0].Name, keys)
	}
	flushed := make(map[string]string)
	for i, sum := range stored {
		if sum != "" && slices.Contains(strings.Split(present[i], "|"), sum) { // a sorted set has two digests
			flushed[keys[i]] = sum
		}
	}
	return flushed, err
}

// computeDigests returns the digest that a scan would give each key, or for a stream its last ID. It is "" for a missing key.
func (v *verifier) computeDigests(ctx context.Context, keys []string) (digests []string, err error) {
	r := v.route.Family[0]
	if r.Mapper.Type == rows.Stream {
		return v.Job.Ledger.ReadStreamEnds(ctx, keys)
	}
	if r.IsPaged {
		return v.computePagedDigests(ctx, keys)
	}
	for len(digests) < len(keys) {
		unread := keys[len(digests):]
		values, err := v.Job.Readers[r.Rank].ReadForScan(ctx, unread[:min(len(unread), source.MaxKeys)])
		if err != nil {
			return nil, err
		}
		digests = append(digests, lists.Map(values, func(value rows.Value) string {
			if !value.Exists() {
				return ""
			}
			return r.Mapper.Digest(&value)
		})...)
	}
	return digests, nil
}

func (v *verifier) computePagedDigests(ctx context.Context, keys []string) ([]string, error) {
	mapper, sums, digests := v.route.Mapper, make(map[string]rows.ItemDigest), make(map[string]string)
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
	return lists.Map(keys, func(key string) string { return digests[key] }), err
}
