package flushstate

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// The jobs of the table.
var (
	mirror   = LossEvidence{NeedsLoad: true}
	counters = LossEvidence{OnlyTakes: true}
	tolerant = LossEvidence{OnlyTakes: true, AcceptsRestored: true}
)

// The rows have a position of this time, on a server with this stream. A failover may go back to the floor.
var written = RedisPosition{Epoch: 1, At: 5000e6, Floor: 4960e6, NextFloor: 4990e6, Stream: "aaaaaaaaaaaa"}

// What servers say about their past.
var (
	unchanged     = Server{StartedBy: 1e6, Stream: written.Stream}
	promoted      = Server{StartedBy: 1e6, WasReplica: true, Stream: "bbbbbbbbbbbb", FormerStream: written.Stream}
	otherPrimary  = Server{StartedBy: 1e6, WasReplica: true, Stream: "bbbbbbbbbbbb", FormerStream: "cccccccccccc"}
	fromSnapshot  = Server{StartedBy: 5001e6, Stream: "bbbbbbbbbbbb", FormerStream: written.Stream}
	fromAOF       = Server{StartedBy: 5001e6, Stream: "bbbbbbbbbbbb", FormerStream: "000000000000", StartedFromAOF: true}
	withoutAnINFO = Server{}
)

func (e LossEvidence) lacksWrites(s Server, d time.Duration) LossEvidence {
	e.Rollback = &Rollback{Server: s, Expected: written, Found: RedisPosition{Epoch: 1, At: written.At - d.Microseconds()}}
	return e
}

func (e LossEvidence) lacksAnchor(s Server) LossEvidence {
	e.Rollback = &Rollback{Server: s, Expected: written, IsOfAnchor: true}
	return e
}

func (e LossEvidence) accepted() LossEvidence {
	e.Rollback.IsAccepted = true
	return e
}

func (e LossEvidence) lacksKeys(m MissingKeys) LossEvidence {
	e.MissingKeys = &m
	return e
}

func (e LossEvidence) hasGap(g Gap) LossEvidence {
	e.Gap = &g
	return e
}

func (e LossEvidence) lacksCommits() LossEvidence {
	e.LacksCommits = true
	return e
}

func TestJudgeLoss(t *testing.T) {
	flushed := MissingKeys{AreFlushed: true, IsSetupKnown: true}
	entriesAreBack := Gap{Older: OlderRedis, Busy: time.Second}
	for _, c := range []struct {
		event    string
		evidence LossEvidence
		want     Verdict
	}{
		{"a server is silent or full, restarts with all data, or fails over as planned", mirror, GoOn},

		{"Redis fails over, and lacks a second", mirror.lacksWrites(promoted, time.Second), Report},
		{"Redis fails over, and lacks 30 s", mirror.lacksWrites(promoted, 30*time.Second), Report},
		{"Redis fails over to a replica that was cut off for minutes", mirror.lacksWrites(promoted, 5*time.Minute), HaltJob},
		{"the address leads to the replica of another primary", mirror.lacksWrites(otherPrimary, time.Second), HaltJob},
		{"Redis restarts from its append-only file, and lacks a second", mirror.lacksWrites(fromAOF, time.Second), Report},
		{"an operator has made that file of a snapshot", mirror.lacksWrites(fromAOF, 38*time.Second), HaltJob},
		{"a power cut costs the second after a rest of 29 s", mirror.lacksWrites(fromAOF, 31*time.Second), Report},
		{"Redis restarts from the backup of an append-only file", mirror.lacksWrites(fromAOF, time.Hour), HaltJob},
		{"Redis restarts from a snapshot", mirror.lacksWrites(fromSnapshot, time.Second), HaltJob},
		{"the same, and an operator has accepted it", mirror.lacksWrites(fromSnapshot, time.Hour).accepted(), GoOn},
		{"the same, and no key has the value of a row", counters.lacksWrites(fromSnapshot, time.Hour), Report},
		{"Redis lacks a second, and scripts may not ask why", mirror.lacksWrites(withoutAnINFO, time.Second), Report},
		{"the application deletes the anchor of a primary", mirror.lacksAnchor(unchanged), GoOn},
		{"a primary restarts without its anchor", mirror.lacksAnchor(fromAOF), HaltJob},

		{"Redis evicts the job's keys", mirror.lacksKeys(MissingKeys{AreEvicted: true}), GoOn},
		{"Redis restarts empty", mirror.lacksKeys(MissingKeys{}), HaltJob},
		{"Redis restarts empty, or from a snapshot that is older than the job", counters.lacksKeys(MissingKeys{IsSetupKnown: true}), HaltJob},
		{"the application runs FLUSHDB under a mirror", mirror.lacksKeys(flushed), HaltJob},
		{"the application runs FLUSHDB under counters", counters.lacksKeys(flushed), Report},
		{"the same, and the file was edited", counters.lacksKeys(MissingKeys{AreFlushed: true}), HaltJob},
		{"Redis has restarted without any data", counters.lacksKeys(MissingKeys{HasStartedEmpty: true, IsSetupKnown: true}), Report},
		{"the same, under a mirror", mirror.lacksKeys(MissingKeys{HasStartedEmpty: true, IsSetupKnown: true}), HaltJob},

		{"Redis has taken entries again that are written", counters.hasGap(entriesAreBack), HaltTakes},
		{"the same, after a power cut under a mirror too", mirror.lacksWrites(fromAOF, time.Second).hasGap(entriesAreBack), HaltTakes},
		{"the same, with accept_restored", tolerant.hasGap(entriesAreBack), Report},
		{"the same, and the database has failed over too", counters.hasGap(Gap{Older: OlderRedis, HasFailedOver: true}), HaltTakes},

		{"the database lacks the rows of a mirror", mirror.lacksCommits(), Report},
		{"the database lacks a commit without entries", counters.lacksCommits(), GoOn},
		{"the database fails over, and lacks 30 s", counters.hasGap(Gap{Older: OlderDatabase, HasFailedOver: true, Busy: 30 * time.Second}), Report},
		{"the database fails over, and lacks minutes", counters.hasGap(Gap{Older: OlderDatabase, HasFailedOver: true, Busy: 2 * time.Minute}), HaltTakes},
		{"the database is restored from a backup", counters.hasGap(Gap{Older: OlderDatabase, Busy: time.Second}), HaltTakes},
		{"the same, with accept_restored", tolerant.hasGap(Gap{Older: OlderDatabase, Busy: time.Hour}), Report},
		{"an earlier release has taken the batches, so the older server is unknown", counters.hasGap(Gap{}), HaltTakes},
	} {
		assert.Equal(t, JudgeLoss(c.evidence), c.want, c.event)
	}
}
