package flushstate

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// Kinds of flush jobs, before any loss. The methods below add the evidence of one.
var (
	mirror         = LossEvidence{NeedsLoad: true}
	counters       = LossEvidence{OnlyTakes: true}
	acceptRestored = LossEvidence{OnlyTakes: true, AcceptsRestored: true}
)

// checkpoint is the Redis position that was committed with the rows. A failover may roll back as far as its floor.
var checkpoint = RedisPosition{Epoch: 1, At: 5000e6, Floor: 4960e6, NextFloor: 4990e6, Stream: "aaaaaaaaaaaa"}

const newStream = "bbbbbbbbbbbb"

// Server histories, as INFO reports them.
var (
	unchanged    = Server{StartedBy: 1e6, Stream: checkpoint.Stream}
	promoted     = Server{StartedBy: 1e6, WasReplica: true, Stream: newStream, FormerStream: checkpoint.Stream}
	otherPrimary = Server{StartedBy: 1e6, WasReplica: true, Stream: newStream, FormerStream: "cccccccccccc"}
	fromSnapshot = Server{StartedBy: 5001e6, Stream: newStream, FormerStream: checkpoint.Stream}
	fromAOF      = Server{StartedBy: 5001e6, Stream: newStream, FormerStream: "000000000000", StartedFromAOF: true}
	withoutINFO  = Server{}
)

func (e LossEvidence) lacksWrites(s Server, lost time.Duration) LossEvidence {
	found := RedisPosition{Epoch: 1, At: checkpoint.At - lost.Microseconds()}
	e.Rollback = &Rollback{Server: s, Expected: checkpoint, Found: found}
	return e
}

func (e LossEvidence) lacksAnchor(s Server) LossEvidence {
	e.Rollback = &Rollback{Server: s, Expected: checkpoint, IsOfAnchor: true}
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

// assertVerdict checks that each named event leads to the same verdict.
func assertVerdict(t *testing.T, want Verdict, events map[string]LossEvidence) {
	for name, evidence := range events {
		t.Run(name, func(t *testing.T) { assert.Equal(t, JudgeLoss(evidence), want) })
	}
}

func TestJobContinuesWithoutEvidenceOfLoss(t *testing.T) {
	// A server may be unresponsive or full, restart with all its data, or fail over as planned.
	assert.Equal(t, JudgeLoss(mirror), GoOn)
}

func TestVerdictAfterRedisRollsBack(t *testing.T) {
	assertVerdict(t, GoOn, map[string]LossEvidence{
		"snapshot accepted by an operator":  mirror.lacksWrites(fromSnapshot, time.Hour).accepted(),
		"anchor deleted by the application": mirror.lacksAnchor(unchanged),
	})
	assertVerdict(t, Report, map[string]LossEvidence{
		"failover loses 1s":                        mirror.lacksWrites(promoted, time.Second),
		"failover loses 30s":                       mirror.lacksWrites(promoted, 30*time.Second),
		"restart from the AOF loses 1s":            mirror.lacksWrites(fromAOF, time.Second),
		"power loss just after 29 idle seconds":    mirror.lacksWrites(fromAOF, 31*time.Second),
		"snapshot, but no key mirrors a row":       counters.lacksWrites(fromSnapshot, time.Hour),
		"1s is lost and scripts may not call INFO": mirror.lacksWrites(withoutINFO, time.Second),
	})
	assertVerdict(t, HaltJob, map[string]LossEvidence{
		"failover to a replica that lags by minutes":  mirror.lacksWrites(promoted, 5*time.Minute),
		"address leads to another primary's replica":  mirror.lacksWrites(otherPrimary, time.Second),
		"restart from an AOF created from a snapshot": mirror.lacksWrites(fromAOF, 38*time.Second),
		"restart from a backup of the AOF":            mirror.lacksWrites(fromAOF, time.Hour),
		"restart from a snapshot":                     mirror.lacksWrites(fromSnapshot, time.Second),
		"restart without the anchor":                  mirror.lacksAnchor(fromAOF),
	})
}

func TestVerdictAfterRedisLosesKeysOfJob(t *testing.T) {
	flushed := MissingKeys{AreFlushed: true, IsSetupKnown: true}
	startedEmpty := MissingKeys{HasStartedEmpty: true, IsSetupKnown: true}

	assertVerdict(t, GoOn, map[string]LossEvidence{
		"eviction": mirror.lacksKeys(MissingKeys{AreEvicted: true}),
	})
	assertVerdict(t, Report, map[string]LossEvidence{
		"counters, FLUSHDB":       counters.lacksKeys(flushed),
		"counters, empty restart": counters.lacksKeys(startedEmpty),
	})
	assertVerdict(t, HaltJob, map[string]LossEvidence{
		"mirror, unknown cause":                  mirror.lacksKeys(MissingKeys{}),
		"mirror, FLUSHDB":                        mirror.lacksKeys(flushed),
		"mirror, empty restart":                  mirror.lacksKeys(startedEmpty),
		"counters, snapshot may predate the job": counters.lacksKeys(MissingKeys{IsSetupKnown: true}),
		"counters, FLUSHDB and an edited config": counters.lacksKeys(MissingKeys{AreFlushed: true}),
	})
}

func TestVerdictAfterWrittenEntriesReappearInRedis(t *testing.T) {
	gap := Gap{Older: OlderRedis, Busy: time.Second}

	assertVerdict(t, Report, map[string]LossEvidence{
		"with accept_restored": acceptRestored.hasGap(gap),
	})
	assertVerdict(t, HaltTakes, map[string]LossEvidence{
		"by default":                            counters.hasGap(gap),
		"power loss that also affects a mirror": mirror.lacksWrites(fromAOF, time.Second).hasGap(gap),
		"database has also failed over":         counters.hasGap(Gap{Older: OlderRedis, HasFailedOver: true}),
	})
}

func TestVerdictAfterDatabaseRollsBack(t *testing.T) {
	failover := func(lost time.Duration) Gap { return Gap{Older: OlderDatabase, HasFailedOver: true, Busy: lost} }
	restore := func(lost time.Duration) Gap { return Gap{Older: OlderDatabase, Busy: lost} }

	assertVerdict(t, GoOn, map[string]LossEvidence{
		"lost commit had no entries": counters.lacksCommits(),
	})
	assertVerdict(t, Report, map[string]LossEvidence{
		"mirrored rows are lost":       mirror.lacksCommits(),
		"failover loses 30s":           counters.hasGap(failover(30 * time.Second)),
		"restore with accept_restored": acceptRestored.hasGap(restore(time.Hour)),
	})
	assertVerdict(t, HaltTakes, map[string]LossEvidence{
		"failover loses minutes":  counters.hasGap(failover(2 * time.Minute)),
		"restore from a backup":   counters.hasGap(restore(time.Second)),
		"older server is unknown": counters.hasGap(Gap{}), // an earlier release staged the batches
	})
}
