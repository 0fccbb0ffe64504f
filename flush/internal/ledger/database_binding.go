package ledger

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/script"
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

		if err := l.recoverIfMissing(ctx, c, b); err != nil {
			return err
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

// recoverIfMissing rebuilds the control hash in c if Redis has lost it.
func (l *Ledger) recoverIfMissing(ctx context.Context, c Control, b Binding) error {
	if !c.isMissing(b.IsClaimed) {
		return nil
	}
	if b.HasSeenKeys {
		// The hash still existed when b was built, so b.Evidence can't explain the loss.
		return ErrOutdated
	}
	return l.recoverControl(ctx, c, b.Evidence)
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

// needsNewVersion is appended to the stored identity to lock out releases that don't support the job's mappings. They
// don't strip the suffix, so they see a different database and never become active.
const needsNewVersion = " (the job has mappings that need a newer version of Lockkeeper)"

// ExcludeOldVersions sets whether workers from older releases are locked out of the job.
func (l *Ledger) ExcludeOldVersions(ctx context.Context, seen Control, excludes bool) error {
	isExcluding := strings.HasSuffix(seen.fields[fieldDatabase], needsNewVersion)
	if !seen.hasDatabase() || isExcluding == excludes {
		return nil
	}

	_, err := l.update(ctx, func(c Control) {
		identity := c.Database()
		if excludes && c.hasDatabase() {
			identity += needsNewVersion
		}
		c.fields[fieldDatabase] = identity
	})
	return err
}
