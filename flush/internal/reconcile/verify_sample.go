package reconcile

import (
	"context"
	"math/rand/v2"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// A keySample is a uniform random sample of a mapping's Redis keys. Their number is unknown until the walk ends,
// so it uses reservoir sampling.
type keySample struct {
	keys    []string
	offered int // the number of keys that the sample was drawn from
}

// offer adds keys until the sample has the given size. After that, the nth key replaces a random one with a
// probability of size/n.
func (s *keySample) offer(keys []string, size int) {
	for _, key := range keys {
		s.offered++
		if len(s.keys) < size {
			s.keys = append(s.keys, key)
			continue
		}
		if i := rand.IntN(s.offered); i < len(s.keys) {
			s.keys[i] = key
		}
	}
}

// verifySample compares the sampled keys with their rows.
func (v *verifier) verifySample(ctx context.Context, progress func(share float64)) error {
	for keys := range slices.Chunk(v.sample.keys, source.MaxKeys) {
		if err := v.verifyKeys(ctx, keys); err != nil {
			return err
		}

		// A paged mapping counts entries rather than Redis keys, so the ratio can exceed 1.
		ratio := float64(v.result.Keys) / float64(len(v.sample.keys))
		progress(min(1, ratio))
	}
	return nil
}
