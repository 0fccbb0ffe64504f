package guard

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// This file keeps a job on one database. Redis records the database's identity, which tells unrelated databases apart,
// and its location, which tells the original from a copy. BindDatabase reads both, and compares them with that record.

// A Database gives a guard access to the job's database. A field is nil if the sink doesn't support it. If a field is
// set, so are the fields above it.
type Database struct {
	Identity func(ctx context.Context) (string, error)
	Current  func(ctx context.Context, job string) (sqlfence.Row, error) // reads the job's current claim
	Store    Store
}

func (db Database) supportsIdentity() bool { return db.Identity != nil }
func (db Database) keepsClaims() bool      { return db.Current != nil }
func (db Database) keepsCheckpoints() bool { return db.Store != nil }

// A Store is a database that keeps checkpoints. sink.SQL implements it.
type Store interface {
	CheckConnections() error
	HasIdentity(ctx context.Context) (bool, error)
	ReadCheckpoint(ctx context.Context, job string) (dialect.Checkpoint, error)
	AdvanceCheckpoint(ctx context.Context, job string, known int64, next dialect.Checkpoint) error
	ReadLocation(ctx context.Context, former flushstate.Location) (flushstate.Location, error)
	FindMissingTables(ctx context.Context, tables []string) ([]string, error)
}

// isBound reports whether Redis names the job's database. If not, the job has never run, or Redis has lost its control hash.
func isBound(c ledger.Control) bool { return c.Database() != "" }

// BindDatabase binds the job to a single database. Otherwise, workers with different databases would take turns, and each
// database would miss changes. It may halt the job if the database has a claim for it but Redis has no record of it.
func (g *Guard) BindDatabase(ctx context.Context, db Database) (ledger.Control, error) {
	c, err := g.Job.Ledger.ReadControl(ctx)
	if err != nil {
		return c, err
	}
	if !db.supportsIdentity() {
		return c, nil
	}
	binding, err := g.readBinding(ctx, db, c)
	if err != nil {
		return c, err
	}
	c, err = g.Job.Ledger.BindDatabase(ctx, binding)
	if errors.Is(err, ledger.ErrOutdated) { // Redis has lost the job's keys since c was read
		return g.BindDatabase(ctx, db)
	}
	if errors.Is(err, ledger.ErrCopy) {
		return c, copyError(g.Job.Ledger.KnownLocations(c, binding.Identity), *binding.Location)
	}
	if err != nil {
		return c, err
	}
	if err := checkIdentity(c, binding); err != nil {
		return c, err
	}
	g.logLosses(c)
	// Every release supports mirrors that read their values verbatim. For any other mapping, keep old workers out.
	needsNewVersion := !g.Job.Routes.ArePlainMirrors()
	return c, g.Job.Ledger.ExcludeOldVersions(ctx, c, needsNewVersion)
}

// readBinding reads the database's identity, location and claim. If Redis has lost the control hash, it also gathers
// evidence of the cause.
func (g *Guard) readBinding(ctx context.Context, db Database, c ledger.Control) (ledger.Binding, error) {
	binding, err := g.locate(ctx, db, c)
	if err != nil {
		return ledger.Binding{}, err
	}
	binding.IsAdopted = g.AdoptDatabase
	binding.HasSeenKeys = isBound(c)
	if binding.Identity == noIdentity { // the job is bound to another identity, so checkIdentity only chooses the error
		return binding, checkIdentity(c, binding)
	}
	binding.IsClaimed, err = g.wasClaimed(ctx, db)
	if err != nil {
		return ledger.Binding{}, err
	}
	controlLost := binding.IsClaimed && !binding.HasSeenKeys
	if !controlLost {
		return binding, nil
	}
	evidence, isCopy, err := g.gatherFlushEvidence(ctx, db, c)
	if err != nil {
		return ledger.Binding{}, err
	}
	if isCopy && !binding.IsAdopted {
		return ledger.Binding{}, fmt.Errorf("%w: this one (%s) is a copy of it", ErrOtherDatabase, binding.Location)
	}
	binding.Evidence = evidence
	return binding, nil
}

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

// isOldCopy reports whether a database's checkpoint is too far behind the job for it to be a promoted replica.
func (g *Guard) isOldCopy(ctx context.Context, db Database, c ledger.Control) (bool, error) {
	checkpoint, err := db.Store.ReadCheckpoint(ctx, g.Job.Name)
	if err != nil {
		return false, err
	}
	missingCommits := c.LastCommit() - checkpoint.Commit
	return flushstate.IsOldCopy(flushstate.ParsePosition(checkpoint.Position), c.Position(), missingCommits), nil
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

// wasClaimed reports whether a worker has ever claimed the job in a database.
func (g *Guard) wasClaimed(ctx context.Context, db Database) (bool, error) {
	if !db.keepsClaims() {
		return false, nil
	}
	claim, err := db.Current(ctx, g.Job.Name)
	if errors.Is(err, sqlfence.ErrNoTable) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return claim.Epoch > 0, nil
}

// ownTablesOf returns those of Lockkeeper's own tables that the job has used.
func ownTablesOf(c ledger.Control) []string {
	if c.HasTaken() {
		return []string{fenceTable, takenTable, parkedTable}
	}
	return []string{fenceTable}
}

// FindDroppedTables returns a *DroppedError if the database is at a known location but some of Lockkeeper's own tables
// are missing. It is a best-effort diagnosis, so it returns nil if a read fails.
func (g *Guard) FindDroppedTables(ctx context.Context) error {
	if !g.Database.keepsCheckpoints() {
		return nil
	}
	store := g.Database.Store
	c, err := g.Job.Ledger.ReadControl(ctx)
	if err != nil {
		return nil
	}
	if c.Locations().IsEmpty() {
		return nil
	}
	missing, err := store.FindMissingTables(ctx, ownTablesOf(c))
	if err != nil {
		return nil
	}
	if missing == nil {
		return nil
	}
	location, err := store.ReadLocation(ctx, c.Locations().Current)
	if err != nil {
		return nil
	}
	if !c.Locations().IsHome(location) {
		return nil
	}
	return &DroppedError{Tables: missing}
}
