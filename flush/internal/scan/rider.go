package scan

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// visitKeysAtFirst is about how many keys of a mapping a scan gets at once: enough for the largest batch. A take scan gets
// twice as many each time, as far as its share of bytes allows. On a cluster, one script then takes several keys of a slot.
const visitKeysAtFirst = 5000

// A rider gets the keys of one scan from a shared walk. Only the goroutine of that scan calls its methods.
type rider struct {
	walk        *sharedWalk
	routes      route.Routes
	isRequested bool
	outcome     outcome // is set by visitKeys

	// The mutex of the walk guards these.
	queue       []delivery
	queuedBytes int
	end         *outcome // nil while the rider is aboard
}

// leave tells the walk that the scan needs no more keys.
func (r *rider) leave() { r.walk.drop(r, context.Canceled) }

// visitKeys is a keySource. If the walk leaves the rider behind, all keys come again from a walk that waits for it.
func (r *rider) visitKeys(ctx context.Context, restart func() error, visit job.Visit) error {
	r.outcome = r.ride(restart, visit)
	if !errors.Is(r.outcome.err, errLeftBehind) {
		return r.outcome.err
	}
	if err := restart(); err != nil {
		return err
	}
	own := newSharedWalk(r.walk.term)
	alone := own.addRider(r.routes, r.isRequested)
	var walking sync.WaitGroup
	defer walking.Wait()
	walking.Go(func() { own.run(ctx) })
	r.outcome = alone.ride(restart, visit)
	return r.outcome.err
}

// ride collects the deliveries of the walk, and passes them on in large parts. It also passes on what a failed walk has found.
func (r *rider) ride(restart func() error, visit job.Visit) outcome {
	defer r.leave()
	parts := collector{
		visit: visit, keys: make([][]string, len(r.routes)),
		maxKeys: visitKeysAtFirst, maxBytes: r.walk.shareBytes / 2, grows: r.routes[0].Take,
	}
	bytes := 0
	for {
		d, end := r.walk.fetch(r)
		var err error
		switch {
		case end != nil:
			return outcome{err: cmp.Or(parts.passOn(), end.err), took: end.took, bytes: bytes, unmatched: end.unmatched}
		case d.route == nil:
			bytes = 0
			err = cmp.Or(parts.passOn(), restart())
		default:
			bytes += d.bytes
			err = parts.add(slices.Index(r.routes, d.route), d)
		}
		if err != nil {
			return outcome{err: err}
		}
	}
}

// A collector joins small deliveries.
type collector struct {
	visit    job.Visit
	maxKeys  int // of one mapping
	maxBytes int
	grows    bool       // maxKeys doubles whenever it is reached
	keys     [][]string // by the index of their mapping
	bytes    int
}

func (c *collector) add(index int, d delivery) error {
	c.keys[index] = append(c.keys[index], d.keys...)
	c.bytes += d.bytes
	isFull := len(c.keys[index]) >= c.maxKeys
	if !isFull && c.bytes < c.maxBytes {
		return nil
	}
	if isFull && c.grows {
		c.maxKeys *= 2
	}
	return c.passOn()
}

// passOn calls visit with all collected keys.
func (c *collector) passOn() error {
	c.bytes = 0
	for i, keys := range c.keys {
		if len(keys) == 0 {
			continue
		}
		c.keys[i] = nil
		if err := c.visit(i, keys, -1); err != nil {
			return err
		}
	}
	return nil
}
