package guard

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// locate reads a database's identity and location.
func (g *Guard) locate(ctx context.Context, db Database, c ledger.Control) (ledger.Binding, error) {
	identity, err := g.readIdentity(ctx, db, c)
	if err != nil {
		return ledger.Binding{}, err
	}
	if !db.keepsCheckpoints() {
		return ledger.Binding{Identity: identity}, nil
	}
	current := g.Job.Ledger.KnownLocations(c, identity).Current
	location, err := db.Store.ReadLocation(ctx, current)
	if err != nil {
		return ledger.Binding{}, err
	}
	// A different server with the job's server in its replication history is a promoted replica, unless its data is too old.
	seemsPromoted := !location.IsSameInstance(current) && slices.Contains(location.Ancestors, current.Lineage)
	if seemsPromoted {
		isCopy, err := g.isOldCopy(ctx, db, c)
		if err != nil {
			return ledger.Binding{}, err
		}
		if isCopy {
			location.Ancestors = nil // so that it isn't mistaken for a promoted replica
		}
	}
	return ledger.Binding{Identity: identity, Location: &location}, nil
}

// noIdentity is the placeholder for a missing identity. It appears in the error of checkIdentity.
const noIdentity = "none"

// readIdentity returns the database's identity, and creates one only if the job may be bound to that database. Any other
// database may be in the middle of a restore from a dump, which would fail on a row that we inserted.
func (g *Guard) readIdentity(ctx context.Context, db Database, c ledger.Control) (string, error) {
	mayBind := !isBound(c) || g.AdoptDatabase
	if mayBind || !db.keepsCheckpoints() {
		return db.Identity(ctx)
	}
	hasIdentity, err := db.Store.HasIdentity(ctx)
	if err != nil {
		return "", err
	}
	if !hasIdentity {
		return noIdentity, nil
	}
	return db.Identity(ctx)
}

// isOldCopy reports whether a database's checkpoint is too far behind the job for it to be a promoted replica.
func (g *Guard) isOldCopy(ctx context.Context, db Database, c ledger.Control) (bool, error) {
	checkpoint, err := db.Store.ReadCheckpoint(ctx, g.Job.Name)
	if err != nil {
		return false, err
	}
	missingCommits := c.LastCommit() - checkpoint.Commit
	return flushstate.IsOldCopy(flushstate.ParsePosition(checkpoint.Position), c.Position(), missingCommits), nil
}

// checkIdentity fails if the job is bound to a different identity. A new identity at a known location means that
// Lockkeeper's own tables were recreated, because the identity is a row in one of them.
func checkIdentity(c ledger.Control, b ledger.Binding) error {
	switch known := c.Database(); {
	case known == b.Identity || known == "":
		return nil
	case b.Location != nil && c.Locations().IsHome(*b.Location):
		return &DroppedError{Tables: ownTablesOf(c), IsRemade: true}
	default:
		return fmt.Errorf("%w: expected identity %s, found %s", ErrOtherDatabase, known, b.Identity)
	}
}

func copyError(locations flushstate.Locations, ours flushstate.Location) error {
	return fmt.Errorf("%w: this one (%s) is a copy of it (%s)", ErrOtherDatabase, ours, locations.Current)
}

// recordCurrentLocation updates the location of the active worker's database, which a restart or failover changes.
func (g *Guard) recordCurrentLocation(ctx context.Context, c ledger.Control) (flushstate.Locations, error) {
	if !g.Database.keepsCheckpoints() {
		return flushstate.Locations{}, nil
	}
	location, err := g.Database.Store.ReadLocation(ctx, c.Locations().Current)
	if err != nil {
		return flushstate.Locations{}, err
	}
	move := func(all flushstate.Locations, now time.Time) flushstate.Locations {
		const isAdopted = false
		return all.WithCurrent(location, isAdopted, now)
	}
	updated := move(c.Locations(), c.ReadAt())
	return updated, g.Job.Ledger.EditLocations(ctx, c, move)
}
