package guard

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/configguard"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// This file works out why a take-only job's keys have disappeared from Redis. It compares what Redis INFO says now
// with what it said at the job's last checkpoint in the database:
//
//	run_id   Other evidence                           Conclusion
//	same     new FLUSHDB or FLUSHALL statistics       a command emptied the server
//	changed  started without data, after the claim    the server restarted
//	changed  was already running before the claim     unexplained; the Redis URL may be wrong
//	hidden                                            unexplained

// A lossDiagnosis says what is known about why Redis has lost the control hash.
type lossDiagnosis struct {
	evidence       flushstate.LossEvidence // for flushstate.JudgeLoss, which decides whether the job halts
	databaseIsCopy bool                    // this Redis server was used with the original of this database
}

// diagnoseLoss looks for the cause of a lost control hash. Only a take-only job saves the evidence for that, so the
// losses of other jobs stay unexplained.
func (g *Guard) diagnoseLoss(ctx context.Context, db Database, control ledger.Control) (lossDiagnosis, error) {
	onlyTakes := g.Job.Routes.OnlyTake()
	unexplained := lossDiagnosis{evidence: flushstate.LossEvidence{OnlyTakes: onlyTakes}}
	if !db.keepsCheckpoints() || !onlyTakes {
		return unexplained, nil
	}

	checkpoint, err := db.Store.ReadCheckpoint(ctx, g.Job.Name)
	if err != nil {
		return lossDiagnosis{}, err
	}
	server, bootedEmpty, err := g.Job.Ledger.ReadEmptyStart(ctx, control, source.OwnSlot)
	if err != nil {
		return lossDiagnosis{}, err
	}
	everRanFlushDB := server.FlushAllStats != ""
	if !everRanFlushDB && !bootedEmpty {
		return unexplained, nil
	}

	// The former location would reveal a moved SQLite file, but it was lost with the control hash.
	var formerLocation flushstate.Location
	location, err := db.Store.ReadLocation(ctx, formerLocation)
	if err != nil {
		return lossDiagnosis{}, err
	}
	// This is the setup that the job would continue with: the configured mappings, and no pause.
	setup := jobSetup{mappings: configguard.DescribeWanted(g.Job.Routes)}
	comparison := checkpointComparison{
		before:        parseFlushEvidence(checkpoint.Server), // encodes the server, setup and location
		now:           newFlushEvidence(server, setup, location),
		mayBePromoted: len(location.Ancestors) > 0,
	}
	if !comparison.now.identifiesServer() {
		// Redis hides its run_id, so nothing shows whether this is the same server.
		return unexplained, nil
	}

	if bootedEmpty && !comparison.isSameServer() {
		comparison.hasStartedEmpty, err = g.hasStartedSinceClaim(ctx, db, server)
		if err != nil {
			return lossDiagnosis{}, err
		}
	}
	comparison.remembersControl = g.Job.Ledger.RemembersControl()
	comparison.remembersRestore = g.Job.Ledger.RemembersRestore()
	return comparison.diagnosis(), nil
}

// hasStartedSinceClaim distinguishes a restarted Redis server from an unrelated one, reached through a wrong
// URL, that was already running.
func (g *Guard) hasStartedSinceClaim(ctx context.Context, db Database, server flushstate.Server) (bool, error) {
	const maxClockSkew = time.Minute // between Redis and the clock that dated the claim
	claim, err := db.ReadClaim(ctx, g.Job.Name)
	if err != nil {
		return false, err
	}
	claimedAt, err := time.Parse(time.RFC3339, claim.ClaimedAt)
	if err != nil {
		return false, nil // an undated claim proves nothing
	}
	// StartedBy is the server's start time in Unix microseconds, rounded up to a whole second.
	return server.StartedBy > claimedAt.Add(-maxClockSkew).UnixMicro(), nil
}

// A checkpointComparison compares the present with the last checkpoint. Its methods do no I/O.
type checkpointComparison struct {
	// Each has the Redis run_id, and hashes of the FLUSHDB statistics, the job's setup and the database's location.
	before, now flushEvidence

	hasStartedEmpty  bool // Redis has restarted without data since the job was claimed
	mayBePromoted    bool // the database has a replication history, as a promoted replica does
	remembersControl bool // this process has read the control hash before the loss
	remembersRestore bool // this process remembers that the job was halted after a restore
}

func (c checkpointComparison) diagnosis() lossDiagnosis {
	missing := &flushstate.MissingKeys{
		AreFlushed:      c.ranFlushDB(),
		HasStartedEmpty: c.hasStartedEmpty,
		IsSetupKnown:    c.isSetupKnown(),
	}
	return lossDiagnosis{
		evidence:       flushstate.LossEvidence{OnlyTakes: true, MissingKeys: missing},
		databaseIsCopy: c.databaseIsCopy(),
	}
}

func (c checkpointComparison) isSameServer() bool { return c.now.server == c.before.server }

// ranFlushDB reports whether the job's Redis server has run FLUSHDB or FLUSHALL since the checkpoint.
func (c checkpointComparison) ranFlushDB() bool {
	return c.isSameServer() && c.now.flushes != c.before.flushes
}

// isSetupKnown reports whether the job can continue with the setup that it had before the loss. Continuing
// with any other could hide a config change or end a pause.
func (c checkpointComparison) isSetupKnown() bool {
	// Only an operator may end a halt after a restore, and the rebuilt control hash would lack that halt.
	if c.remembersRestore {
		return false
	}
	if c.remembersControl {
		return true
	}
	return c.now.hasSameDatabase(c.before) && c.now.setup == c.before.setup
}

// databaseIsCopy reports whether the checkpoint reveals that the database is a copy.
func (c checkpointComparison) databaseIsCopy() bool {
	// The remembered control hash says where the job's database runs. Ledger.BindDatabase checks that, and detects
	// a copy without the checkpoint.
	if c.remembersControl {
		return false
	}

	// Without a FLUSHDB, a different database isn't refused here, but it makes isSetupKnown false.
	if !c.ranFlushDB() {
		return false
	}

	// A checkpoint that was written to another database got here by copying or by replication.
	writtenElsewhere := !c.now.hasSameDatabase(c.before)
	return writtenElsewhere && !c.mayBePromoted
}
