package ledger

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// A job writes to one database only. This file records that database's identity and location in Redis, so
// that a worker connected to another database, or to a copy, can be rejected.

// A Binding describes the database that a worker wants to bind the job to.
type Binding struct {
	Identity  string               // a copy of the database has the same identity
	Location  *flushstate.Location // the database server, which tells copies apart; nil if unknown
	IsClaimed bool                 // lockkeeper_fence has the job's row, so the job has run before
	IsAdopted bool                 // the user allows this database to replace the recorded one

	Evidence    flushstate.LossEvidence // if the control hash was missing: the cause, such as eviction or FLUSHDB
	HasSeenKeys bool                    // the control hash still named a database when the worker built this Binding
}

// ErrOutdated means that Redis lost the job's keys after the caller built its Binding. The caller must build
// a new one.
var ErrOutdated = errors.New("flush: Redis has just lost the job's keys")

// ErrCopy means that the database has the right identity, but its location shows that it is a copy.
var ErrCopy = errors.New("the database is a copy")

// BindDatabase records the identity and location of the job's database. It halts the job if the job's keys
// are lost; see IsLost.
//
// If the job has a different database, that one stays unless b.IsAdopted is set. This is not an error: the
// caller must compare the identity in the returned Control with its own.
func (l *Ledger) BindDatabase(ctx context.Context, b Binding) (Control, error) {
	return l.tryUpdate(ctx, func(c Control) error {
		// This must come first. KnownLocations falls back to the remembered locations only while c has no identity, and
		// without them a copy could take over after Redis has lost the hash.
		locations := l.KnownLocations(c, b.Identity)

		if c.isMissing(b.IsClaimed) {
			if b.HasSeenKeys {
				// The hash still existed when b was built, so b.Evidence can't explain the loss.
				return ErrOutdated
			}
			if err := l.recoverControl(ctx, c, b.Evidence); err != nil {
				return err
			}
		}
		if !c.hasDatabase() || b.IsAdopted {
			c.setDatabase(b.Identity)
		}
		if c.Database() != b.Identity {
			return nil // the job keeps its other database
		}
		return c.bindLocation(b, locations)
	})
}

// setDatabase records the identity of the job's database. If that replaces another one, it also records the
// time.
func (c Control) setDatabase(identity string) {
	if c.hasDatabase() && c.Database() != identity {
		c.raiseField(fieldAdoptedAt) // to the Redis server's time
	}
	c.fields[fieldDatabase] = identity
	c.fields[fieldAccepted] = "" // its only purpose was to excuse the missing identity; see isMissing
}

// bindLocation records b.Location as the database's current location, or returns ErrCopy.
func (c Control) bindLocation(b Binding, known flushstate.Locations) error {
	if b.Location == nil {
		return nil
	}
	if !b.IsAdopted && !known.Admits(*b.Location) {
		return ErrCopy
	}
	updated := known.WithCurrent(*b.Location, b.IsAdopted, c.ReadAt())
	c.fields[fieldLocations] = encodeRecord(updated)
	return nil
}

// Database returns the identity of the job's database, or "".
func (c Control) Database() string {
	return strings.TrimSuffix(c.fields[fieldDatabase], needsNewVersion)
}

// AdoptedAt returns when the job last moved to a database with a different identity, or the Unix epoch if it
// never has.
func (c Control) AdoptedAt() time.Time {
	return time.UnixMicro(script.Number(c.fields[fieldAdoptedAt]))
}

// needsNewVersion is a suffix that releases up to 0.16 stored with the identity. It has no meaning.
const needsNewVersion = " (the job has mappings that need a newer version of Lockkeeper)"

// A copy of a database has the same identity as the original, so the control hash also records the database's
// location.

// Locations returns what the job knows about the locations of its database.
func (c Control) Locations() flushstate.Locations {
	return decodeRecord[flushstate.Locations](c.fields[fieldLocations])
}

// KnownLocations returns the Locations of the database with this identity. If Redis has lost them, it falls
// back to this process's last snapshot, so that a copy can't take over the job.
func (l *Ledger) KnownLocations(c Control, identity string) flushstate.Locations {
	last := l.lastControl.Load()
	if !c.hasDatabase() && last != nil && last.Database() == identity {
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

// A standby may find the job's database at a location other than the recorded one. To rule out a copy, it
// issues a challenge: a number for the active worker to write to its database. If the standby can then read
// that number, both are connected to the same database.

// IssueChallenge sets a new challenge, and returns it.
func (l *Ledger) IssueChallenge(ctx context.Context) (int64, error) {
	c, err := l.update(ctx, func(c Control) { c.raiseField(fieldChallenge) })
	if err != nil {
		return 0, err
	}
	asked, _ := c.Challenge()
	return asked, nil
}

// RecordAnswer tells the standbys that the active worker has written a challenge's number to its database.
func (l *Ledger) RecordAnswer(ctx context.Context, challenge int64) error {
	return l.setControl(ctx, fieldAnswer, strconv.FormatInt(challenge, 10))
}

// Challenge returns the last number that a standby has asked the active worker to write into the database,
// and the last one that a worker has written there.
func (c Control) Challenge() (asked, answered int64) {
	return script.Number(c.fields[fieldChallenge]), script.Number(c.fields[fieldAnswer])
}
