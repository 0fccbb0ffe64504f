package guard

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/meaning"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// gatherFlushEvidence determines whether the job's keys were removed by FLUSHDB or FLUSHALL on the Redis server named in
// the checkpoint, or by a restart without data.
//
// The loss has also erased the job's setup. Continuing without it could hide a config change or end a pause, so the setup
// counts as known only if this process remembers it, or if the stored hash matches the current mappings with no pause.
//
// isCopy means that db is a copy of the database that was used with this Redis server.
func (g *Guard) gatherFlushEvidence(ctx context.Context, db Database, c ledger.Control) (loss flushstate.LossEvidence, isCopy bool, err error) {
	loss.OnlyTakes = g.Job.Routes.OnlyTake()
	if !db.keepsCheckpoints() || !loss.OnlyTakes { // other jobs store no evidence
		return loss, false, nil
	}
	checkpoint, err := db.Store.ReadCheckpoint(ctx, g.Job.Name)
	if err != nil {
		return loss, false, err
	}
	server, isEmptyStart, err := g.Job.Ledger.ReadEmptyStart(ctx, c, source.OwnSlot)
	if err != nil {
		return loss, false, err
	}
	if server.FlushAllStats == "" && !isEmptyStart { // there is no sign of either cause
		return loss, false, nil
	}
	location, err := db.Store.ReadLocation(ctx, flushstate.Location{})
	if err != nil {
		return loss, false, err
	}

	const isPaused = false
	stored := parseFlushEvidence(checkpoint.Server)
	current := newFlushEvidence(server, meaning.DescribeWanted(g.Job.Routes), isPaused, location)
	if !current.identifiesServer() {
		return loss, false, nil
	}
	sameServer := current.server == stored.server
	missing := &flushstate.MissingKeys{AreFlushed: sameServer && current.flushes != stored.flushes}
	if isEmptyStart && !sameServer {
		missing.HasStartedEmpty, err = g.hasStartedSinceClaim(ctx, db, server)
		if err != nil {
			return loss, false, err
		}
	}

	remembersSetup := g.Job.Ledger.RemembersControl()
	setupMatches := current.hasSameDatabase(stored) && current.setup == stored.setup
	// A halt after a restore isn't recovered with the rest of the setup, so continuing would end it without an operator.
	missing.IsSetupKnown = !g.Job.Ledger.RemembersRestore() && (remembersSetup || setupMatches)
	loss.MissingKeys = missing

	// The checkpoint names this Redis server, but another database location. Only a copy or a promoted replica has such a checkpoint.
	databaseMoved := missing.AreFlushed && !current.hasSameDatabase(stored)
	mayBePromoted := len(location.Ancestors) > 0
	// A process that remembers the setup also remembers the locations, which Ledger.BindDatabase uses to detect a copy.
	isCopy = databaseMoved && !mayBePromoted && !remembersSetup
	return loss, isCopy, nil
}

// hasStartedSinceClaim distinguishes a restarted Redis server from an unrelated one, reached through a wrong URL, that
// was already running.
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
	return server.StartedBy > claimedAt.Add(-maxClockSkew).UnixMicro(), nil
}
