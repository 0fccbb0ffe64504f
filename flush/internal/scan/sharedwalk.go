package scan

import (
	"cmp"
	"context"
	"errors"
	"runtime/pprof"
	"slices"
	"sync/atomic"

	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// maxSharedBytes limits the total size of the key names that a shared walk buffers.
const maxSharedBytes = 4 << 20

// A sharedWalk traverses the keyspace once, and buffers the keys of several scans until it is done. If the buffer
// overflows, it detaches the scan with the most keys, which then walks alone. That way, a mapping that is paused or
// far behind doesn't block the others.
type sharedWalk struct {
	runner   *Runner
	finders  []*keyFinder
	hasBegun atomic.Bool
	done     chan struct{}
}

// errAllDetached stops a shared walk that has no scans left. No scan receives it, because each then walks alone.
var errAllDetached = errors.New("each scan has too many keys for a shared walk")

// await runs the walk, or waits for the scan that is running it. If all scans fail before they need keys, there is no
// walk.
func (w *sharedWalk) await(ctx context.Context) error {
	isFirst := !w.hasBegun.Swap(true)
	if isFirst {
		pprof.Do(ctx, pprof.Labels(ProfileLabel, "shared walk"), w.run)
	}
	select {
	case <-w.done:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (w *sharedWalk) run(ctx context.Context) {
	defer close(w.done)
	var routes route.Routes
	var finderOf []*keyFinder // finderOf[i] receives the keys of routes[i]
	for _, f := range w.finders {
		routes = append(routes, f.routes...)
		finderOf = append(finderOf, slices.Repeat([]*keyFinder{f}, len(f.routes))...)
	}
	requested := slices.ContainsFunc(w.finders, func(f *keyFinder) bool { return f.requested })
	result := w.runner.walk(ctx, routes, requested, func(i int, keys []string, _ float64) error {
		if f := finderOf[i]; !f.detached {
			f.bufferKeys(slices.Index(f.routes, routes[i]), keys)
		}
		return w.limitBytes()
	})
	for _, f := range w.finders {
		f.walk = result
	}
}

// limitBytes detaches the largest scan if the buffered key names exceed maxSharedBytes.
func (w *sharedWalk) limitBytes() error {
	bytes := 0
	for _, f := range w.finders {
		bytes += f.bufferedBytes
	}
	if bytes <= maxSharedBytes {
		return nil
	}
	largest := slices.MaxFunc(w.finders, func(a, b *keyFinder) int { return cmp.Compare(a.bufferedBytes, b.bufferedBytes) })
	largest.detached = true
	largest.discardKeys()
	w.finders = slices.DeleteFunc(w.finders, func(f *keyFinder) bool { return f == largest })
	if len(w.finders) == 0 {
		return errAllDetached
	}
	return nil
}
