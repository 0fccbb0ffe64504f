package guard

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// A database is recognized by its identity, and told apart from its copies by its location. A custom sink may have no
// Store (keepsCheckpoints is false). Its location is then unknown, and reading its identity always creates one if
// there is none.

// CheckBinding fails if the job is bound to a database other than db, or db is a copy of it. Unlike BindDatabase, it
// never changes the binding.
func (g *Guard) CheckBinding(ctx context.Context, db Database) error {
	control, err := g.Job.Ledger.ReadControl(ctx)
	if err != nil {
		return err
	}
	if !isBound(control) {
		return nil
	}

	binding, err := g.verifyIdentity(ctx, db, control)
	if err != nil {
		return err
	}
	known := control.Locations()
	if binding.Location == nil || known.Admits(*binding.Location) {
		return nil
	}

	// A read replica can look like a copy, but it receives the active worker's writes.
	if g.challenge(ctx, db.Store) != challengePassed {
		return copyError(known, *binding.Location)
	}
	return nil
}

// verifyIdentity is like identifyDatabase, but fails if the job is bound to a different identity.
func (g *Guard) verifyIdentity(ctx context.Context, db Database, control ledger.Control) (ledger.Binding, error) {
	binding, err := g.identifyDatabase(ctx, db, control)
	if err != nil {
		return binding, err
	}
	return binding, g.checkIdentity(ctx, control, binding)
}

// identifyDatabase returns a binding with a database's identity and, if the sink can tell, its location.
func (g *Guard) identifyDatabase(
	ctx context.Context, db Database, control ledger.Control,
) (ledger.Binding, error) {
	identity, err := g.readOrCreateIdentity(ctx, db, control)
	if err != nil {
		return ledger.Binding{}, err
	}
	if !db.keepsCheckpoints() {
		return ledger.Binding{Identity: identity}, nil
	}

	recorded := g.Job.Ledger.KnownLocations(control, identity).Current
	location, err := g.readLocation(ctx, db, control, recorded)
	if err != nil {
		return ledger.Binding{}, err
	}
	return ledger.Binding{Identity: identity, Location: &location}, nil
}

// noIdentity is the placeholder for a missing identity. It appears in the error of checkIdentity.
const noIdentity = "none"

// readOrCreateIdentity returns the database's identity, and creates one only if the job may be bound to that
// database. Any other database may be in the middle of a restore from a dump, which would fail on a row that
// we inserted.
func (g *Guard) readOrCreateIdentity(ctx context.Context, db Database, control ledger.Control) (string, error) {
	mayBind := !isBound(control) || g.AdoptDatabase
	if mayBind || !db.keepsCheckpoints() {
		return db.Identity(ctx) // creates the identity if there is none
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

// readLocation returns where db runs. recorded is the location that Redis has for the job's database.
//
// If the job ran on server A, and db is on server B with Ancestors [A], B looks like A's promoted replica. But last
// week's clone of A has the same Ancestors. readLocation clears them for such a copy, so that it can't pass as a
// replica.
func (g *Guard) readLocation(
	ctx context.Context, db Database, control ledger.Control, recorded flushstate.Location,
) (flushstate.Location, error) {
	location, err := db.Store.ReadLocation(ctx, recorded)
	if err != nil {
		return flushstate.Location{}, err
	}
	seemsPromoted := !location.IsSameInstance(recorded) && slices.Contains(location.Ancestors, recorded.Lineage)
	if seemsPromoted {
		isCopy, err := g.isOldCopy(ctx, db, control)
		if err != nil {
			return flushstate.Location{}, err
		}
		if isCopy {
			location.Ancestors = nil
		}
	}
	return location, nil
}

// isOldCopy reports whether a database's checkpoint is too far behind the job for it to be a promoted replica.
func (g *Guard) isOldCopy(ctx context.Context, db Database, control ledger.Control) (bool, error) {
	checkpoint, err := db.Store.ReadCheckpoint(ctx, g.Job.Name)
	if err != nil {
		return false, err
	}
	missingCommits := control.LastCommit() - checkpoint.Commit
	written := flushstate.ParsePosition(checkpoint.Position)
	return flushstate.IsOldCopy(written, control.Position(), missingCommits), nil
}

// checkIdentity fails if the job is bound to a different identity than the one that was found.
func (g *Guard) checkIdentity(ctx context.Context, control ledger.Control, found ledger.Binding) error {
	expected := control.Database()
	if !isBound(control) || found.Identity == expected {
		return nil
	}

	// The identity is a row in one of Lockkeeper's own tables, so a new identity at a known location means
	// that they were recreated.
	if found.Location != nil && control.Locations().IsHome(*found.Location) {
		return &DroppedError{Tables: ownTablesOf(control), IsRemade: true}
	}

	other := &flushstate.OtherDatabaseError{
		Err: fmt.Errorf("%w: expected identity %s, found %s", ErrOtherDatabase, expected, found.Identity),
	}
	if known := control.Locations(); !known.IsEmpty() {
		other.Previous = known.Current.String()
	}
	status, err := g.Job.Ledger.ReadStatus(ctx)
	other.IsInUse = err != nil || status.HasActiveWorker() || status.HasReadyWorker()
	return other
}

func copyError(locations flushstate.Locations, ours flushstate.Location) error {
	return &flushstate.OtherDatabaseError{
		Err:      fmt.Errorf("%w: this one (%s) is a copy of it (%s)", ErrOtherDatabase, ours, locations.Current),
		Previous: locations.Current.String(),
		IsCopy:   true,
	}
}

// recordCurrentLocation updates the location of the active worker's database, which a restart or failover
// changes.
func (g *Guard) recordCurrentLocation(ctx context.Context, control ledger.Control) (flushstate.Locations, error) {
	if !g.Database.keepsCheckpoints() {
		return flushstate.Locations{}, nil
	}
	location, err := g.Database.Store.ReadLocation(ctx, control.Locations().Current)
	if err != nil {
		return flushstate.Locations{}, err
	}

	withLocation := func(all flushstate.Locations, now time.Time) flushstate.Locations {
		const isAdopted = false // the job stays with its database, so the former location doesn't become a copy
		return all.WithCurrent(location, isAdopted, now)
	}

	// EditLocations doesn't return what it stores, so the result is computed from the caller's snapshot.
	updated := withLocation(control.Locations(), control.ReadAt())
	return updated, g.Job.Ledger.EditLocations(ctx, control, withLocation)
}
