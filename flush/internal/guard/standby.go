package guard

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// CheckDatabase verifies that a standby is connected to the job's database, and not to another one or a copy.
// canWrite means that the database passed its sink's check. A database that failed it is still verified,
// because it may be a read-only replica that is promoted later.
func (g *Guard) CheckDatabase(ctx context.Context, canWrite bool) error {
	if !g.Database.supportsIdentity() || g.AdoptDatabase {
		return nil
	}
	control, err := g.Job.Ledger.ReadControl(ctx)
	if err != nil {
		return nil // without Redis, the standby can't be elected anyway
	}

	binding, err := g.verifyIdentity(ctx, g.Database, control)
	if err != nil {
		return err
	}

	// A copy can be detected only if the sink knows its location, and a worker has recorded one to compare with.
	if binding.Location == nil {
		return nil
	}
	known := g.Job.Ledger.KnownLocations(control, binding.Identity)
	if known.IsEmpty() {
		return nil
	}
	return g.ruleOutCopy(ctx, control, known, *binding.Location, canWrite)
}

// ruleOutCopy fails if the database at location, which has the job's identity, is only a copy of the job's database. It
// records the result in Redis.
func (g *Guard) ruleOutCopy(
	ctx context.Context, control ledger.Control, known flushstate.Locations, location flushstate.Location, canWrite bool,
) error {
	result := challengePassed // the instance that the active worker writes to needs no proof
	if !location.IsSameInstance(known.Current) {
		result = g.challenge(ctx, g.Database.Store)
	}
	g.recordChallenge(ctx, control, location, canWrite, result)
	if result == challengePassed {
		return nil
	}

	// Without an answer, Admits decides from the database's server, address and replication history.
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

// challenge distinguishes a replica from a copy. It asks the active worker to write a number to its database,
// and waits for that number to appear in store.
func (g *Guard) challenge(ctx context.Context, store Store) challengeResult {
	ctx, cancel := context.WithTimeout(ctx, challengeTimeout)
	defer cancel()
	status, err := g.Job.Ledger.ReadStatus(ctx)
	if err != nil || !status.HasActiveWorker() {
		return challengeUnanswered
	}

	number, err := g.Job.Ledger.IssueChallenge(ctx)
	if err != nil {
		return challengeUnanswered
	}
	return g.awaitProof(ctx, store, number)
}

// awaitProof polls our database for a challenge number. Once the worker reports that it has written the
// number, a replica has maxReplicaLag to receive it.
func (g *Guard) awaitProof(ctx context.Context, store Store, number int64) challengeResult {
	var writtenAt time.Time
	for {
		if err := backoff.Sleep(ctx, challengePollInterval, nil); err != nil {
			return challengeUnanswered
		}
		checkpoint, checkpointErr := store.ReadCheckpoint(ctx, g.Job.Name)
		control, controlErr := g.Job.Ledger.ReadControl(ctx)
		if checkpointErr != nil || controlErr != nil {
			return challengeUnanswered
		}

		// The worker answers only the latest challenge, so another standby's later number counts as well. A number above
		// lastAsked doesn't, because Redis has no record of such a challenge.
		lastAsked, lastAnswered := control.Challenge()
		hasArrived := number <= checkpoint.Proof && checkpoint.Proof <= lastAsked
		if hasArrived {
			return challengePassed
		}

		isWritten := lastAnswered >= number
		if !isWritten {
			continue
		}

		if writtenAt.IsZero() {
			writtenAt = time.Now()
		} else if time.Since(writtenAt) >= maxReplicaLag {
			return challengeFailed
		}
	}
}

// recordChallenge records in Redis that a location has the job's database, or a copy of it. It ignores
// errors, because the next check records the result again.
func (g *Guard) recordChallenge(
	ctx context.Context, control ledger.Control, location flushstate.Location, canWrite bool, result challengeResult,
) {
	withResult := func(known flushstate.Locations, _ time.Time) flushstate.Locations {
		if result == challengePassed {
			return known.WithOther(location) // another location of the job's own database
		}
		// A read-only database is never recorded as a copy, because it may be a lagging replica.
		if result == challengeFailed && canWrite {
			return known.WithCopy(location)
		}
		return known
	}
	_ = g.Job.Ledger.EditLocations(ctx, control, withResult)
}
