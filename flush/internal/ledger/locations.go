package ledger

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// A copy of a database has the same identity as the original, so the control hash also records the database's location.
// A standby that sees a different location issues a challenge: a number for the active worker to write to its database.
// If the standby can then read that number, both are connected to the same database.

// Locations returns what the job knows about the locations of its database.
func (c Control) Locations() flushstate.Locations {
	return decodeRecord[flushstate.Locations](c.fields[fieldLocations])
}

// KnownLocations returns the Locations of the database with this identity. If Redis has lost them, it falls back to this
// process's last snapshot, so that a copy can't take over the job.
func (l *Ledger) KnownLocations(c Control, identity string) flushstate.Locations {
	if c.hasDatabase() {
		return c.Locations()
	}
	if last := l.lastControl.Load(); last != nil && last.Database() == identity {
		return last.Locations()
	}
	return c.Locations()
}

// EditLocations atomically applies edit to the recorded locations. It first tries edit on the snapshot seen, and sends no
// request if that changes nothing, so edit may be called several times.
func (l *Ledger) EditLocations(ctx context.Context, seen Control, edit func(all flushstate.Locations, now time.Time) flushstate.Locations) error {
	edited := edit(seen.Locations(), seen.ReadAt())
	if encodeRecord(edited) == seen.fields[fieldLocations] {
		return nil
	}
	_, err := l.update(ctx, func(c Control) {
		if c.hasDatabase() { // without an identity, there is no database for the locations to describe
			c.fields[fieldLocations] = encodeRecord(edit(c.Locations(), c.ReadAt()))
		}
	})
	return err
}

// EndFailover clears the failover recorded in seen, once the database matches the staging logs. Later losses are then not
// attributed to it.
func (l *Ledger) EndFailover(ctx context.Context, seen Control) error {
	at := seen.Locations().FailedOverAt
	if at == 0 {
		return nil
	}
	return l.EditLocations(ctx, seen, func(all flushstate.Locations, _ time.Time) flushstate.Locations {
		if all.FailedOverAt == at { // a newer failover stays recorded
			all.FailedOverAt = 0
		}
		return all
	})
}
