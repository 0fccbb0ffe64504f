package ledger

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// A copy of a database has the same identity as the original, so the control hash also records the database's
// location. challenge.go covers a standby that sees a different location.

// Locations returns what the job knows about the locations of its database.
func (c Control) Locations() flushstate.Locations {
	return decodeRecord[flushstate.Locations](c.fields[fieldLocations])
}

// KnownLocations returns the Locations of the database with this identity. If Redis has lost them, it falls
// back to this process's last snapshot, so that a copy can't take over the job.
func (l *Ledger) KnownLocations(c Control, identity string) flushstate.Locations {
	if c.hasDatabase() {
		return c.Locations()
	}
	if last := l.lastControl.Load(); last != nil && last.Database() == identity {
		return last.Locations()
	}
	return c.Locations()
}

// A LocationsEdit returns an updated version of the recorded locations. now is the time by the Redis clock.
type LocationsEdit = func(all flushstate.Locations, now time.Time) flushstate.Locations

// EditLocations atomically applies edit to the recorded locations. It first tries edit on the snapshot seen,
// and sends no request if that changes nothing, so edit may be called several times.
func (l *Ledger) EditLocations(ctx context.Context, seen Control, edit LocationsEdit) error {
	preview := edit(seen.Locations(), seen.ReadAt())
	if encodeRecord(preview) == seen.fields[fieldLocations] {
		return nil
	}

	_, err := l.update(ctx, func(c Control) {
		// Without an identity, there is no database for the locations to describe.
		if !c.hasDatabase() {
			return
		}
		edited := edit(c.Locations(), c.ReadAt())
		c.fields[fieldLocations] = encodeRecord(edited)
	})
	return err
}

// EndFailover clears the failover recorded in seen, once the database matches the staging logs. Later losses
// are then not attributed to it.
func (l *Ledger) EndFailover(ctx context.Context, seen Control) error {
	failedOverAt := seen.Locations().FailedOverAt
	if failedOverAt == 0 {
		return nil
	}
	return l.EditLocations(ctx, seen, func(all flushstate.Locations, _ time.Time) flushstate.Locations {
		// A failover that happened after seen was read stays recorded.
		if all.FailedOverAt == failedOverAt {
			all.FailedOverAt = 0
		}
		return all
	})
}
