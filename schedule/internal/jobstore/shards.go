package jobstore

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// shards is what a scheduler knows about a proxy that may spread its keys over several servers.
type shards struct {
	ofAll  *script.Survey // all keys with the client's prefix
	ofTag  *script.Survey // keys that share a hash tag, as a job's keys do
	missed atomic.Int64   // requests sent unbatched while ofAll was unknown
}

// tagSamples is small, because the probe delays every scheduler's startup.
const tagSamples = 16

// canBatch reports whether n requests can be sent as one batch. It probes for a sharding proxy only once unbatched
// requests have cost as much as the probe would, so that a quick status query doesn't pay for it.
func (s *Store) canBatch(n int) bool {
	spread := s.shards.ofAll.Known()
	if spread == script.SpreadUnknown && s.shards.missed.Add(int64(n)) >= script.Samples {
		spread, _ = s.shards.ofAll.Find(context.Background()) // the jobs' own requests return the errors
	}

	if spread == script.OnSeveralServers || spread == script.InSlots {
		s.batchingDisabled.Store(true)
	}

	return spread == script.OnOneServer
}

// PrepareBatching finds out whether requests can be combined, unless that is known or there are too few jobs. The search
// uses several connections, so a scheduler does it at startup rather than during some later poll.
func (s *Store) PrepareBatching(ctx context.Context, jobs int) {
	if jobs > maxInFlight+1 && !s.BatchingDisabled() {
		_, _ = s.shards.ofAll.Find(ctx) // after an error, canBatch searches again
	}
}

// CheckTags returns an error if the keys of one job can be on different servers.
func (s *Store) CheckTags(ctx context.Context) error {
	if conn, ok := s.conn.(lockkeeper.OneServer); ok && !conn.OneServer() {
		return nil // clients of clusters and rings go by hash tags
	}

	switch spread, err := s.shards.ofTag.Find(ctx); {
	case err != nil:
		s.outages.noteResult(time.Now(), err)
		return s.unavailable(err)
	case spread == script.OnSeveralServers:
		return fmt.Errorf("%w: schedule %q: a proxy spreads the keys of one job over several servers: configure it to route by hash tags "+
			`(hash_tag: "{}" for twemproxy), or connect to one server`, lockkeeper.ErrInvalid, s.schedule)
	}

	return nil
}
