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
	jobs []jobReadiness
}

// Ready returns nil if Redis is responding and every job has been ready at least once.
func (r *readiness) Ready() error {
	for i := range r.jobs {
		if !r.jobs[i].hasBeenReady() {
			return errors.New("this worker is not ready yet; see its log for the cause")
		}
	}

	return r.WatchedConn.Ready()
}

// A jobReadiness remembers whether the worker of one job has been ready.
type jobReadiness struct {
	engine   atomic.Pointer[flush.Engine] // nil while the worker waits for its database
	wasReady atomic.Bool                  // never reset: a later database outage doesn't mean that this worker is misconfigured
}

func (j *jobReadiness) hasBeenReady() bool {
	if engine := j.engine.Load(); engine != nil && engine.IsReady() {
		j.wasReady.Store(true)
	}

	return j.wasReady.Load()
}
