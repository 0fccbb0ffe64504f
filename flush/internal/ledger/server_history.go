package ledger

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// ReadServer returns the history that a slot's server reports in INFO. c is a recent snapshot of the control hash.
func (l *Ledger) ReadServer(ctx context.Context, c Control, slot int) (flushstate.Server, error) {
	info, err := l.redis.ReadInfo(ctx, l.positionKey(slot), flushstate.ServerSections...)
	if err != nil {
		return flushstate.Server{}, err
	}
	return flushstate.ParseServer(info, c.now), nil
}

// ReadEmptyStart is like ReadServer, but also reports whether the server started without data. On a cluster, that is false
// if another primary may have loaded data around the same time or later, because it could hold old entries again.
func (l *Ledger) ReadEmptyStart(ctx context.Context, c Control, slot int) (server flushstate.Server, isEmptyStart bool, err error) {
	const sameIncident = 10 * time.Minute
	server, err = l.ReadServer(ctx, c, slot)
	if err != nil {
		return server, false, err
	}
	if !server.HasLoadedNothing {
		return server, false, nil
	}
	hasRemoteKeys, err := l.redis.HasRemoteKeys(ctx)
	if err != nil {
		return server, false, err
	}
	if !hasRemoteKeys {
		return server, true, nil
	}
	incidentStart := server.StartedBy - sameIncident.Microseconds()
	for _, otherSlot := range l.oneSlotPerPrimary(ctx) {
		other, err := l.ReadServer(ctx, c, int(otherSlot))
		if err != nil {
			return server, false, err
		}
		mayHaveOldData := !other.HasLoadedNothing && other.MayHaveRestartedSince(incidentStart)
		if mayHaveOldData {
			return server, false, nil
		}
	}
	return server, true, nil
}
