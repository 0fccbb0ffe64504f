package reconcile

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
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

// verifyKeys compares keys with their rows, counts the results, and repairs what differs.
func (v *verifier) verifyKeys(ctx context.Context, keys []string) error {
	persistent, err := v.refreshFindings(ctx, keys)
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

// refreshFindings sets v.findings for the keys, and returns the findings that pending changes don't explain.
func (v *verifier) refreshFindings(ctx context.Context, keys []string) (findings, error) {
	v.findings = make(findings)
	if err := v.recordFindings(ctx, keys); err != nil {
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
	// The application isn't writing, so whatever still differs counts as a difference.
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
	if err := again.recordFindings(ctx, keys); err != nil {
		return nil, err
	}
	return again.findings, nil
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
		// The format of scores depends on the Redis version, so a sorted set has a digest for each format, joined by "|".
		accepted := strings.Split(present[i], "|")
		if sum != "" && slices.Contains(accepted, sum) {
			flushed[keys[i]] = sum
		}
	}
	return flushed, nil
}
