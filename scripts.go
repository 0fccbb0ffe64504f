package lockkeeper

import (
	"context"

	"github.com/lockkeeper/lockkeeper/internal/core"
	"github.com/lockkeeper/lockkeeper/internal/lockproto"
	"github.com/lockkeeper/lockkeeper/internal/replication"
	"github.com/lockkeeper/lockkeeper/internal/transport"
)

// defaultScripts serve all clients with the default settings, so that New need not load them.
var defaultScripts = lockproto.Load(lockproto.Settings{FenceTTL: DefaultFenceTTL})

// loadScripts returns the scripts for the settings of a client.
func loadScripts(cfg *Config, hasOneAddress bool) *lockproto.Scripts {
	if cfg.FenceTTL == DefaultFenceTTL && cfg.FailoverPause == 0 {
		return defaultScripts
	}
	return lockproto.Load(lockproto.Settings{Prefix: cfg.Prefix, FenceTTL: cfg.FenceTTL, FailoverPause: cfg.FailoverPause, HasOneAddress: hasOneAddress})
}

// send sends a request by itself, and gives it up at bound. Package lockproto reads the reply.
func (c *Client) send(ctx context.Context, bound core.Instant, r lockproto.Request) (any, error) {
	return c.transport.Run(ctx, r.Script, bound, r.Keys, r.Args)
}

// sendReplicated is send for a write that the replicas have to confirm.
func (c *Client) sendReplicated(ctx context.Context, need replication.Need, bound core.Instant, r lockproto.Request) (any, error) {
	return c.transport.RunReplicated(ctx, need, r.Script, bound, r.Keys, r.Args)
}

// lockBatchers send the acquires and releases of one kind of lock, each with the script for that kind. A Lock points to
// its own, so the code that acquires and releases needs to know no kinds.
type lockBatchers struct{ acquire, release *transport.Batcher }

// clientBatchers has the batchers for each kind. Only the requests of mutexes ever travel together.
type clientBatchers struct{ mutex, sharer, flushWorker lockBatchers }

func (c *Client) newBatchers() clientBatchers {
	t, s := c.transport, c.scripts
	var acquires, releases *transport.BatchRule
	if c.cfg.FailoverPause == 0 {
		always := func(_, _ []string) bool { return true }
		acquires = &transport.BatchRule{Script: s.AcquireBatch, Accepts: lockproto.CanBatchAcquire, Fits: lockproto.AcquiresFit, Pack: lockproto.PackAcquires}
		releases = &transport.BatchRule{Script: s.ReleaseBatch, Accepts: lockproto.CanBatchRelease, Fits: always, Pack: lockproto.PackReleases}
	}
	return clientBatchers{
		mutex:       lockBatchers{t.NewBatcher(s.Acquire, acquires), t.NewBatcher(s.Release, releases)},
		sharer:      lockBatchers{t.NewBatcher(s.Share, nil), t.NewBatcher(s.Unshare, nil)},
		flushWorker: lockBatchers{t.NewBatcher(s.AcquireWhenFull, nil), t.NewBatcher(s.Release, nil)},
	}
}
