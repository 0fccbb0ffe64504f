package runcmd

import (
	"context"
	"errors"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
	"github.com/lockkeeper/lockkeeper/internal/redis/replication"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// This file implements --min-hold. The hold is written only after the command has exited, so that a host that crashes
// during the command blocks the others for no longer than --ttl.

// maxHoldRetry limits how long an outage can delay the exit.
const maxHoldRetry = 30 * time.Second

// maxHoldShortfall is how much of a long hold may be lost without a retry. The TTL starts just before the command does,
// so it never quite covers a hold of the same length.
const maxHoldShortfall = time.Second

// minTicketTTL is the shortest duration that Lease.Pass accepts.
const minTicketTTL = 10 * time.Millisecond

// holdAfterExit leaves the lock to expire at end, after this process has exited. It returns an error if the lock was
// already lost. It closes neither the lease nor the client, because that would release the lock.
//
// If the lock would otherwise expire well before end, it retries during an outage, until ctx is canceled. code is the
// command's exit code.
func (r *lockedRun) holdAfterExit(ctx context.Context, lease *lockkeeper.Lease, end time.Time, code int) error {
	keyExpiry := lease.Deadline().Add(r.margin())
	shortfall := end.Sub(keyExpiry)
	lastsTooLong := -shortfall > r.minHold/10
	if r.isSharer() && lastsTooLong { // otherwise, first make sure that Redis works: a failed Pass releases the lock
		return r.passToTicket(ctx, lease, end)
	}

	ctx, cancel := context.WithTimeout(ctx, min(time.Until(keyExpiry), maxHoldRetry))
	defer cancel()

	err := r.writeHold(context.WithoutCancel(ctx), lease, end)
	if isLockGone(err) {
		_ = r.release(lease) // if Redis has lost the lock, this lets its waiters in
		return err
	}

	isAtRisk := shortfall > min(maxHoldShortfall, r.minHold/10)
	if isAtRisk && !isTerminationCode(code) {
		err = r.retryHold(ctx, lease, end, err) // a later loss is only a warning: the command finished under the lock
	}

	if err != nil {
		isHarmless := !isAtRisk || replication.IsReplicaLate(err) // if only a replica is late, the primary has the hold
		r.warnOfShortHold(err, r.quiet && isHarmless)
		return nil
	}

	if r.isSharer() {
		return r.passToTicket(ctx, lease, end)
	}

	return nil
}

func (r *lockedRun) warnOfShortHold(err error, isQuiet bool) {
	r.PlainLog(isQuiet).Warn("the lock may expire before --min-hold ends", "redis", r.server.Address, "error", cli.NetworkError(err))
}

// writeHold makes one attempt to keep the lock until end. If it fails, the lock keeps its TTL.
func (r *lockedRun) writeHold(ctx context.Context, lease *lockkeeper.Lease, end time.Time) error {
	ctx, cancel := context.WithTimeout(ctx, cleanupTimeout)
	defer cancel()

	if r.isSharer() { // passToTicket can't be retried, so it waits until this has succeeded
		return lease.Extend(ctx, max(r.ttl, time.Until(end)))
	}

	request := lockproto.Expire{Key: r.locks.Prefix() + r.name, Owner: lease.Owner(), TTL: time.Until(end)}.Encode()
	reply, err := r.locks.Replicas().Ensure(ctx, replication.Need{Urgent: true}, request.Script, request.Keys, request.Args)
	if err == nil && reply == int64(0) {
		return &lockkeeper.LostError{Name: r.name, Fence: lease.Fence(), Reason: script.NotOurs}
	}

	return err
}

// retryHold repeats writeHold for as long as its last result, err, indicates an outage. It returns the final result.
func (r *lockedRun) retryHold(ctx context.Context, lease *lockkeeper.Lease, end time.Time, err error) error {
	for r.isOutage(err) && r.awaitRetry(ctx) {
		result := r.writeHold(ctx, lease, end)
		if result != nil && ctx.Err() != nil {
			return err // names the outage instead of the cancellation
		}

		err = result
	}

	return err
}

// awaitRetry pauses between two attempts. It returns false if ctx is canceled or a termination signal arrives.
func (r *lockedRun) awaitRetry(ctx context.Context) bool {
	pause := time.After(cli.PollInterval)
	for {
		select {
		case <-ctx.Done():
			return false
		case sig := <-r.signals:
			if slices.Contains(terminationSignals, sig) {
				return false
			}
		case <-pause:
			return true
		}
	}
}

// isOutage reports whether writeHold has failed for a reason that may resolve without intervention.
func (r *lockedRun) isOutage(err error) bool {
	if err == nil || errors.Is(err, lockkeeper.ErrLost) || replication.IsReplicaLate(err) || r.server.IsMisconfigured(err) {
		return false
	}

	var reply *lockkeeper.ReplyError
	return !errors.As(err, &reply) || reply.Transient()
}

// passToTicket sets the exact expiry of a slot or read lock, which has no Redis key of its own. It transfers the lease
// to a ticket that is never adopted, and returns an error if the lease was lost.
func (r *lockedRun) passToTicket(ctx context.Context, lease *lockkeeper.Lease, end time.Time) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()

	_, err := lease.Pass(ctx, max(minTicketTTL, time.Until(end).Truncate(time.Millisecond)))
	if errors.Is(err, lockkeeper.ErrLost) {
		return err
	}

	if err != nil {
		r.warnOfShortHold(err, false) // Pass releases the lock if it fails
	}

	return nil
}

// isLockGone reports whether err says that the lock's Redis key is missing or has another owner.
func isLockGone(err error) bool {
	var loss *lockkeeper.LostError
	return errors.As(err, &loss) && loss.Reason == script.NotOurs
}

// isTerminationCode reports whether an exit code means that a termination signal killed the command. In a terminal,
// Ctrl-C reaches only the command.
func isTerminationCode(code int) bool {
	return slices.Contains(terminationSignals, os.Signal(syscall.Signal(code-128)))
}
