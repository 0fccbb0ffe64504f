package guard

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// A Guard stops one job from writing after data loss, or to the wrong database. It is safe for concurrent use.
type Guard struct {
	Job      *job.Job
	Database Database // the database that the job's workers write to

	AdoptDatabase  bool // move the job to a different database instead of refusing it
	AcceptEmpty    bool // continue after Redis has lost its data or was rolled back
	AcceptRestored bool // continue take mappings after a restore, even if entries are written twice

	ReportSoon func() // asks this process to publish its status report

	probedSlot    atomic.Uint32                            // the slot whose canary key was probed last
	failoverWatch atomic.Pointer[flushstate.FailoverWatch] // it outlasts an epoch, which a failover can end
}

// HaltOnLossOfKeys reads the control hash, and calls HaltOnLoss for the hash slots of Redis keys that the caller
// has just read.
func (g *Guard) HaltOnLossOfKeys(ctx context.Context, keys []string) (ledger.Control, error) {
	control, err := g.Job.Ledger.ReadControl(ctx)
	if err != nil {
		return control, err
	}
	// RemoteSlots omits the hash slot of the control hash, whose loss shows in that hash itself. It returns nothing
	// on a single server.
	return g.HaltOnLoss(ctx, control, g.Job.Redis.RemoteSlots(keys))
}

// HaltOnLoss halts the job if Redis has lost the control hash or one of the given hash slots. It returns the
// updated control hash, and an error that matches ErrPaused if the job is halted or a load is running. It
// also creates the canary keys if necessary, so that no batch or scan runs without them.
func (g *Guard) HaltOnLoss(ctx context.Context, control ledger.Control, slots []uint16) (ledger.Control, error) {
	control, err := g.haltIfKeysLost(ctx, control, slots)
	g.logLosses(control) // even if the check failed partway
	if err != nil {
		return control, err
	}

	if control.IsHalted() && !g.AcceptEmpty {
		if control.IsRolledBack() {
			return control, errRolledBack
		}
		return control, ErrEmptied
	}
	if control.IsLoading() {
		return control, errLoading
	}
	if control.IsHalted() && g.AcceptEmpty {
		control, err = g.acceptLoss(ctx)
		if err != nil {
			return control, err
		}
	}
	return g.ensureCanaries(ctx, control)
}

// haltIfKeysLost checks the control hash, and then the canary keys of slots. A halt shows in the returned
// hash, not in the error.
func (g *Guard) haltIfKeysLost(
	ctx context.Context, control ledger.Control, slots []uint16,
) (ledger.Control, error) {
	if !isBound(control) {
		return g.haltIfClaimed(ctx, control)
	}
	if !control.HasCanaries() || control.IsHalted() {
		return control, nil
	}
	return g.Job.Ledger.HaltIfSlotIsLost(ctx, control, slots, g.Job.Routes.OnlyTake())
}

// haltIfClaimed handles a control hash that names no database. If the database has no claim either, the job
// has never run. Otherwise Redis has lost the hash, and BindDatabase decides whether that halts the job.
func (g *Guard) haltIfClaimed(ctx context.Context, control ledger.Control) (ledger.Control, error) {
	ctx, cancel := context.WithTimeout(ctx, job.WriteTimeout)
	defer cancel()
	claimed, err := g.wasClaimed(ctx, g.Database)
	if err != nil {
		return control, err
	}
	if !claimed {
		return control, nil
	}

	// Redis has also lost this process's status report. Publish it again, because a load looks for it.
	defer g.ReportSoon()
	return g.BindDatabase(ctx, g.Database)
}

// acceptLoss ends the halt of a job with AcceptEmpty, and returns the updated control hash.
func (g *Guard) acceptLoss(ctx context.Context) (ledger.Control, error) {
	g.Job.Log.Warn("Redis has lost the job's data; continuing because accept_empty is set")
	const isByOperator = false
	return g.Job.Ledger.AcceptLoss(ctx, isByOperator)
}

// ensureCanaries creates the job's canary keys if necessary. If a primary is emptied during their creation,
// the job halts, and the error is ErrEmptied.
func (g *Guard) ensureCanaries(ctx context.Context, control ledger.Control) (ledger.Control, error) {
	// A custom destination may be unable to report the job's claim. An emptied Redis then looks like a job that has
	// never run, so that loss goes undetected. Such a job gets no canary keys either.
	if !g.Database.keepsClaims() {
		return control, nil
	}
	control, err := g.Job.Ledger.EnsureCanaries(ctx, control, g.Job.Log)
	if err != nil {
		return control, err
	}
	if control.IsHalted() {
		return control, ErrEmptied
	}
	return control, nil
}

// canariesPerProbe is the number of hash slots that ProbeCanaries checks.
const canariesPerProbe = 5

// ProbeCanaries checks a few canary keys, so that even an idle job detects an emptied primary. It fails only if
// the job is halted or a load is running. It ignores all other errors, such as an unresponsive primary, which is
// reported by the scans and batches that need it.
func (g *Guard) ProbeCanaries(ctx context.Context, control ledger.Control) error {
	if !control.HasCanaries() {
		return nil
	}
	// Canary keys matter only if a mapping can have keys outside the hash slot of the control hash. The error can be
	// ignored, because the next probe asks again.
	usesOtherSlots, _ := g.Job.Redis.HasRemoteKeys(ctx)
	if !usesOtherSlots {
		return nil
	}

	slots := g.nextSlotsToProbe()
	ctx, cancel := context.WithTimeout(ctx, job.ControlInterval)
	defer cancel()
	if _, err := g.HaltOnLoss(ctx, control, slots); errors.Is(err, ErrPaused) {
		return err
	}
	return nil
}

// nextSlotsToProbe returns the hash slots for one probe. Each call continues where the previous one ended.
func (g *Guard) nextSlotsToProbe() []uint16 {
	previous := uint16(g.probedSlot.Load())
	slots := ledger.SpreadSlots(previous, canariesPerProbe)

	last := slots[len(slots)-1]
	g.probedSlot.Store(uint32(last))
	return slots
}

// RequestRewrite schedules a rewrite of all keys after a database rollback. A take-only job has nothing to
// rewrite.
func (g *Guard) RequestRewrite(ctx context.Context) error {
	evidence := flushstate.LossEvidence{OnlyTakes: g.Job.Routes.OnlyTake(), LacksCommits: true}
	if flushstate.JudgeLoss(evidence) == flushstate.GoOn {
		return nil
	}
	return g.Job.Ledger.RecordRewriteDue(ctx)
}
