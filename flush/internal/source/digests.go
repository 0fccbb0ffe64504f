package source

import (
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// DigestValues calls visit with the digest of each key that exists, reading each value in one piece. The keys must
// come from Walk, which has detected the cluster layout.
func (r *Reader) DigestValues(ctx context.Context, keys []string, visit func(key, digest string)) error {
	for len(keys) > 0 {
		values, err := r.readValueRound(ctx, lists.Head(keys, MaxKeys), MaxScriptBytes)
		if err != nil {
			return err
		}
		for i := range values {
			if values[i].Exists() {
				visit(keys[i], r.Mapper.Digest(&values[i]))
			}
		}

		// A read stops early when it reaches its byte limit, so continue after the last key that it returned.
		keys = keys[len(values):]
	}
	return nil
}

// DigestPages calls visit with each page of the keys that exist, and with the digest of that key's pages so far. The keys
// must be distinct.
func (r *Reader) DigestPages(ctx context.Context, keys []string, visit func(page *ItemPage, digest string)) error {
	sums := make(map[string]rows.ItemDigest)
	return r.Redis.WalkPages(ctx, r.Mapper.Type, keys, func(pages []ItemPage) error {
		for i := range pages {
			page := &pages[i]
			if page.Restarted {
				delete(sums, page.Key)
			}
			sums[page.Key] = sums[page.Key].Add(page.Items)

			keyExists := page.Type != ""
			switch {
			case page.Type == r.Mapper.Type:
				visit(page, sums[page.Key].String())
			case keyExists:
				// The mapping can't read a key of another Redis type, so the digest covers only the type.
				visit(page, r.Mapper.Digest(&rows.Value{Type: page.Type}))
			}
		}
		return nil
	})
}
