package guard

import (
	"context"
	"errors"
	"fmt"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// This file keeps a job on one database. Redis records the database's identity, which tells unrelated
// databases apart, and its location, which tells the original from a copy. BindDatabase reads both, and
// compares them with that record.

// A Database gives a guard access to the job's database. A field is nil if the job's sink (the destination of
// its writes) doesn't support it. If a field is set, so are the fields above it.
type Database struct {
	Identity  func(ctx context.Context) (string, error)
	ReadClaim func(ctx context.Context, job string) (sqlfence.Row, error) // reads the job's current claim
	Store     Store
}

func (db Database) supportsIdentity() bool { return db.Identity != nil }
func (db Database) keepsClaims() bool      { return db.ReadClaim != nil }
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

// isBound reports whether Redis names the job's database. If not, the job has never run, or Redis has lost
// its control hash.
func isBound(control ledger.Control) bool { return control.Database() != "" }

// BindDatabase binds the job to a single database. Otherwise, workers with different databases would take
// turns, and each database would miss changes. It may halt the job if the database has a claim for it but
// Redis has no record of it.
func (g *Guard) BindDatabase(ctx context.Context, db Database) (ledger.Control, error) {
	control, err := g.Job.Ledger.ReadControl(ctx)
	if err != nil {
		return control, err
	}
	if !db.supportsIdentity() {
		return control, nil
	}

	binding, err := g.readBinding(ctx, db, control)
	if err != nil {
		return control, err
	}

	control, err = g.Job.Ledger.BindDatabase(ctx, binding)
	switch {
	case errors.Is(err, ledger.ErrOutdated):
		// Redis has lost the job's keys since the read above. Start over to find out why.
		return g.BindDatabase(ctx, db)
	case errors.Is(err, ledger.ErrCopy):
		known := g.Job.Ledger.KnownLocations(control, binding.Identity)
		return control, copyError(known, *binding.Location)
	case err != nil:
		return control, err
	}
	if err := g.checkIdentity(ctx, control, binding); err != nil {
		return control, err
	}

	g.logLosses(control)
	return control, nil
}

// readBinding reads the database's identity, location and claim. If Redis has lost the control hash, it also
// gathers evidence of the cause.
func (g *Guard) readBinding(ctx context.Context, db Database, control ledger.Control) (ledger.Binding, error) {
	binding, err := g.identifyDatabase(ctx, db, control)
	if err != nil {
		return ledger.Binding{}, err
	}
	binding.IsAdopted = g.AdoptDatabase
	binding.HasSeenKeys = isBound(control) // lets Ledger.BindDatabase notice if Redis loses the job's keys meanwhile

	// A bound job's database has an identity. One without is the wrong database, or has lost Lockkeeper's tables.
	// checkIdentity's error says which.
	if binding.Identity == noIdentity {
		return binding, g.checkIdentity(ctx, control, binding)
	}

	binding.IsClaimed, err = g.wasClaimed(ctx, db)
	if err != nil {
		return ledger.Binding{}, err
	}

	// A claim shows that the job has run, so Redis should name its database.
	if binding.IsClaimed && !isBound(control) {
		binding.Evidence, err = g.explainLostControl(ctx, db, control, binding.Location)
		if err != nil {
			return ledger.Binding{}, err
		}
	}
	return binding, nil
}

// explainLostControl gathers evidence of why Redis has lost the control hash. It fails if db turns out to be a copy
// that the job may not adopt.
func (g *Guard) explainLostControl(
	ctx context.Context, db Database, control ledger.Control, location *flushstate.Location,
) (flushstate.LossEvidence, error) {
	diagnosis, err := g.diagnoseLoss(ctx, db, control)
	if err != nil {
		return flushstate.LossEvidence{}, err
	}
	if diagnosis.databaseIsCopy && !g.AdoptDatabase {
		err := fmt.Errorf("%w: this one (%s) is a copy of it", ErrOtherDatabase, location)
		return flushstate.LossEvidence{}, &flushstate.OtherDatabaseError{Err: err, IsCopy: true}
	}
	return diagnosis.evidence, nil
}

// wasClaimed reports whether a worker has ever claimed the job in a database.
func (g *Guard) wasClaimed(ctx context.Context, db Database) (bool, error) {
	if !db.keepsClaims() {
		return false, nil
	}
	claim, err := db.ReadClaim(ctx, g.Job.Name)
	if errors.Is(err, sqlfence.ErrNoTable) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return claim.Epoch > 0, nil
}
