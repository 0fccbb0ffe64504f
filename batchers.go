package lockkeeper

import (
	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/redis/transport"
)

// lockBatchers send requests with the scripts for one kind of lock. Each Lock points to its set, which keeps the
// acquire and release code independent of the kind.
type lockBatchers struct {
	acquire, release *transport.Batcher
	confirm          transport.ReplicatedBatcher // see renewOnReplicas
	releaseAgain     transport.ReplicatedBatcher // see sentRelease.repeatLocked
}

// clientBatchers has the batchers for each kind of lock. A sharer is a reader or a holder of a semaphore. On a single
// server, confirmations are batched for every kind, and other requests only for mutexes. On a cluster, all are pipelined.
type clientBatchers struct {
	mutex, sharer, flushWorker lockBatchers

	renew map[*script.Script]*transport.Batcher // for a cluster, where each hash slot needs its own renewal
}

func (c *Client) newBatchers() clientBatchers {
	t := c.transport
	s := c.scripts
	always := func(_, _ []string) bool { return true }
	acquires := &transport.BatchRule{Script: s.AcquireBatch, Accepts: lockproto.CanBatchAcquire, Fits: lockproto.AcquiresFit, Pack: lockproto.PackAcquires}
	releases := &transport.BatchRule{Script: s.ReleaseBatch, Accepts: lockproto.CanBatchRelease, Fits: always, Pack: lockproto.PackReleases}
	confirmWith := func(renew *script.Script) transport.ReplicatedBatcher {
		return t.NewReplicatedBatcher(renew, &transport.BatchRule{
			Script: renew, Accepts: func([]string) bool { return true }, Fits: always,
			Pack: lockproto.PackRenewals, IsForAll: lockproto.IsAllRenewed,
		})
	}
	return clientBatchers{
		renew: map[*script.Script]*transport.Batcher{
			s.Renew:       t.NewBatcher(s.Renew, nil),
			s.RenewShared: t.NewBatcher(s.RenewShared, nil),
		},
		mutex: lockBatchers{
			acquire:      t.NewBatcher(s.Acquire, acquires),
			release:      t.NewBatcher(s.Release, releases),
			confirm:      confirmWith(s.Renew),
			releaseAgain: t.NewReplicatedBatcher(s.Release, releases),
		},
		sharer: lockBatchers{
			acquire:      t.NewBatcher(s.AcquireShared, nil),
			release:      t.NewBatcher(s.ReleaseShared, nil),
			confirm:      confirmWith(s.RenewShared),
			releaseAgain: t.NewReplicatedBatcher(s.ReleaseShared, nil),
		},
		flushWorker: lockBatchers{
			acquire:      t.NewBatcher(s.AcquireWhenFull, nil),
			release:      t.NewBatcher(s.Release, nil),
			confirm:      confirmWith(s.Renew),
			releaseAgain: t.NewReplicatedBatcher(s.Release, nil),
		},
	}
}
