package ledger

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// ReadServer returns the history that a slot's server reports in INFO. c is a recent snapshot of the control
// hash.
func (l *Ledger) ReadServer(ctx context.Context, c Control, slot int) (flushstate.Server, error) {
	info, err := l.redis.ReadInfo(ctx, l.positionKey(slot), flushstate.ServerSections...)
	if err != nil {
		return flushstate.Server{}, err
	}
	return flushstate.ParseServer(info, c.now), nil
}

// ReadEmptyStart is like ReadServer, but also reports whether the server started without data. On a cluster,
// that is false if another primary may have loaded data around the same time or later, because it could hold
// old entries again.
func (l *Ledger) ReadEmptyStart(
	ctx context.Context, c Control, slot int,
) (server flushstate.Server, isEmptyStart bool, err error) {
	server, err = l.ReadServer(ctx, c, slot)
	if err != nil {
		return server, false, err
	}
	if !server.HasLoadedNothing {
		return server, false, nil
	}

	// Restarts that are at most this far apart count as one incident.
	const sameIncident = 10 * time.Minute
	incidentStart := server.StartedBy - sameIncident.Microseconds()
	mayHaveOldData, err := l.anyPrimaryMayHaveReloaded(ctx, c, incidentStart)
	if err != nil {
		return server, false, err
	}
	return server, !mayHaveOldData, nil
}

// anyPrimaryMayHaveReloaded reports whether a primary may have restarted and loaded data since the given time,
// in microseconds. It returns false unless the job's keys can be spread over a cluster.
func (l *Ledger) anyPrimaryMayHaveReloaded(ctx context.Context, c Control, since int64) (bool, error) {
	hasRemoteKeys, err := l.redis.HasRemoteKeys(ctx)
	if err != nil {
		return false, err
	}
	if !hasRemoteKeys {
		return false, nil
	}

	for _, slot := range l.oneSlotPerPrimary(ctx) {
		primary, err := l.ReadServer(ctx, c, int(slot))
		if err != nil {
			return false, err
		}
		if !primary.HasLoadedNothing && primary.MayHaveRestartedSince(since) {
			return true, nil
		}
	}
	return false, nil
}
