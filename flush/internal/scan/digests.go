package scan

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// A digest is a hash of a Redis key's value. For a paged key, it is accumulated page by page, so that a large key never
// has to fit in memory.

// markChanged compares keys with their digests, and marks those that differ.
func (s *mappingScan) markChanged(ctx context.Context, keys []string) error {
	j := s.Job
	r := s.route
	if r.Take { // a take mapping has no digests: any key that exists may have entries to consume
		changed, err := j.Ledger.MarkChanged(ctx, keys)
		s.result.Keys += len(keys)
		s.result.Changed += changed
		return err
	}
	readDigests := s.digestValues
	if r.IsPaged {
		readDigests = s.digestPages
	}
	digests, err := readDigests(ctx, keys)
	if err != nil {
		return err
	}
	s.result.Keys += len(digests)
	changed, err := j.Ledger.RecordScanned(ctx, r.Name, digests)
	s.result.Changed += changed
	return err
}

// digestValues returns the digests of the keys that exist, reading each value in one piece.
func (s *mappingScan) digestValues(ctx context.Context, keys []string) (digests []ledger.Digest, err error) {
	for len(keys) > 0 {
		values, err := s.Job.Readers[s.route.Rank].ReadForScan(ctx, lists.Head(keys, source.MaxKeys))
		if err != nil {
			return nil, err
		}
		for i := range values {
			if v := &values[i]; v.Exists() {
				digests = append(digests, ledger.Digest{Key: keys[i], Sum: s.route.Mapper.Digest(v)})
			}
		}
		keys = keys[len(values):] // a read stops early when it reaches its byte limit
	}
	return digests, nil
}

// digestPages is like digestValues for keys that are read in pages. It removes duplicates from keys, because SCAN can
// return a key twice, and its items must be added to the digest only once.
func (s *mappingScan) digestPages(ctx context.Context, keys []string) (digests []ledger.Digest, err error) {
	mapper := s.route.Mapper
	sums := make(map[string]rows.ItemDigest)
	slices.Sort(keys)
	err = s.Job.Redis.WalkPages(ctx, mapper.Type, slices.Compact(keys), func(pages []source.ItemPage) error {
		for _, p := range pages {
			s.recordNameMatch(p.Items)
			sums[p.Key] = sums[p.Key].Add(p.Items)
			isMissing := p.Type == ""
			hasMorePages := p.Next != ""
			if isMissing || hasMorePages {
				continue
			}
			sum := sums[p.Key].String()
			if p.Type != mapper.Type { // the digest of a key with the wrong type covers only that type
				sum = mapper.Digest(&rows.Value{Type: p.Type})
			}
			digests = append(digests, ledger.Digest{Key: p.Key, Sum: sum})
		}
		return nil
	})
	return digests, err
}

// recordNameMatch records whether the mapping would write or park any of the scanned fields or members. A
// serialized name counts, because its decoded form might match. So does a match by any mapping that shares the keys.
func (s *mappingScan) recordNameMatch(items []rows.Item) {
	for i := 0; i < len(items) && !s.hasMatch; i++ {
		name := items[i].Name
		matches := func(r *route.Route) bool { return r.Mapper.MatchesName(name) }
		s.hasMatch = route.IsSerialized(name) || slices.ContainsFunc(s.route.Family, matches)
		s.result.NothingFits = !s.hasMatch
	}
}
