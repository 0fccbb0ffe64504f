package flush

import (
	"context"
	"fmt"
	"math/bits"
	"strings"

	"github.com/lockkeeper/lockkeeper/internal/script"
)

// A Progress says how far a long operation is.
type Progress struct {
	Table string  // the table of the current mapping
	Done  int     // keys that were looked at
	Share float64 // of all the work, from 0 to 1, as an estimate; negative if unknown, as on a Redis Cluster
}

// walkSlots is how many slots of the server's hash table one request looks at.
const walkSlots = 1000

// mostKeyBytes limits the keys that a walk has found and not yet passed to its function.
const mostKeyBytes = 2 << 20

// A walker sorts the keys that a walk finds by their mappings.
type walker struct {
	engine *Engine
	routes []*route
	found  map[*route][]string
	bytes  int // of the keys in found
	share  float64
	f      func(r *route, keys []string, share float64) error
}

// walk goes through all keys once, and calls f with the keys of some mappings: up to chunkSize keys of
// one mapping at a time. It may pass a key twice. It misses no key that exists during the whole walk.
func (e *Engine) walk(ctx context.Context, routes []*route, f func(r *route, keys []string, share float64) error) error {
	w := &walker{engine: e, routes: routes, found: make(map[*route][]string, len(routes)), f: f}
	for _, r := range routes {
		w.found[r] = nil
	}
	if err := w.eachKey(ctx, globOf(routes), w.take); err != nil {
		return err
	}
	return w.rest()
}

// globOf returns a pattern for SCAN that matches the keys of all the mappings.
func globOf(routes []*route) string {
	if len(routes) == 1 {
		return routes[0].pattern.glob()
	}
	start := routes[0].pattern.literals[0]
	for _, r := range routes[1:] {
		for !strings.HasPrefix(r.pattern.literals[0], start) {
			start = start[:len(start)-1]
		}
	}
	return (&pattern{literals: []string{start, ""}}).glob()
}

// take notes a key, and passes on the keys of its mapping if there are enough.
func (w *walker) take(key string) error {
	r, _ := w.engine.route(key)
	keys, wanted := w.found[r]
	if !wanted {
		return nil
	}
	w.found[r] = append(keys, key)
	w.bytes += size(key)
	switch {
	case len(keys)+1 == chunkSize:
		return w.hand(r)
	case w.bytes > mostKeyBytes:
		return w.rest()
	}
	return nil
}

func (w *walker) hand(r *route) error {
	keys := w.found[r]
	w.found[r] = nil
	for _, key := range keys {
		w.bytes -= size(key)
	}
	return w.f(r, keys, w.share)
}

// rest passes on all keys that are left.
func (w *walker) rest() error {
	for _, r := range w.routes {
		if len(w.found[r]) > 0 {
			if err := w.hand(r); err != nil {
				return err
			}
		}
	}
	return nil
}

// eachKey calls take with all keys that match a pattern.
func (w *walker) eachKey(ctx context.Context, glob string, take func(key string) error) error {
	if err := w.engine.locate(ctx); err != nil {
		return err
	}
	if w.engine.layout.state.Load() == layoutCluster {
		return w.cluster(ctx, glob, take)
	}
	return w.server(ctx, glob, take)
}

func (w *walker) server(ctx context.Context, glob string, take func(key string) error) error {
	for cursor, slots := "0", 0; ; {
		reply, err := w.engine.eval(ctx, walkScript, nil, cursor, glob, formatInt(walkSlots))
		if err != nil {
			return err
		}
		v, ok := reply.([]any)
		if !ok || len(v) != 3 {
			return unexpected(reply)
		}
		cursor, _ = v[0].(string)
		slots += walkSlots
		w.share = min(1, float64(slots)/float64(tableSize(number(v[1]))))
		if cursor == "0" {
			w.share = 1
		}
		keys, _ := v[2].([]any)
		for _, k := range keys {
			key, _ := k.(string)
			if err := take(key); err != nil {
				return err
			}
		}
		if cursor == "0" {
			return nil
		}
	}
}

// cluster goes through the keys of all primaries. It can't tell how much is left.
func (w *walker) cluster(ctx context.Context, glob string, take func(key string) error) error {
	conn, err := w.engine.clusterConn()
	if err != nil {
		return err
	}
	w.share = -1
	for key, err := range script.Scan(ctx, conn, glob) {
		if err != nil {
			return fmt.Errorf("flush: job %q: Redis: %w", w.engine.cfg.Job, err)
		}
		if err := take(key); err != nil {
			return err
		}
	}
	return nil
}

// tableSize returns how many slots the server's hash table has at least: the next power of two.
func tableSize(keys int64) int64 {
	return int64(1) << bits.Len64(uint64(max(0, keys-1)))
}
