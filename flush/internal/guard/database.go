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
