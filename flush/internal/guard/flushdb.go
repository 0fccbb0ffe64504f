package guard

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"strconv"
	"strings"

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
