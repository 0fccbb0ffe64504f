package replication

import (
	"sync"
	"time"
)

// maxDemotion is the time allowed for a failover to end. A former primary accepts writes for about 10 s, from clients
// that still have a connection to it.
const maxDemotion = 30 * time.Second

// A tenure records since when one server has been the only primary that a client has seen. The zero value is ready, and
// is safe for concurrent use.
type tenure struct {
	mu            sync.Mutex
	runID, replID string
	since         time.Time // zero until a primary is seen; in the future while a failover may be in progress
}

// observe records a primary that the Sentinels aren't replacing. The zero Primary stands for any doubt about that.
func (t *tenure) observe(p Primary) {
	t.mu.Lock()
	defer t.mu.Unlock()

	switch {
	case p.RunID != "" && t.since.IsZero():
		t.since = time.Now()
	case p.RunID == "", p.RunID != t.runID, p.ReplID != t.replID:
		t.since = time.Now().Add(maxDemotion)
	}

	t.runID = p.RunID
	t.replID = p.ReplID
}

// HadOnePrimaryFor reports whether the same server was already the primary d ago, with no sign of a failover since.
// It sends no request, so it covers only the time up to the last successful Ensure. It is false without Sentinel.
func (r *Replicas) HadOnePrimaryFor(d time.Duration) bool {
	r.tenure.mu.Lock()
	defer r.tenure.mu.Unlock()

	return !r.tenure.since.IsZero() && time.Since(r.tenure.since) > d
}
