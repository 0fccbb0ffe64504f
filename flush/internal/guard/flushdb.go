package guard

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/meaning"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// A job whose mappings all have take need not halt when Redis is emptied, because no key has the value of a row. But it
// must be sure that Redis was emptied, and not restored or replaced. So it keeps a few hashes about Redis in its
// checkpoint, a row of the database, and compares them when its keys are missing. Meanings are the job's record of its
// mappings.

// flushEvidence is what the database of a job that only takes keeps, so that a worker can tell whether missing keys are
// harmless. It is stored in dialect.Checkpoint.Server.
type flushEvidence struct {
	server  string // stands for the process of Redis; "" if that does not tell
	flushes string // stands for its calls of FLUSHDB and FLUSHALL
	setup   string // stands for the meanings, the pauses and a halt after a restore, which these calls would erase

	// These stand for the location of the database. A restart or a new URL changes one of them, and a copy has neither.
	byServer, byAddress string
}

func newFlushEvidence(s flushstate.Server, meanings string, isPaused bool, at flushstate.Location) flushEvidence {
	return flushEvidence{
		server:    s.RunID[:min(6, len(s.RunID))],
		flushes:   shortHash(s.FlushAllStats),
		setup:     shortHash(meanings, strconv.FormatBool(isPaused)),
		byServer:  shortHash(at.Name, at.Schema, at.Server),
		byAddress: shortHash(at.Name, at.Schema, at.Address),
	}
}

// shortHash returns five characters, so that all of the evidence fits into its column.
func shortHash(texts ...string) string {
	sum := sha256.Sum256([]byte(strings.Join(texts, "\n")))
	return base64.RawURLEncoding.EncodeToString(sum[:])[:5]
}

func (e flushEvidence) encode() string {
	if e.server == "" {
		return ""
	}
	return strings.Join([]string{e.server, e.flushes, e.setup, e.byServer, e.byAddress}, " ")
}

func parseFlushEvidence(text string) (e flushEvidence) {
	if parts := strings.Fields(text); len(parts) == 5 {
		e = flushEvidence{parts[0], parts[1], parts[2], parts[3], parts[4]}
	}
	return e
}

// readFlushEvidence returns the text to store, or "" after a FLUSHDB that no process has dealt with: then the stored one
// is still needed.
func (g *Guard) readFlushEvidence(ctx context.Context, c ledger.Control, stored string) (string, error) {
	server, err := g.Job.Ledger.ReadServer(ctx, c, source.OwnSlot)
	describe := func(c ledger.Control) string {
		return newFlushEvidence(server, meaning.DescribeRecorded(c), c.HasLastingPause() || c.RestoredAt() > 0, c.Locations().Current).encode()
	}
	if err != nil || describe(c) == stored {
		return stored, err
	}
	// A FLUSHDB may have come since c was read. Then the control hash names no database any more.
	c, err = g.Job.Ledger.ReadControl(ctx)
	if err != nil || c.Database() == "" {
		return "", err
	}
	return describe(c), nil
}

// gatherFlushEvidence finds out whether FLUSHDB or FLUSHALL has removed the job's keys on the very server that the database
// knows, or whether Redis has restarted without data.
//
// The loss has also erased the job's setup: its meanings, its pauses, and a halt after a restore. To go on without them
// could hide an edit or end a pause. So the setup counts as known only if this process remembers it, or if the stored
// hash shows the present mappings without a pause.
//
// isCopy says that the database is a copy of the one that has worked with this very Redis.
func (g *Guard) gatherFlushEvidence(ctx context.Context, db Database, c ledger.Control) (e flushstate.LossEvidence, isCopy bool, err error) {
	e.OnlyTakes = g.Job.Routes.OnlyTake()
	if db.Store == nil || !e.OnlyTakes { // other jobs store no evidence
		return e, false, nil
	}
	checkpoint, err := db.Store.ReadCheckpoint(ctx, g.Job.Name)
	if err != nil {
		return e, false, err
	}
	server, isEmptyStart, err := g.Job.Ledger.ReadEmptyStart(ctx, c, source.OwnSlot)
	if err != nil || (server.FlushAllStats == "" && !isEmptyStart) { // no sign of a FLUSHDB, a FLUSHALL or an empty start
		return e, false, err
	}
	location, err := db.Store.ReadLocation(ctx, flushstate.Location{})
	before, now := parseFlushEvidence(checkpoint.Server), newFlushEvidence(server, meaning.DescribeWanted(g.Job.Routes), false, location)
	if err != nil || now.server == "" {
		return e, false, err
	}
	missing := &flushstate.MissingKeys{AreFlushed: now.server == before.server && now.flushes != before.flushes}
	if isEmptyStart && now.server != before.server {
		missing.HasStartedEmpty, err = g.hasStartedSinceClaim(ctx, db, server)
	}
	remembers := g.Job.Ledger.RemembersControl()
	hasMoved := now.byServer != before.byServer && now.byAddress != before.byAddress
	mayHaveTakenOver := len(location.Ancestors) > 0 // as a promoted standby does, which is no copy
	wouldRecordSame := !hasMoved && now.setup == before.setup
	missing.IsSetupKnown = !g.Job.Ledger.RemembersRestore() && (remembers || wouldRecordSame)
	e.MissingKeys = missing
	isCopy = missing.AreFlushed && !remembers && hasMoved && !mayHaveTakenOver
	return e, isCopy, err
}

// hasStartedSinceClaim tells a restarted server from one that has been running beside the job's own, as after a wrong URL.
func (g *Guard) hasStartedSinceClaim(ctx context.Context, db Database, server flushstate.Server) (bool, error) {
	const clocksApart = time.Minute // by which the clock of Redis may be behind the one that has dated the claim
	claim, err := db.Current(ctx, g.Job.Name)
	claimedAt, unreadable := time.Parse(time.RFC3339, claim.ClaimedAt)
	return unreadable == nil && server.StartedBy > claimedAt.Add(-clocksApart).UnixMicro(), err
}
