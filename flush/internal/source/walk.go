package source

import (
	"context"
	"math/bits"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

var walkScript = loadScript("walk")

// walkSlots is how many slots of the server's hash table one request looks at.
const walkSlots = 1000

// maxWalkBytes limits the keys that a walk has found and not yet passed to its function.
const maxWalkBytes = 2 << 20

// A walker sorts the keys that a walk finds by their patterns.
type walker struct {
	indexOf func(key string) int
	visit   func(index int, keys []string, share float64) error

	found [][]string // by index
	bytes int        // of the keys in found
	share float64
}

// Walk goes through all keys once, and calls visit with up to MaxKeys keys of one pattern at a time. indexOf returns
// the index of the pattern that gets a key, or -1. share estimates how much is done, from 0 to 1; it is negative on
// a cluster. Walk may pass a key twice. It misses no key that exists during the whole walk.
func (r *Redis) Walk(ctx context.Context, patterns []*rows.Pattern, indexOf func(key string) int,
	visit func(index int, keys []string, share float64) error,
) error {
	if err := r.detectLayout(ctx); err != nil {
		return err
	}
	w := &walker{indexOf: indexOf, visit: visit, found: make([][]string, len(patterns))}
	scan := r.scanServer
	if r.layout.Load() == layoutCluster {
		scan = r.scanCluster
	}
	if err := scan(ctx, globOf(patterns), w); err != nil {
		return err
	}
	return w.visitAll()
}

// globOf returns a pattern for SCAN that matches at least the keys of all the patterns.
func globOf(patterns []*rows.Pattern) string {
	literals := slices.Clone(patterns[0].Literals)
	for _, p := range patterns[1:] {
		start := literals[0]
		for !strings.HasPrefix(p.Literals[0], start) {
			start = start[:len(start)-1]
		}
		literals = []string{start, ""}
	}
	for i := range literals {
		literals[i] = script.EscapeGlob(literals[i])
	}
	return strings.Join(literals, "*")
}

// addKey notes a key, and passes on the keys of its pattern if there are enough.
func (w *walker) addKey(key string) error {
	i := w.indexOf(key)
	if i < 0 {
		return nil
	}
	w.found[i] = append(w.found[i], key)
	w.bytes += rows.TextSize(key)
	switch {
	case len(w.found[i]) == MaxKeys:
		return w.visitPattern(i)
	case w.bytes > maxWalkBytes:
		return w.visitAll()
	}
	return nil
}

func (w *walker) visitPattern(i int) error {
	keys := w.found[i]
	w.found[i], w.bytes = nil, w.bytes-rows.TextSize(keys...)
	return w.visit(i, keys, w.share)
}

func (w *walker) visitAll() error {
	for i, keys := range w.found {
		if len(keys) > 0 {
			if err := w.visitPattern(i); err != nil {
				return err
			}
		}
	}
	return nil
}

func (r *Redis) scanServer(ctx context.Context, glob string, w *walker) error {
	for cursor, slots := "0", walkSlots; ; slots += walkSlots {
		v, err := r.EvalList(ctx, walkScript, 3, nil, cursor, glob, strconv.Itoa(walkSlots))
		if err != nil {
			return err
		}
		w.share = min(1, float64(slots)/float64(tableSize(script.Number(v[1]))))
		if cursor, _ = v[0].(string); cursor == "0" {
			w.share = 1
		}
		for _, key := range script.Texts(v[2]) {
			if err := w.addKey(key); err != nil {
				return err
			}
		}
		if cursor == "0" {
			return nil
		}
	}
}

// scanCluster goes through the keys of all primaries. It can't tell how much is left.
func (r *Redis) scanCluster(ctx context.Context, glob string, w *walker) error {
	conn, err := r.clusterConn()
	if err != nil {
		return err
	}
	w.share = -1
	for key, err := range script.Scan(ctx, conn, glob) {
		if err != nil {
			return r.wrapError(err)
		}
		if err := w.addKey(key); err != nil {
			return err
		}
	}
	return nil
}

// tableSize returns how many slots the server's hash table has at least: the next power of two.
func tableSize(keys int64) int64 {
	return int64(1) << bits.Len64(uint64(max(0, keys-1)))
}
