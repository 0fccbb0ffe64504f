package guard

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// This file keeps a job with one database. A database has an identity, which is stored in it and so is the same in a
// copy, and a location, which says where it runs. Redis records both in the job's control hash (ledger.Control). A
// worker claims the job in the database when it becomes active, and a checkpoint there records its last transaction.

// A Database is what a guard asks the database. A field is nil if the sink can't answer it, and each needs those before it.
type Database struct {
	Identity func(ctx context.Context) (string, error)
	Current  func(ctx context.Context, job string) (sqlfence.Row, error) // the last claim
	Store    Store
}

// A Store is a database that keeps checkpoints. sink.SQL describes the methods.
type Store interface {
	CheckConnections() error
	HasIdentity(ctx context.Context) (bool, error)
	ReadCheckpoint(ctx context.Context, job string) (dialect.Checkpoint, error)
	AdvanceCheckpoint(ctx context.Context, job string, known int64, next dialect.Checkpoint) error
	ReadLocation(ctx context.Context, former flushstate.Location) (flushstate.Location, error)
	FindMissingTables(ctx context.Context, tables []string) ([]string, error)
}

// BindDatabase makes sure that the job has one database. Processes with the same mappings
// and different databases would write in turns, and each database would lack changes. It halts
// the job if the database knows the job and Redis does not.
func (g *Guard) BindDatabase(ctx context.Context, db Database) (ledger.Control, error) {
	c, err := g.Job.Ledger.ReadControl(ctx)
	if err != nil || db.Identity == nil {
		return c, err
	}
	b, err := g.describeBinding(ctx, db, c)
	if err != nil {
		return c, err
	}
	c, err = g.Job.Ledger.BindDatabase(ctx, b)
	if errors.Is(err, ledger.ErrOutdated) { // Redis has lost the job's keys since c was read
		return g.BindDatabase(ctx, db)
	}
	if errors.Is(err, ledger.ErrCopy) {
		return c, copyError(g.Job.Ledger.KnownLocations(c, b.Identity), *b.Location)
	}
	if err == nil {
		err = checkIdentity(c, b)
	}
	if err != nil {
		return c, err
	}
	g.logLosses(c)
	return c, g.Job.Ledger.ExcludeOldVersions(ctx, c, !g.Job.Routes.ArePlainMirrors())
}

// describeBinding gathers what Ledger.BindDatabase has to know about a database.
func (g *Guard) describeBinding(ctx context.Context, db Database, c ledger.Control) (b ledger.Binding, err error) {
	b, err = g.locate(ctx, db, c)
	if err != nil {
		return b, err
	}
	b.IsAdopted, b.HasSeenKeys = g.AdoptDatabase, c.Database() != ""
	if b.Identity == noIdentity {
		return b, checkIdentity(c, b)
	}
	b.IsClaimed, err = g.wasClaimed(ctx, db)
	if err != nil || !b.IsClaimed || c.Database() != "" { // the rest is for a job that the database knows and Redis does not
		return b, err
	}
	evidence, isCopy, err := g.gatherFlushEvidence(ctx, db, c)
	if isCopy && !b.IsAdopted {
		return b, fmt.Errorf("%w: this one (%s) is a copy of it", ErrOtherDatabase, b.Location)
	}
	b.Evidence = evidence
	return b, err
}

// locate asks a database for its identity and its location.
func (g *Guard) locate(ctx context.Context, db Database, c ledger.Control) (b ledger.Binding, err error) {
	b.Identity, err = g.readIdentity(ctx, db, c)
	if err != nil || db.Store == nil {
		return b, err
	}
	current := g.Job.Ledger.KnownLocations(c, b.Identity).Current
	location, err := db.Store.ReadLocation(ctx, current)
	b.Location = &location
	seemsPromoted := !location.IsSameInstance(current) && slices.Contains(location.Ancestors, current.Lineage)
	if err != nil || !seemsPromoted {
		return b, err
	}
	checkpoint, err := db.Store.ReadCheckpoint(ctx, g.Job.Name)
	if flushstate.IsOldCopy(flushstate.ParsePosition(checkpoint.Position), c.Position(), c.LastCommit()-checkpoint.Commit) {
		location.Ancestors = nil // so that it does not pass for a promoted replica
	}
	return b, err
}

// noIdentity stands for the identity of a database that has none.
const noIdentity = "one without the rows of Lockkeeper"

// readIdentity gives a database an identity only if the job may move there. The table of any other one may be empty because a
// dump is about to fill it, which a row of ours would break.
func (g *Guard) readIdentity(ctx context.Context, db Database, c ledger.Control) (string, error) {
	if db.Store != nil && c.Database() != "" && !g.AdoptDatabase {
		if hasIdentity, err := db.Store.HasIdentity(ctx); !hasIdentity {
			return noIdentity, err
		}
	}
	return db.Identity(ctx)
}

// checkIdentity fails if Redis knows the job with another identity. If the database is still at the job's location, its
// identity has changed because Lockkeeper's own tables were made anew.
func checkIdentity(c ledger.Control, b ledger.Binding) error {
	switch known := c.Database(); {
	case known == b.Identity || known == "":
		return nil
	case b.Location != nil && c.Locations().IsHome(*b.Location):
		return &DroppedError{Tables: ownTablesOf(c), IsRemade: true}
	default:
		return fmt.Errorf("%w: that was %v, this is %s", ErrOtherDatabase, known, b.Identity)
	}
}

func copyError(locations flushstate.Locations, ours flushstate.Location) error {
	return fmt.Errorf("%w: this one (%s) is a copy of it (%s)", ErrOtherDatabase, ours, locations.Current)
}

// CheckDatabase checks for a standby that the job has no other database. canWrite says that the database has passed the
// check of its sink. Otherwise it may be a replica, which can show now that it is one, and take over later.
func (g *Guard) CheckDatabase(ctx context.Context, canWrite bool) error {
	if g.Database.Identity == nil || g.AdoptDatabase {
		return nil
	}
	c, err := g.Job.Ledger.ReadControl(ctx)
	if err != nil {
		return nil // without Redis, no process is elected either
	}
	b, err := g.locate(ctx, g.Database, c)
	if err == nil {
		err = checkIdentity(c, b)
	}
	if err != nil || b.Location == nil {
		return err
	}
	locations := g.Job.Ledger.KnownLocations(c, b.Identity)
	if locations.IsEmpty() {
		return nil
	}
	// The active worker's own instance needs no proof. Another one may be a replica or a copy, and only a replica gets what the
	// worker writes. If no worker answers that challenge, the recorded locations decide.
	isAdmitted, isCertain := true, true
	if !b.Location.IsSameInstance(locations.Current) {
		isAdmitted, isCertain = g.challenge(ctx)
	}
	if !isCertain {
		isAdmitted = locations.Admits(*b.Location)
	}
	isProved := isCertain && isAdmitted
	isCopy := isCertain && !isAdmitted && canWrite
	g.recordLocation(ctx, c, *b.Location, isProved, isCopy)
	if !isAdmitted {
		return copyError(locations, *b.Location)
	}
	return nil
}

// recordLocation notes on Redis that a location leads to the job's database (isProved), or to a copy of it.
func (g *Guard) recordLocation(ctx context.Context, c ledger.Control, p flushstate.Location, isProved, isCopy bool) {
	_ = g.Job.Ledger.EditLocations(ctx, c, func(all flushstate.Locations, _ time.Time) flushstate.Locations { // the next check tries again
		switch {
		case isProved:
			return all.WithOther(p)
		case isCopy:
			return all.WithCopy(p)
		}
		return all
	})
}

// recordCurrentLocation follows a restart or a failover of the active worker's database.
func (g *Guard) recordCurrentLocation(ctx context.Context, c ledger.Control) (flushstate.Locations, error) {
	if g.Database.Store == nil {
		return flushstate.Locations{}, nil
	}
	location, err := g.Database.Store.ReadLocation(ctx, c.Locations().Current)
	if err != nil {
		return flushstate.Locations{}, err
	}
	move := func(all flushstate.Locations, now time.Time) flushstate.Locations {
		return all.WithCurrent(location, false, now)
	}
	return move(c.Locations(), c.ReadAt()), g.Job.Ledger.EditLocations(ctx, c, move)
}

const (
	challengeTime = 3500 * time.Millisecond // within job.CheckInterval
	challengePoll = 100 * time.Millisecond
	replicaLag    = time.Second // how long a database may lack an answer that the worker has written
)

// challenge asks the active worker to write a number into its database, and reports whether ours gets it. isCertain is
// false if no worker answers.
func (g *Guard) challenge(ctx context.Context) (hasAnswer, isCertain bool) {
	ctx, cancel := context.WithTimeout(ctx, challengeTime)
	defer cancel()
	records := g.Job.Ledger
	status, err := records.ReadStatus(ctx)
	if err != nil || !status.HasActiveWorker() {
		return false, false
	}
	ours, err := records.RequestAnswer(ctx)
	var answeredAt time.Time
	for err == nil && backoff.Sleep(ctx, challengePoll, nil) == nil {
		checkpoint, readErr := g.Database.Store.ReadCheckpoint(ctx, g.Job.Name)
		c, controlErr := records.ReadControl(ctx)
		err = errors.Join(readErr, controlErr)
		switch asked, answered := c.Challenge(); {
		case err != nil: // ends the loop
		case checkpoint.Proof >= ours && checkpoint.Proof <= asked: // our number, or another standby's later one
			return true, true
		case answered < ours: // the worker has not written our number yet
		case answeredAt.IsZero(): // it has, but our database may be a replica that lags
			answeredAt = time.Now()
		case time.Since(answeredAt) >= replicaLag:
			return false, true
		}
	}
	return false, false
}

// wasClaimed reports whether a worker has ever claimed the job in a database.
func (g *Guard) wasClaimed(ctx context.Context, db Database) (bool, error) {
	if db.Current == nil {
		return false, nil
	}
	claim, err := db.Current(ctx, g.Job.Name)
	if errors.Is(err, sqlfence.ErrNoTable) {
		return false, nil
	}
	return claim.Epoch > 0, err
}

func ownTablesOf(c ledger.Control) []string {
	if c.HasTaken() {
		return []string{fenceTable, takenTable, parkedTable}
	}
	return []string{fenceTable}
}

// FindDroppedTables returns a *DroppedError if the job's database is where it was, and lacks some of Lockkeeper's own
// tables. It returns nil if it can't tell.
func (g *Guard) FindDroppedTables(ctx context.Context) error {
	store := g.Database.Store
	if store == nil {
		return nil
	}
	c, err := g.Job.Ledger.ReadControl(ctx)
	if err != nil || c.Locations().IsEmpty() {
		return nil
	}
	missing, err := store.FindMissingTables(ctx, ownTablesOf(c))
	if err != nil || missing == nil {
		return nil
	}
	location, err := store.ReadLocation(ctx, c.Locations().Current)
	if err != nil || !c.Locations().IsHome(location) {
		return nil
	}
	return &DroppedError{Tables: missing}
}
