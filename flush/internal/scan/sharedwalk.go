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
//
// Each scan is represented by its keyFinder, which holds the scan's buffer.
type sharedWalk struct {
	runner     *Runner
	spec       walkSpec     // combines the specs of all finders
	recipients []recipient  // recipients[i] gets the keys of spec.routes[i]
	finders    []*keyFinder // those that haven't been detached
	hasBegun   atomic.Bool
	done       chan struct{} // closed when the walk has ended
}

// A recipient is the finder that buffers the keys of one mapping.
type recipient struct {
	finder     *keyFinder
	routeIndex int // the mapping's index in the finder's own routes
}

// attachSharedWalk makes several finders get their keys from one new walk. It doesn't start that walk.
func attachSharedWalk(runner *Runner, finders []*keyFinder) {
	w := &sharedWalk{
		runner:  runner,
		finders: finders,
		done:    make(chan struct{}),
	}
	for _, f := range finders {
		f.shared = w
		if f.spec.requested {
			w.spec.requested = true
		}
		for i, r := range f.spec.routes {
			w.spec.routes = append(w.spec.routes, r)
			w.recipients = append(w.recipients, recipient{finder: f, routeIndex: i})
		}
	}
}

// errAllDetached stops a shared walk that has no scans left. No scan receives it, because each then walks alone.
var errAllDetached = errors.New("each scan has too many keys for a shared walk")

// runOrWait runs the walk for its first caller, and makes the others wait until it has ended. If all scans fail before
// they need keys, there is no walk.
//
// It only fails if ctx is canceled. The walk's own error reaches each finder in keyFinder.walk.
func (w *sharedWalk) runOrWait(ctx context.Context) error {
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
	result := w.runner.walk(ctx, w.spec, w.bufferKeys)
	for _, f := range w.finders {
		f.walk = result
	}
}

// bufferKeys is the walk's job.Visit. It passes keys to their finder, and enforces maxSharedBytes.
func (w *sharedWalk) bufferKeys(routeIndex int, keys []string, _ float64) error {
	to := w.recipients[routeIndex]
	if !to.finder.detached {
		to.finder.bufferKeys(to.routeIndex, keys)
	}
	if w.bufferedBytes() <= maxSharedBytes {
		return nil
	}

	w.detachLargest()
	if len(w.finders) == 0 {
		return errAllDetached
	}
	return nil
}

func (w *sharedWalk) bufferedBytes() int {
	total := 0
	for _, f := range w.finders {
		total += f.bufferedBytes
	}
	return total
}

// detachLargest removes the finder with the largest buffer from the walk.
func (w *sharedWalk) detachLargest() {
	largest := slices.MaxFunc(w.finders, func(a, b *keyFinder) int {
		return cmp.Compare(a.bufferedBytes, b.bufferedBytes)
	})
	largest.detach()
	w.finders = slices.DeleteFunc(w.finders, func(f *keyFinder) bool { return f == largest })
}

// bufferShare returns each scan's share of maxSharedBytes, the memory for buffered key names. A mapping with a fixed
// key needs no walk, so it gets no share.
func (rn *Runner) bufferShare() int {
	walked := rn.Job.Routes.Scanned().Filter(func(r *route.Route) bool { return !r.Mapper.Keys.IsFixed() })
	return maxSharedBytes / max(1, len(walked))
}
