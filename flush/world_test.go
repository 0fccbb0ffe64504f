package flush_test

import (
	"errors"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/redistest"
)

// passUntilFree is PassOf for large values. On a busy machine, MySQL can take so long to lock their rows that the
// flush takes the rows for busy, and leaves them to a later pass.
func passUntilFree(w *flushtest.World, s *flush.Session) (total flush.Stats) {
	w.T.Helper()
	redistest.Until(w.T, "no row is busy", func() bool {
		stats, err := s.Pass(w.T.Context())
		if err != nil && !errors.Is(err, dialect.ErrBusy) {
			w.T.Fatal(err)
		}
		total.Add(stats)
		return err == nil
	})
	return total
}
