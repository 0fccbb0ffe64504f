package source

import (
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// maxWalkBytes limits the total size of the key names that a walk buffers before it visits them.
const maxWalkBytes = 2 << 20

// A walker buffers the keys that a walk finds, and passes them to visit in chunks of one pattern.
type walker struct {
	// indexOf and visit are the callbacks of [Redis.Walk].
	indexOf func(key string) int
	visit   func(index int, keys []string, progress float64) error

	keysByPattern [][]string
	bytes         int     // the total size of the buffered keys
	progress      float64 // the scan's latest estimate, which is passed on to visit
}

// addKey buffers a key, and visits the buffered keys once a limit is reached.
func (w *walker) addKey(key string) error {
	pattern := w.indexOf(key)
	if pattern <= SkipKey {
		return nil
	}
	w.keysByPattern[pattern] = append(w.keysByPattern[pattern], key)
	w.bytes += rows.TextSize(key)

	if len(w.keysByPattern[pattern]) == MaxKeys {
		return w.visitPattern(pattern)
	}
	if w.bytes > maxWalkBytes {
		return w.visitAll()
	}
	return nil
}

// visitAll visits all buffered keys, which empties the buffer.
func (w *walker) visitAll() error {
	for pattern, keys := range w.keysByPattern {
		if len(keys) == 0 {
			continue
		}
		if err := w.visitPattern(pattern); err != nil {
			return err
		}
	}
	return nil
}

// visitPattern removes the keys of one pattern from the buffer, and visits them.
func (w *walker) visitPattern(pattern int) error {
	keys := w.keysByPattern[pattern]
	w.keysByPattern[pattern] = nil
	w.bytes -= rows.TextSize(keys...)
	return w.visit(pattern, keys, w.progress)
}
