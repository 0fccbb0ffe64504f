package reconcile

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// With scans or change capture, a changed Redis key isn't dirty until the worker notices the change. Until then, it
// differs from its row although nothing is wrong. Verify counts that as pending, and reports only the other findings,
// which it calls persistent. It tells them apart by the digest (hash of the value) recorded at the key's last flush:
//
//	Redis key since its last flush   Application                     Finding
//	unchanged                        writing or idle                 persistent: the row is wrong
//	changed                          writing to the mapping's keys   pending: the change may be very recent
//	changed                          idle                            persistent, if the key still differs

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

func (all findings) has(key string) bool { return all[key] != nil }

// addFinding adds example differences to a key's finding, which it creates if necessary. It returns the finding
// so that the caller can update its counts.
func (v *verifier) addFinding(key string, examples ...Difference) *finding {
	f := v.findings[key]
	if f == nil {
		f = &finding{}
		v.findings[key] = f
	}

	room := v.opts.Differences - len(f.differences)
	f.differences = append(f.differences, lists.Head(examples, room)...)
	return f
}

// verifyKeys compares keys with their rows, counts the results, and repairs what differs.
func (v *verifier) verifyKeys(ctx context.Context, keys []string) error {
	persistent, err := v.refreshFindings(ctx, keys)
	if err != nil {
		return err
	}
	v.countFindings(persistent)

	if !v.opts.Repair {
		return nil
	}
	return v.repair(ctx, persistent)
}

// refreshFindings replaces v.findings with the findings for the given keys, and returns the persistent ones.
func (v *verifier) refreshFindings(ctx context.Context, keys []string) (findings, error) {
	v.findings = make(findings)
	if err := v.recordFindings(ctx, keys); err != nil {
		return nil, err
	}

	if len(v.findings) == 0 || !v.isScanned() {
		return v.findings, nil
	}
	return v.selectPersistent(ctx)
}

// isScanned reports whether a worker detects the mapping's changes even if the application doesn't mark them.
func (v *verifier) isScanned() bool {
	// Mappings that share Redis keys are scanned through one of them, the reader.
	reader := v.route.Reader()
	scansKeyspace := reader.IsSearched // otherwise it only reads the keys that the application lists as changed
	return scansKeyspace && slices.Contains(v.opts.Scanned, reader.Name)
}

// selectPersistent returns those of a scanned mapping's findings that no pending change explains.
func (v *verifier) selectPersistent(ctx context.Context) (findings, error) {
	wrong, err := v.findWrongRows(ctx, v.findings.keys())
	if err != nil {
		return nil, err
	}
	if len(wrong) == len(v.findings) {
		return wrong, nil
	}

	// The other keys have changed since they were flushed. While the application is writing, those changes
	// may be too recent for the worker to have noticed.
	writing, err := v.isBeingWritten(ctx)
	if err != nil {
		return nil, err
	}
	if writing {
		return wrong, nil
	}

	// The application isn't writing, so whatever still differs is persistent.
	return v.compareAgain(ctx, v.findings.keys())
}

// findWrongRows returns the findings that can't be caused by an unflushed change, because the Redis key held its last
// flushed value both before and after the comparison.
func (v *verifier) findWrongRows(ctx context.Context, keys []string) (findings, error) {
	digestsBefore, err := v.findUnchangedKeys(ctx, keys)
	if err != nil || len(digestsBefore) == 0 {
		return nil, err
	}

	unchangedKeys := slices.Sorted(maps.Keys(digestsBefore))
	wrong, err := v.compareAgain(ctx, unchangedKeys)
	if err != nil {
		return nil, err
	}

	digestsAfter, err := v.findUnchangedKeys(ctx, wrong.keys())
	if err != nil {
		return nil, err
	}
	changedMeanwhile := func(key string, _ *finding) bool { return digestsAfter[key] != digestsBefore[key] }
	maps.DeleteFunc(wrong, changedMeanwhile)
	return wrong, nil
}

// compareAgain repeats the comparison with a temporary verifier, so that the keys aren't counted twice in v.result.
func (v *verifier) compareAgain(ctx context.Context, keys []string) (findings, error) {
	again := &verifier{
		Reconciler: v.Reconciler,
		route:      v.route,
		expect:     v.expect,
		result:     &Verified{},
		findings:   make(findings),
	}
	if err := again.recordFindings(ctx, keys); err != nil {
		return nil, err
	}
	return again.findings, nil
}

// findUnchangedKeys returns the keys that still hold their last flushed value, each with its digest.
func (v *verifier) findUnchangedKeys(ctx context.Context, keys []string) (map[string]string, error) {
	current, err := v.computeDigests(ctx, keys)
	if err != nil {
		return nil, err
	}
	recorded, err := v.readRecordedDigests(ctx, keys)
	if err != nil {
		return nil, err
	}

	unchanged := make(map[string]string)
	for i, digest := range recorded {
		if matchesRecordedDigest(current[i], digest) {
			unchanged[keys[i]] = digest
		}
	}
	return unchanged, nil
}

// readRecordedDigests returns the digest that the worker has recorded for each key, or "" if there is none.
// For a stream, the cursor serves as the digest.
func (v *verifier) readRecordedDigests(ctx context.Context, keys []string) ([]string, error) {
	if v.route.Mapper.Type == rows.Stream {
		return v.Job.Ledger.ReadCursors(ctx, keys)
	}
	return v.Job.Ledger.ReadDigests(ctx, v.route.Reader().Name, keys)
}

// matchesRecordedDigest reports whether a key has a recorded digest, and still matches it. The format of scores
// depends on the Redis version, so for a sorted set, current holds a digest for each format, joined by "|".
func matchesRecordedDigest(current, recorded string) bool {
	alternatives := strings.Split(current, "|")
	return recorded != "" && slices.Contains(alternatives, recorded)
}

// countFindings adds v.findings to the result. Those that aren't persistent count as pending.
func (v *verifier) countFindings(persistent findings) {
	for _, key := range v.findings.keys() {
		f := v.findings[key]
		if !persistent.has(key) {
			v.result.Pending += f.differ + f.unreadable
			continue
		}
		v.result.Differ += f.differ
		v.result.Unreadable += f.unreadable
		v.addDifferences(f.differences...)
	}
}
