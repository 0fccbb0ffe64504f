package source

import (
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// maxWalkBytes limits the total size of the key names that a walk buffers before it visits them.
const maxWalkBytes = 2 << 20

// A walker buffers the keys that a walk finds, grouped by pattern.
type walker struct {
	indexOf func(key string) int
	visit   func(index int, keys []string, progress float64) error

	found    [][]string // by pattern index
	bytes    int        // of the keys in found
	progress float64
}

// addKey buffers a key, and visits the buffered keys once a limit is reached.
func (w *walker) addKey(key string) error {
	i := w.indexOf(key)
	if i <= SkipKey {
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

func (w *walker) visitPattern(i int) error {
	keys := w.found[i]
	w.found[i] = nil
	w.bytes -= rows.TextSize(keys...)
	return w.visit(i, keys, w.progress)
}
