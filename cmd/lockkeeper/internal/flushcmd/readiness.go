package flushcmd

import (
	"errors"
	"sync/atomic"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/flush"
)

// A readiness implements a worker's /readyz probe, so that a rolling deploy replaces a healthy worker only with one
// that could take over.
type readiness struct {
	*cli.WatchedConn
	engine   atomic.Pointer[flush.Engine] // nil while the worker waits for its database
	wasReady atomic.Bool                  // never reset: a later database outage doesn't mean that this worker is misconfigured
}

// Ready returns nil if Redis is responding and the engine has been ready at least once.
func (r *readiness) Ready() error {
	if engine := r.engine.Load(); engine != nil && engine.IsReady() {
		r.wasReady.Store(true)
	}

	if !r.wasReady.Load() {
		return errors.New("this worker is not ready yet; see its log for the cause")
	}

	return r.WatchedConn.Ready()
}
