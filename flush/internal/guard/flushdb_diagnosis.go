package guard

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/meaning"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// This file works out why a take-only job's keys have disappeared from Redis. It compares what Redis INFO says now
// with the flushEvidence that the job has saved in the database:
//
//	run_id   Other evidence                           Conclusion
//	same     new FLUSHDB or FLUSHALL statistics       a command emptied the server (wasFlushed)
//	changed  started without data, after the claim    the server restarted (restartedEmpty)
//	changed  was already running before the claim     unexplained; the Redis URL may be wrong
//	hidden                                            unexplained

// A lossDiagnosis says what is known about why Redis has lost the control hash.
type lossDiagnosis struct {
	evidence       flushstate.LossEvidence
	databaseIsCopy bool // the database is a copy of the one that was used with this Redis server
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
	server, startedEmpty, err := g.Job.Ledger.ReadEmptyStart(ctx, control, source.OwnSlot)
	if err != nil {
		return lossDiagnosis{}, err
	}
	wasEverFlushed := server.FlushAllStats != ""
	if !wasEverFlushed && !startedEmpty {
		return unexplained, nil
	}

	var formerLocation flushstate.Location // empty, because it was stored in the lost control hash
	location, err := db.Store.ReadLocation(ctx, formerLocation)
	if err != nil {
		return lossDiagnosis{}, err
	}
	// This is the setup that the job would continue with: the configured mappings, and no pause.
	setup := jobSetup{mappings: meaning.DescribeWanted(g.Job.Routes)}
	facts := lossFacts{
		before:        parseFlushEvidence(checkpoint.Server),
		now:           newFlushEvidence(server, setup, location),
		mayBePromoted: len(location.Ancestors) > 0,
	}
	if !facts.now.identifiesServer() {
		// Redis hides its run_id, so nothing shows whether this is the same server.
		return unexplained, nil
	}

	if startedEmpty && !facts.isSameServer() {
		facts.restartedEmpty, err = g.hasStartedSinceClaim(ctx, db, server)
		if err != nil {
			return lossDiagnosis{}, err
		}
	}
	facts.remembersControl = g.Job.Ledger.RemembersControl()
	facts.remembersRestore = g.Job.Ledger.RemembersRestore()
	return facts.diagnosis(), nil
}

// hasStartedSinceClaim distinguishes a restarted Redis server from an unrelated one, reached through a wrong
// URL, that was already running.
func (g *Guard) hasStartedSinceClaim(ctx context.Context, db Database, server flushstate.Server) (bool, error) {
	const maxClockSkew = time.Minute // between Redis and the clock that dated the claim
	claim, err := db.Current(ctx, g.Job.Name)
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

// lossFacts holds what diagnoseLoss has read about a take-only job. Its methods draw the conclusions.
type lossFacts struct {
	before flushEvidence // from the checkpoint
	now    flushEvidence

	restartedEmpty   bool // Redis has restarted without data since the job was claimed
	mayBePromoted    bool // the database has a replication history, as a promoted replica does
	remembersControl bool // this process has read the control hash before the loss
	remembersRestore bool // this process remembers that the job was halted after a restore
}

func (f lossFacts) diagnosis() lossDiagnosis {
	missing := &flushstate.MissingKeys{
		AreFlushed:      f.wasFlushed(),
		HasStartedEmpty: f.restartedEmpty,
		IsSetupKnown:    f.isSetupKnown(),
	}
	return lossDiagnosis{
		evidence:       flushstate.LossEvidence{OnlyTakes: true, MissingKeys: missing},
		databaseIsCopy: f.databaseIsCopy(),
	}
}

func (f lossFacts) isSameServer() bool { return f.now.server == f.before.server }

// wasFlushed reports whether the job's Redis server has run FLUSHDB or FLUSHALL since the checkpoint.
func (f lossFacts) wasFlushed() bool {
	return f.isSameServer() && f.now.flushes != f.before.flushes
}

// isSetupKnown reports whether the job can continue with the setup that it had before the loss. Continuing
// with any other could hide a config change or end a pause.
func (f lossFacts) isSetupKnown() bool {
	// Only an operator may end a halt after a restore, and the rebuilt control hash would lack that halt.
	if f.remembersRestore {
		return false
	}
	if f.remembersControl {
		return true
	}
	return f.now.hasSameDatabase(f.before) && f.now.setup == f.before.setup
}

// databaseIsCopy reports whether the checkpoint reveals that the database is a copy.
func (f lossFacts) databaseIsCopy() bool {
	// The remembered control hash says where the job's database runs. Ledger.BindDatabase checks that, and detects
	// a copy without the checkpoint.
	if f.remembersControl {
		return false
	}

	// A checkpoint that was written to another database got here by copying or by replication.
	writtenElsewhere := f.wasFlushed() && !f.now.hasSameDatabase(f.before)
	return writtenElsewhere && !f.mayBePromoted
}
