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
	r := v.route.Reader()
	if r.Mapper.Type == rows.Stream {
		return v.Job.Ledger.ReadStreamEnds(ctx, keys)
	}

	reader := v.Job.Readers[r.Rank]
	digests := make(map[string]string)
	var err error
	if r.IsPaged {
		err = reader.DigestPages(ctx, keys, func(page *source.ItemPage, sum string) { digests[page.Key] = sum })
	} else {
		err = reader.DigestValues(ctx, keys, func(key, sum string) { digests[key] = sum })
	}
	if err != nil {
		return nil, err
	}
	return lists.Map(keys, func(key string) string { return digests[key] }), nil
}
