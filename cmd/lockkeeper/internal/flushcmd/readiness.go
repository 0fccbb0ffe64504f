package flushcmd

import (
	"errors"
	"sync/atomic"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/flush"
)

// A readiness answers /readyz for a worker. A rollout replaces a working process only with one that could take over.
type readiness struct {
	*cli.WatchedConn
	engine   atomic.Pointer[flush.Engine] // nil while the process waits for its database
	wasReady atomic.Bool                  // a later outage of the database says nothing about this process's settings
}

// Ready returns nil if Redis answers, and the process has been able to work.
func (r *readiness) Ready() error {
	if engine := r.engine.Load(); engine != nil && engine.IsReady() {
		r.wasReady.Store(true)
	}

	if !r.wasReady.Load() {
		return errors.New("this worker is not ready yet; see its log for the cause")
	}

	return r.WatchedConn.Ready()
}
