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

	probedSlot atomic.Uint32 // the slot whose canary key was probed last
}

// CheckIntact checks that Redis has lost neither the control hash nor the hash slots of keys that the caller has just
// read. It returns the same results as DetectLoss.
func (g *Guard) CheckIntact(ctx context.Context, keys []string) (ledger.Control, error) {
	c, err := g.Job.Ledger.ReadControl(ctx)
	if err != nil {
		return c, err
	}
	return g.DetectLoss(ctx, c, g.Job.Redis.RemoteSlots(keys))
}

// DetectLoss halts the job if Redis has lost the control hash or one of the given hash slots. It returns the updated
// control hash, and an error that matches ErrPaused if the job is halted or a load is running. It also creates the canary
// keys if necessary, so that no batch or scan runs without them.
func (g *Guard) DetectLoss(ctx context.Context, c ledger.Control, slots []uint16) (ledger.Control, error) {
	c, err := g.haltIfKeysLost(ctx, c, slots)
	g.logLosses(c) // even if the check failed partway
	if err != nil {
		return c, err
	}
	if c.IsHalted() && !g.AcceptEmpty {
		return c, haltError(c)
	}
	if c.IsLoading() {
		return c, errLoading // Redis is being repopulated from the database
	}
	if c.IsHalted() {
		g.Job.Log.Warn("Redis has lost the job's data; the job goes on, because it is set to accept that")
		const isByOperator = false
		c, err = g.Job.Ledger.AcceptLoss(ctx, isByOperator)
		if err != nil {
			return c, err
		}
	}
	return g.ensureCanaries(ctx, c)
}

// haltIfKeysLost checks the control hash, and then the canary keys of slots. A halt shows in the returned hash, not in
// the error.
func (g *Guard) haltIfKeysLost(ctx context.Context, c ledger.Control, slots []uint16) (ledger.Control, error) {
	if !isBound(c) {
		return g.haltIfClaimed(ctx, c)
	}
	if !c.HasCanaries() || c.IsHalted() {
		return c, nil
	}
	return g.Job.Ledger.HaltIfSlotIsLost(ctx, c, slots, g.Job.Routes.OnlyTake())
}

// haltIfClaimed handles a control hash that names no database. If the database has no claim either, the job has never
// run. Otherwise Redis has lost the hash, and BindDatabase decides whether that halts the job.
func (g *Guard) haltIfClaimed(ctx context.Context, c ledger.Control) (ledger.Control, error) {
	ctx, cancel := context.WithTimeout(ctx, job.WriteTimeout)
	defer cancel()
	claimed, err := g.wasClaimed(ctx, g.Database)
	if err != nil {
		return c, err
	}
	if !claimed {
		return c, nil
	}
	defer g.ReportSoon() // Redis has also lost this process's status report, which a load looks for
	return g.BindDatabase(ctx, g.Database)
}

// ensureCanaries creates the job's canary keys if necessary, and fails if the job is halted afterwards.
func (g *Guard) ensureCanaries(ctx context.Context, c ledger.Control) (ledger.Control, error) {
	if !g.Database.keepsClaims() {
		return c, nil
	}
	c, err := g.Job.Ledger.EnsureCanaries(ctx, c, g.Job.Log)
	if err != nil {
		return c, err
	}
	if c.IsHalted() {
		return c, ErrEmptied
	}
	return c, nil
}

// canariesPerProbe is the number of hash slots that ProbeCanaries checks.
const canariesPerProbe = 5

// ProbeCanaries checks a few canary keys, so that even an idle job detects an emptied primary. It ignores unresponsive
// primaries, which are reported by the scans and batches that need them.
func (g *Guard) ProbeCanaries(ctx context.Context, c ledger.Control) error {
	if !c.HasCanaries() {
		return nil
	}
	if usesOtherSlots, _ := g.Job.Redis.HasRemoteKeys(ctx); !usesOtherSlots { // after an error, the next probe asks again
		return nil
	}
	slots := ledger.SpreadSlots(uint16(g.probedSlot.Load()), canariesPerProbe) // continue after the previous probe
	g.probedSlot.Store(uint32(slots[len(slots)-1]))
	ctx, cancel := context.WithTimeout(ctx, job.ControlInterval)
	defer cancel()
	if _, err := g.DetectLoss(ctx, c, slots); errors.Is(err, ErrPaused) {
		return err
	}
	return nil
}

// RequestRewrite schedules a rewrite of all keys after a database rollback. A take-only job has nothing to rewrite.
func (g *Guard) RequestRewrite(ctx context.Context) error {
	evidence := flushstate.LossEvidence{OnlyTakes: g.Job.Routes.OnlyTake(), LacksCommits: true}
	if flushstate.JudgeLoss(evidence) == flushstate.GoOn {
		return nil
	}
	return g.Job.Ledger.RecordRewriteDue(ctx)
}
