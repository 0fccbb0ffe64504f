package schedule

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/internal/redis/replication"
	"github.com/lockkeeper/lockkeeper/schedule/internal/cron"
	"github.com/lockkeeper/lockkeeper/schedule/internal/jobstore"
)

const (
	// maxClaimTries limits how many times a claim with an unknown result is sent.
	maxClaimTries = 6

	// These limit how long finish retries, before and after leaseCtx is canceled.
	finishTimeout          = 30 * time.Second
	finishTimeoutAfterLoss = 5 * time.Second

	// maxErrorBytes limits the length of a stored error message.
	maxErrorBytes = 1000
)

var (
	errUnrecorded = errors.New("schedule: the end of a run could not be told")
	errSuperseded = errors.New("schedule: another run has begun since, or Redis has forgotten it")
)

// An execution carries out a plannedRun, from its claim to the end of its last attempt. It belongs to the goroutine
// that created it, which holds the job's lock.
//
// Each attempt has three steps: claim records its start in Redis, perform calls Job.Run, and finish records the
// outcome. runWithRetries repeats them.
type execution struct {
	*runner
	plan  plannedRun
	lease *lockkeeper.Lease // on the job's lock

	// The current attempt, set by claim.
	claimed   jobstore.Attempt
	claimedAt time.Time
	runID     string          // see Run.ID
	zonedTick cron.ZonedTick  // zero unless the job has a time zone
	previous  jobstore.Millis // see jobstore.Claim

	// The attempt's output, set once Job.Run has returned.
	output  *outputBuffer
	absence Absence // the reason to show if the output is missing from Redis

	// What finish has recorded about the attempt.
	isOpen     bool // it has ended, but its tick does not count as done
	isReported bool // another scheduler has reported it as lost

	// These carry over from one attempt to the next.
	stop            *Stop            // an operator's stop request, once received
	retryOf         lockkeeper.Fence // the fencing token of the failed attempt, or 0 for a first attempt
	lastSeenTrigger int64            // the last trigger that cut a retry delay short, or 0
}

func (r *runner) newExecution(plan plannedRun, lease *lockkeeper.Lease) *execution {
	return &execution{runner: r, plan: plan, lease: lease}
}

// claim records the start of an attempt in Redis. It returns false if the run is done, paused or not yet due.
func (e *execution) claim(ctx context.Context) (isClaimed bool, err error) {
	ctx, cancel := e.withStartGrace(ctx)
	defer cancel()

	// Job.Run may raise the lease's fencing token, but Redis keeps identifying the attempt by this one.
	e.claimed = jobstore.Attempt{RunName: e.plan.RunName, Fence: e.lease.Fence()}
	if c := e.zoned(); c != nil && e.plan.Kind == jobstore.Tick {
		e.zonedTick = c.ZonedTickAt(e.plan.Number, cron.ZonedTick{})
	}

	e.previous = e.previousTick(e.plan, e.memory.recall())
	id, err := e.sendClaim(ctx)
	if id == "" {
		return false, err
	}

	runsAtMostOnce := !e.Leader || e.plan.Kind == jobstore.Trigger
	if runsAtMostOnce {
		e.memory.learnDone(e.plan.RunName, e.zonedTick)
	}

	e.memory.learnClaim(e.plan.RunName)
	e.claimedAt = time.Now()
	e.runID = id
	e.absence = ""
	return true, nil
}

// sendClaim returns the ID of the claimed attempt, or "". It retries a request whose result is unknown, because the
// tick could otherwise be claimed but never run.
func (e *execution) sendClaim(ctx context.Context) (id string, err error) {
	claim := jobstore.Claim{
		Attempt:   e.claimed,
		Owner:     e.lease.Owner(),
		Who:       e.cfg.Label,
		Leader:    e.Leader,
		ZonedTick: e.zonedTick,
		Previous:  e.previous,
		RetryOf:   e.retryOf,
		MinHold:   e.MinHold,
		MaxEarly:  maxEarly,
		MaxLost:   maxLostRuns,
	}
	for failures := 0; ; failures++ {
		id, err := e.store.Claim(ctx, e.Name, claim)
		if !errors.Is(err, lockkeeper.ErrUnavailable) {
			return id, err
		}

		isUnreplicated := errors.Is(err, replication.ErrNotReplicated)
		isAnswered := errors.As(err, new(*lockkeeper.ReplyError))
		mayBeClaimed := isUnreplicated || !isAnswered || failures > 0 // by this request, or by an earlier one
		if isUnreplicated {
			// The primary has the claim, so no other scheduler would run the tick. Reset the count to retry
			// indefinitely, with a short backoff.
			failures = 1
		}

		givesUp := jobstore.IsPermanent(err) || !mayBeClaimed || failures+1 >= maxClaimTries
		if givesUp || sleep(ctx, backoff.Delay(failures)) != nil {
			return "", err
		}
	}
}

// A retryPlan says whether this scheduler will retry an attempt that has ended.
type retryPlan int

const (
	noRetry retryPlan = iota
	willRetry
)

// finish records the current attempt's outcome in Redis.
func (e *execution) finish(leaseCtx context.Context, outcome Outcome, jobErr error, retry retryPlan) error {
	if e.Leader {
		e.finishUnderFormerName(leaseCtx, *e, outcome, jobErr, retry)
	}

	thisLeaderRepeats := e.Leader && retry == willRetry
	nextLeaderRepeats := outcome.isInterrupted() && e.stop == nil && e.canRepeat(e.plan, e.cfg.Now())
	e.isOpen = thisLeaderRepeats || nextLeaderRepeats
	end := jobstore.Finish{
		Attempt:    e.claimed,
		ID:         e.runID,
		Outcome:    string(outcome),
		Error:      truncateError(jobErr),
		Absence:    string(e.absence),
		ZonedTick:  e.zonedTick,
		Previous:   e.previous,
		IsDone:     !e.isOpen,
		IsRetried:  retry == willRetry,
		RetryPause: e.RetryPause,
	}
	if retry == noRetry && outcome != OK {
		end.Failure = &jobstore.Failure{Who: e.cfg.Label, Took: time.Since(e.claimedAt)}
	}

	if retry == noRetry {
		e.memory.learnEnd(end)
	}

	receipt, err := e.sendFinish(leaseCtx, end)
	if err != nil {
		return fmt.Errorf("%w: %w", errUnrecorded, err)
	}

	e.isReported = receipt == jobstore.ReportedLost
	if receipt == jobstore.Superseded {
		e.warn("a run's result was reported too late", errSuperseded)
	}

	return nil
}

// sendFinish retries on errors, so that a leader job's tick isn't rerun. It does so even after a shutdown or a lost
// lock, because Redis accepts the outcome until another run starts.
func (e *execution) sendFinish(leaseCtx context.Context, end jobstore.Finish) (jobstore.Receipt, error) {
	ctx := context.WithoutCancel(leaseCtx)
	deadline := time.Now().Add(finishTimeout)
	hasLeaseEnded := false
	for failures := 0; ; failures++ {
		receipt, err := e.store.Finish(ctx, e.Name, end)
		if err == nil {
			return receipt, nil
		}

		if leaseCtx.Err() != nil && !hasLeaseEnded {
			hasLeaseEnded = true
			deadline = time.Now().Add(finishTimeoutAfterLoss)
		}

		if jobstore.IsPermanent(err) || time.Now().After(deadline) {
			return receipt, err
		}

		_ = sleep(ctx, min(backoff.Delay(failures), time.Second)) // ctx can't be canceled
		if e.output != nil {
			e.output.close() // readers assume that a finished run's output is complete
		}
	}
}

// truncateError returns an error's message as valid UTF-8, truncated for storage.
func truncateError(err error) string {
	if err == nil {
		return ""
	}

	text := strings.ToValidUTF8(err.Error(), "\uFFFD")
	if len(text) > maxErrorBytes {
		text = strings.ToValidUTF8(text[:maxErrorBytes], "") + " ..."
	}

	return text
}
