package reconcile

import (
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// computeDigests returns the digest that a scan would give each Redis key, or "" if the key is missing. For a
// stream, the ID of its last entry serves as the digest.
func (v *verifier) computeDigests(ctx context.Context, keys []string) ([]string, error) {
	reader := v.route.Reader()
	switch {
	case reader.Mapper.Type == rows.Stream:
		return v.Job.Ledger.ReadStreamEnds(ctx, keys)
	case reader.IsPaged:
		return v.computePagedDigests(ctx, keys)
	default:
		return v.computeWholeKeyDigests(ctx, keys)
	}
}

func (v *verifier) computeWholeKeyDigests(ctx context.Context, keys []string) ([]string, error) {
	reader := v.route.Reader()
	var digests []string
	for len(keys) > 0 {
		values, err := v.Job.Readers[reader.Rank].ReadForScan(ctx, lists.Head(keys, source.MaxKeys))
		if err != nil {
			return nil, err
		}
		for i := range values {
			digest := ""
			if values[i].Exists() {
				digest = reader.Mapper.Digest(&values[i])
			}
			digests = append(digests, digest)
		}

		// A read has a byte limit, so it may cover only the first keys.
		keys = keys[len(values):]
	}
	return digests, nil
}

// computePagedDigests accumulates each key's digest over its pages.
func (v *verifier) computePagedDigests(ctx context.Context, keys []string) ([]string, error) {
	mapper := v.route.Mapper
	runningSums := make(map[string]rows.ItemDigest)
	digests := make(map[string]string)

	err := v.Job.Redis.WalkPages(ctx, mapper.Type, keys, func(pages []source.ItemPage) error {
		for _, page := range pages {
			if page.Restarted {
				delete(runningSums, page.Key)
			}
			sum := runningSums[page.Key].Add(page.Items)
			runningSums[page.Key] = sum

			keyExists := page.Type != ""
			switch {
			case page.Type == mapper.Type:
				digests[page.Key] = sum.String()
			case keyExists:
				// The key has the wrong type, so its digest covers only that type.
				digests[page.Key] = mapper.Digest(&rows.Value{Type: page.Type})
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return lists.Map(keys, func(key string) string { return digests[key] }), nil
}
