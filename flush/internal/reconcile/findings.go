package reconcile

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// If the worker finds the changes of a mapping by itself, a key has no mark between its change and the next scan or report.
// It differs from its row meanwhile, although nothing is wrong. Its digest tells the two cases apart.

// A finding is what is wrong with the rows of a key that has no mark.
type finding struct {
	differ, unreadable int
	differences        []Difference // some of them
	firstEntry         string       // see mismatch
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
	f.differences = append(f.differences, list[:min(len(list), v.o.Differences-len(f.differences))]...)
	return f
}

// compare compares keys with their rows, counts the results, and repairs what differs.
func (v *verifier) compare(ctx context.Context, keys []string) error {
	lasting, err := v.findLasting(ctx, keys)
	if err != nil {
		return err
	}
	for _, key := range v.findings.keys() {
		f := v.findings[key]
		if lasting[key] == nil {
			v.found.Pending += f.differ + f.unreadable
			continue
		}
		v.found.Differ += f.differ
		v.found.Unreadable += f.unreadable
		v.note(f.differences...)
	}
	if !v.o.Repair {
		return nil
	}
	return v.repair(ctx, lasting)
}

// repair marks the keys of all findings, so that none waits for a scan. The worker parks an unreadable one with the reason.
func (v *verifier) repair(ctx context.Context, lasting findings) error {
	records := v.Job.Ledger
	var starts []ledger.Position
	for key, f := range lasting {
		if f.firstEntry != "" {
			starts = append(starts, ledger.Position{Stream: key, ID: f.firstEntry})
		}
	}
	err := records.RewindStreams(ctx, starts...)
	if err == nil && v.route.IsPaged && len(lasting) > 0 {
		err = records.RequestRewrite(ctx)
	}
	if err != nil {
		return err
	}
	marked, err := records.MarkChanged(ctx, v.findings.keys())
	v.found.Repaired += marked
	return err
}

// findLasting sets the findings of some keys, and returns those that no worker is about to end. Such a key differs between
// two moments in which it has the value that was last flushed.
func (v *verifier) findLasting(ctx context.Context, keys []string) (findings, error) {
	v.findings = make(findings)
	if err := v.findDifferences(ctx, keys); err != nil || len(v.findings) == 0 || !v.isScanned() {
		return v.findings, err
	}
	before, err := v.readFlushed(ctx, v.findings.keys())
	if err != nil || len(before) == 0 {
		return nil, err
	}
	again := &verifier{Reconciler: v.Reconciler, route: v.route, expect: v.expect, found: &Verified{}, findings: make(findings)}
	if err := again.findDifferences(ctx, slices.Sorted(maps.Keys(before))); err != nil {
		return nil, err
	}
	after, err := v.readFlushed(ctx, again.findings.keys())
	maps.DeleteFunc(again.findings, func(key string, _ *finding) bool { return after[key] != before[key] })
	return again.findings, err
}

// isScanned reports whether a worker will find a key of the mapping that has changed without a mark.
func (v *verifier) isScanned() bool {
	reader := v.route.Family[0]
	return reader.IsSearched && slices.Contains(v.o.Scanned, reader.Name)
}

// readFlushed returns those of the keys that have not changed since they were flushed, with their digests or cursors.
func (v *verifier) readFlushed(ctx context.Context, keys []string) (map[string]string, error) {
	records := v.Job.Ledger
	readPresent, readStored := v.readDigests, func(ctx context.Context, keys []string) ([]string, error) {
		return records.ReadDigests(ctx, v.route.Family[0].Name, keys)
	}
	if v.route.Mapper.Type == rows.Stream {
		readPresent, readStored = records.ReadStreamEnds, records.ReadCursors
	}
	present, err := readPresent(ctx, keys)
	if err != nil {
		return nil, err
	}
	stored, err := readStored(ctx, keys)
	flushed := make(map[string]string)
	for i, sum := range stored {
		if sum != "" && slices.Contains(strings.Split(present[i], "|"), sum) { // a sorted set has two digests
			flushed[keys[i]] = sum
		}
	}
	return flushed, err
}

// readDigests returns the digest that a scan would give each key, or "" if it does not exist.
func (v *verifier) readDigests(ctx context.Context, keys []string) (digests []string, err error) {
	r := v.route.Family[0]
	if r.IsPaged {
		return v.readDigestsOfPages(ctx, keys)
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

func (v *verifier) readDigestsOfPages(ctx context.Context, keys []string) ([]string, error) {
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

// withoutComingDeletes leaves out the rows that a worker deletes by itself if their keys are gone, because it knows these.
// An operator who asks for deletes does not want to wait for that.
func (v *verifier) withoutComingDeletes(ctx context.Context, list []batch.Row) (others []batch.Row, err error) {
	if !v.isScanned() || v.route.DeletableShare() == 0 || v.o.Deletes > 0 {
		return list, nil
	}
	digests, err := v.Job.Ledger.ReadDigests(ctx, v.route.Family[0].Name, lists.Map(list, func(row batch.Row) string { return row.Mark.Key }))
	for i, digest := range digests {
		if digest == "" {
			others = append(others, list[i])
		}
	}
	return others, err
}
