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
// with another database, or with a copy, can be refused. The control hash (Control) is the Redis hash named control,
// which has the state of the job.

// Database returns the identity of the job's database, or "".
func (c Control) Database() string {
	return strings.TrimSuffix(c.fields[fieldDatabase], needsNewVersion)
}

// With this text after the identity, released versions find another database than theirs, and don't stand for election.
const needsNewVersion = " (the job has mappings that need a newer version of Lockkeeper)"

// ExcludeOldVersions keeps the workers of released versions from the job, or admits them again. seen is a recent
// state of the control hash.
func (l *Ledger) ExcludeOldVersions(ctx context.Context, seen Control, excludes bool) error {
	if seen.Database() == "" || strings.HasSuffix(seen.fields[fieldDatabase], needsNewVersion) == excludes { // nothing to change
		return nil
	}
	_, err := l.update(ctx, func(c Control) {
		if c.fields[fieldDatabase] = c.Database(); excludes && c.Database() != "" {
			c.fields[fieldDatabase] += needsNewVersion
		}
	})
	return err
}

// A Binding says to which database a worker wants to bind the job.
type Binding struct {
	Identity    string
	Location    *flushstate.Location    // nil if the sink does not know it
	IsClaimed   bool                    // the database has a claim of the job
	IsAdopted   bool                    // this database may replace the recorded one
	Evidence    flushstate.LossEvidence // for the case that the job's keys are missing
	HasSeenKeys bool                    // the worker has found the job's keys, so Evidence is empty
}

// fieldAdoptedAt has AdoptedAt, in microseconds.
const fieldAdoptedAt = "adopted-at"

// AdoptedAt returns when the job has last moved to a database with another identity, or the beginning of 1970.
func (c Control) AdoptedAt() time.Time {
	return time.UnixMicro(script.Number(c.fields[fieldAdoptedAt]))
}

// ErrOutdated means that Redis has lost the job's keys since a Binding was made.
var ErrOutdated = errors.New("flush: Redis has just lost the job's keys")

// ErrCopy means that BindDatabase has refused a location.
var ErrCopy = errors.New("the database is a copy")

// BindDatabase records the identity and the location of the job's database, unless Redis has another one that is not
// replaced. It begins a halt if the job's keys are lost, see IsLost.
func (l *Ledger) BindDatabase(ctx context.Context, b Binding) (Control, error) {
	return l.tryUpdate(ctx, func(c Control) error {
		locations := l.KnownLocations(c, b.Identity)
		if c.isMissing(b.IsClaimed) {
			if b.HasSeenKeys { // the caller has to gather the evidence first
				return ErrOutdated
			}
			if err := l.recoverControl(ctx, c, b.Evidence); err != nil {
				return err
			}
		}
		hasOtherDatabase := c.Database() != "" && c.Database() != b.Identity
		if hasOtherDatabase && b.IsAdopted {
			c.raiseField(fieldAdoptedAt)
		}
		if c.Database() == "" || b.IsAdopted {
			c.fields[fieldDatabase], c.fields[fieldAccepted] = b.Identity, ""
		}
		switch {
		case b.Location == nil || c.Database() != b.Identity: // no location to record; the caller refuses another identity
		case b.IsAdopted || locations.Admits(*b.Location):
			c.fields[fieldLocations] = encodeRecord(locations.WithCurrent(*b.Location, b.IsAdopted, c.ReadAt()))
		default:
			return ErrCopy
		}
		return nil
	})
}
