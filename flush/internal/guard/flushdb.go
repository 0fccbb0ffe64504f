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

// A take-only job can continue after Redis is emptied, because no Redis key holds the current value of a row. But it
// must first rule out that Redis was restored or replaced, so it stores a few hashes in its checkpoint for comparison.

// flushEvidence lets a take-only job determine why its Redis keys are missing. It is stored in dialect.Checkpoint.Server.
// In this file, "flush" refers to the Redis commands FLUSHDB and FLUSHALL.
type flushEvidence struct {
	server  string // a prefix of the Redis run_id; "" if Redis hides it
	flushes string // a hash of the FLUSHDB and FLUSHALL statistics
	setup   string // a hash of the state that those commands erase: recorded mappings, pauses and a halt after a restore

	databaseByServer  string // a hash of the database's name, schema and server
	databaseByAddress string // a hash of the database's name, schema and address
}

// With these lengths, the encoded evidence takes 30 of the 32 bytes that its column allows.
const (
	runIDLength     = 6
	shortHashLength = 5
)

func newFlushEvidence(s flushstate.Server, meanings string, isPaused bool, location flushstate.Location) flushEvidence {
	return flushEvidence{
		server:            s.RunID[:min(runIDLength, len(s.RunID))],
		flushes:           shortHash(s.FlushAllStats),
		setup:             shortHash(meanings, strconv.FormatBool(isPaused)),
		databaseByServer:  shortHash(location.Name, location.Schema, location.Server),
		databaseByAddress: shortHash(location.Name, location.Schema, location.Address),
	}
}

func shortHash(texts ...string) string {
	sum := sha256.Sum256([]byte(strings.Join(texts, "\n")))
	return base64.RawURLEncoding.EncodeToString(sum[:])[:shortHashLength]
}

func (e flushEvidence) identifiesServer() bool { return e.server != "" }

// hasSameDatabase reports whether both were gathered with the same database. A restart or a new URL changes one of the
// two hashes, while a copy differs in both.
func (e flushEvidence) hasSameDatabase(other flushEvidence) bool {
	return e.databaseByServer == other.databaseByServer || e.databaseByAddress == other.databaseByAddress
}

// encode returns the five fields separated by spaces, or "" if the Redis server can't be identified.
func (e flushEvidence) encode() string {
	if !e.identifiesServer() {
		return ""
	}
	return strings.Join([]string{e.server, e.flushes, e.setup, e.databaseByServer, e.databaseByAddress}, " ")
}

// parseFlushEvidence is the reverse of encode. It returns the zero value for text in any other format.
func parseFlushEvidence(text string) flushEvidence {
	parts := strings.Fields(text)
	if len(parts) != 5 {
		return flushEvidence{}
	}
	return flushEvidence{server: parts[0], flushes: parts[1], setup: parts[2], databaseByServer: parts[3], databaseByAddress: parts[4]}
}

// currentFlushEvidence returns the evidence for the setup that the control hash records.
func currentFlushEvidence(server flushstate.Server, c ledger.Control) flushEvidence {
	paused := c.HasLastingPause() || c.RestoredAt() > 0 // a halt after a restore is hashed like a pause
	return newFlushEvidence(server, meaning.DescribeRecorded(c), paused, c.Locations().Current)
}

// evidenceToStore returns the encoded evidence to store. After a FLUSHDB that no process has handled yet, it returns "",
// because the stored evidence is still needed.
func (g *Guard) evidenceToStore(ctx context.Context, c ledger.Control, stored string) (string, error) {
	server, err := g.Job.Ledger.ReadServer(ctx, c, source.OwnSlot)
	if err != nil {
		return "", err
	}
	if currentFlushEvidence(server, c).encode() == stored {
		return stored, nil
	}
	c, err = g.Job.Ledger.ReadControl(ctx) // a FLUSHDB may have run since c was read
	if err != nil {
		return "", err
	}
	if !isBound(c) {
		return "", nil
	}
	return currentFlushEvidence(server, c).encode(), nil
}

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
