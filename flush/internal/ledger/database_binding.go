package ledger

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// A job writes to one database only. This file records that database's identity and location in Redis, so that a worker
// connected to another database, or to a copy, can be rejected.

// A Binding describes the database that a worker wants to bind the job to.
type Binding struct {
	Identity    string
	Location    *flushstate.Location    // nil if the sink does not know it
	IsClaimed   bool                    // the database has a claim of the job
	IsAdopted   bool                    // this database may replace the recorded one
	Evidence    flushstate.LossEvidence // why the job's keys are missing from Redis, if they are
	HasSeenKeys bool                    // the job's keys existed when the worker looked, so it gathered no Evidence
}

// ErrOutdated means that Redis lost the job's keys after the caller built its Binding. The caller must build a new one.
var ErrOutdated = errors.New("flush: Redis has just lost the job's keys")

// ErrCopy means that the database has the right identity, but its location shows that it is a copy.
var ErrCopy = errors.New("the database is a copy")

// BindDatabase records the identity and location of the job's database. It replaces a different database only if
// b.IsAdopted is set. It halts the job if the job's keys are lost; see IsLost.
func (l *Ledger) BindDatabase(ctx context.Context, b Binding) (Control, error) {
	return l.tryUpdate(ctx, func(c Control) error {
		locations := l.KnownLocations(c, b.Identity)
		if c.isMissing(b.IsClaimed) {
			if b.HasSeenKeys { // the hash still existed when b was built, so b.Evidence can't explain the loss
				return ErrOutdated
			}
			if err := l.recoverControl(ctx, c, b.Evidence); err != nil {
				return err
			}
		}
		hasOtherDatabase := c.Database() != "" && c.Database() != b.Identity
		if hasOtherDatabase && b.IsAdopted {
			c.raiseField(fieldAdoptedAt) // sets it to the current time
		}
		if c.Database() == "" || b.IsAdopted {
			c.fields[fieldDatabase] = b.Identity
			c.fields[fieldAccepted] = "" // this flag only excuses a missing identity, and the hash has one now
		}
		if c.Database() != b.Identity {
			return nil // the caller rejects the mismatch
		}
		if b.Location == nil {
			return nil
		}
		if !b.IsAdopted && !locations.Admits(*b.Location) {
			return ErrCopy
		}
		c.fields[fieldLocations] = encodeRecord(locations.WithCurrent(*b.Location, b.IsAdopted, c.ReadAt()))
		return nil
	})
}

// Database returns the identity of the job's database, or "".
func (c Control) Database() string {
	return strings.TrimSuffix(c.fields[fieldDatabase], needsNewVersion)
}

// fieldAdoptedAt is the control hash field that records when the job last adopted another database, in microseconds.
const fieldAdoptedAt = "adopted-at"

// AdoptedAt returns when the job last moved to a database with a different identity, or the Unix epoch if it never has.
func (c Control) AdoptedAt() time.Time {
	return time.UnixMicro(script.Number(c.fields[fieldAdoptedAt]))
}

// needsNewVersion is appended to the identity so that older releases see a different database and stay out of the election.
const needsNewVersion = " (the job has mappings that need a newer version of Lockkeeper)"

// ExcludeOldVersions sets whether workers from older releases are locked out of the job.
func (l *Ledger) ExcludeOldVersions(ctx context.Context, seen Control, excludes bool) error {
	isExcluding := strings.HasSuffix(seen.fields[fieldDatabase], needsNewVersion)
	if seen.Database() == "" || isExcluding == excludes {
		return nil
	}
	_, err := l.update(ctx, func(c Control) {
		identity := c.Database()
		if excludes && identity != "" {
			identity += needsNewVersion
		}
		c.fields[fieldDatabase] = identity
	})
	return err
}
