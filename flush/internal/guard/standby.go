package guard

import (
	"context"
	"errors"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// CheckDatabase verifies that a standby is connected to the job's database, and not to another one or a copy. canWrite
// means that the database passed its sink's check. A database that failed it is still verified, because it may be a
// read-only replica that is promoted later.
func (g *Guard) CheckDatabase(ctx context.Context, canWrite bool) error {
	if !g.Database.supportsIdentity() || g.AdoptDatabase {
		return nil
	}
	c, err := g.Job.Ledger.ReadControl(ctx)
	if err != nil {
		return nil // without Redis, the standby can't be elected anyway
	}
	binding, err := g.locate(ctx, g.Database, c)
	if err != nil {
		return err
	}
	if err := checkIdentity(c, binding); err != nil {
		return err
	}
	if binding.Location == nil {
		return nil
	}
	location := *binding.Location
	known := g.Job.Ledger.KnownLocations(c, binding.Identity)
	if known.IsEmpty() { // no worker has recorded a location to compare with
		return nil
	}
	return g.proveLocation(ctx, c, known, location, canWrite)
}

// proveLocation fails if the database at location is a copy, and records the result in Redis. A copy has the job's
// identity too, so the proof is a challenge: a number that the active worker writes must appear in this database. If no
// worker answers, the database is judged by how its server, address and replication history relate to the known locations.
func (g *Guard) proveLocation(ctx context.Context, c ledger.Control, known flushstate.Locations, location flushstate.Location, canWrite bool) error {
	result := challengePassed // the active worker's own instance needs no proof
	if !location.IsSameInstance(known.Current) {
		result = g.challenge(ctx)
	}
	g.recordChallenge(ctx, c, location, result, canWrite)
	if result == challengePassed {
		return nil
	}
	if result == challengeUnanswered && known.Admits(location) {
		return nil
	}
	return copyError(known, location)
}

// A challengeResult says whether a standby's database receives the active worker's writes.
type challengeResult int

const (
	challengeUnanswered challengeResult = iota // no worker responded in time, or a request failed
	challengePassed
	challengeFailed
)

const (
	challengeTimeout      = 3500 * time.Millisecond // must be shorter than job.CheckInterval
	challengePollInterval = 100 * time.Millisecond
	maxReplicaLag         = time.Second // how long the worker's answer may take to reach a replica
)

// challenge distinguishes a replica from a copy. It asks the active worker to write a number to its database, and waits
// for that number to appear in ours.
func (g *Guard) challenge(ctx context.Context) challengeResult {
	ctx, cancel := context.WithTimeout(ctx, challengeTimeout)
	defer cancel()
	status, err := g.Job.Ledger.ReadStatus(ctx)
	if err != nil {
		return challengeUnanswered
	}
	if !status.HasActiveWorker() {
		return challengeUnanswered
	}
	ours, err := g.Job.Ledger.IssueChallenge(ctx)
	if err != nil {
		return challengeUnanswered
	}
	return g.awaitProof(ctx, ours)
}

// awaitProof polls our database for the challenge number ours. Once the worker reports in Redis that it has written the
// number, a replica has maxReplicaLag to receive it.
func (g *Guard) awaitProof(ctx context.Context, ours int64) challengeResult {
	var answeredAt time.Time
	for {
		if err := backoff.Sleep(ctx, challengePollInterval, nil); err != nil {
			return challengeUnanswered
		}
		checkpoint, checkpointErr := g.Database.Store.ReadCheckpoint(ctx, g.Job.Name)
		c, controlErr := g.Job.Ledger.ReadControl(ctx)
		if err := errors.Join(checkpointErr, controlErr); err != nil {
			return challengeUnanswered
		}
		// asked is the latest number that any standby has requested, and answered is the latest one written.
		asked, answered := c.Challenge()
		if checkpoint.Proof >= ours && checkpoint.Proof <= asked { // our number, or another standby's later one
			return challengePassed
		}
		if answered < ours { // the worker hasn't written our number yet
			continue
		}
		if answeredAt.IsZero() {
			answeredAt = time.Now()
			continue
		}
		if time.Since(answeredAt) >= maxReplicaLag {
			return challengeFailed
		}
	}
}

// recordChallenge records in Redis that a location has the job's database, or a copy of it. A read-only database is never
// recorded as a copy, because it may be a lagging replica.
func (g *Guard) recordChallenge(ctx context.Context, c ledger.Control, location flushstate.Location, result challengeResult, canWrite bool) {
	update := func(known flushstate.Locations, _ time.Time) flushstate.Locations {
		if result == challengePassed {
			return known.WithOther(location)
		}
		if result == challengeFailed && canWrite {
			return known.WithCopy(location)
		}
		return known
	}
	_ = g.Job.Ledger.EditLocations(ctx, c, update) // the next check retries
}
