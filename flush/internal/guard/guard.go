package guard

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// This file halts a job when Redis has lost its data. The control hash (ledger.Control) is the job's state in Redis,
// and names its database. If it names none although a worker has claimed the job in the database, the hash was lost. On
// a cluster, a canary key in each slot shows the loss of a single primary.

// A Guard protects one job. It is safe for concurrent use.
type Guard struct {
	Job      *job.Job
	Database Database // of the workers

	AdoptDatabase, AcceptEmpty, AcceptRestored bool   // see flush.Config
	ReportSoon                                 func() // tells the other processes of this one

	probedSlot atomic.Uint32 // the slot whose canary key was probed last
}

// CheckIntact reads the control hash, and calls NoticeLoss with it and the slots of keys that were read.
func (g *Guard) CheckIntact(ctx context.Context, keys []string) (ledger.Control, error) {
	c, err := g.Job.Ledger.ReadControl(ctx)
	if err != nil {
		return c, err
	}
	return g.NoticeLoss(ctx, c, g.Job.Redis.RemoteSlots(keys))
}

// NoticeLoss halts the job if Redis has lost the job's own keys, or the keys of one of the slots. It returns the
// control hash as it is afterwards, and an error that matches ErrPaused if the job is halted or a load runs. It plants
// the canary keys if there are none, so no batch and no scan goes on without them.
func (g *Guard) NoticeLoss(ctx context.Context, c ledger.Control, slots []uint16) (ledger.Control, error) {
	var err error
	switch {
	case c.Database() == "":
		c, err = g.haltIfClaimed(ctx, c)
	case c.HasCanaries() && !c.IsHalted():
		c, err = g.Job.Ledger.HaltIfSlotIsLost(ctx, c, slots, g.Job.Routes.OnlyTake())
	}
	g.logLosses(c)
	switch {
	case err != nil:
		return c, err
	case c.IsHalted() && !g.AcceptEmpty:
		return c, haltError(c)
	case c.IsLoading():
		return c, errLoading
	case c.IsHalted():
		g.Job.Log.Warn("Redis has lost the job's data; the job goes on, because it is set to accept that")
		const isByOperator = false
		c, err = g.Job.Ledger.AcceptLoss(ctx, isByOperator)
		if err != nil {
			return c, err
		}
	}
	if g.Database.Current == nil { // a sink without claims gets no canary keys
		return c, nil
	}
	c, err = g.Job.Ledger.EnsureCanaries(ctx, c, g.Job.Log)
	if err == nil && c.IsHalted() {
		err = ErrEmptied
	}
	return c, err
}

// logLosses logs the losses of the last minute that have not halted the job, each once. Older ones are left out, so that
// a new process does not repeat them.
func (g *Guard) logLosses(c ledger.Control) {
	for _, loss := range c.Losses() {
		if c.ReadAt().Sub(loss.At) < time.Minute && loss.Kind != ledger.LossOfValues { // the parking of these is in the log
			g.Job.WarnOnce(loss.At.String(), loss.Text)
		}
	}
}

// RequestRewrite records that the database has gone back in time, if the job has keys that it can write again.
func (g *Guard) RequestRewrite(ctx context.Context) error {
	if flushstate.JudgeLoss(flushstate.LossEvidence{OnlyTakes: g.Job.Routes.OnlyTake(), LacksCommits: true}) == flushstate.GoOn {
		return nil
	}
	return g.Job.Ledger.RecordRewriteDue(ctx)
}

// haltIfClaimed handles a control hash that names no database. Without a claim, the job is only new. With one, the hash
// was lost, and BindDatabase decides whether that halts the job.
func (g *Guard) haltIfClaimed(ctx context.Context, c ledger.Control) (ledger.Control, error) {
	ctx, cancel := context.WithTimeout(ctx, job.WriteTimeout)
	defer cancel()
	if claimed, err := g.wasClaimed(ctx, g.Database); err != nil || !claimed {
		return c, err
	}
	defer g.ReportSoon() // the report of this process is lost too, and a load looks for it
	return g.BindDatabase(ctx, g.Database)
}

// ProbeCanaries looks at a few canary keys, so that an idle job reports an emptied primary too. A primary that
// does not answer is left to the scans and batches that need it.
func (g *Guard) ProbeCanaries(ctx context.Context, c ledger.Control) error {
	if !c.HasCanaries() {
		return nil
	}
	if remote, _ := g.Job.Redis.HasRemoteKeys(ctx); !remote { // after an error, the next probe asks again
		return nil
	}
	slots := ledger.SpreadSlots(uint16(g.probedSlot.Load()), 5) // each probe goes on where the last one has ended
	g.probedSlot.Store(uint32(slots[len(slots)-1]))
	ctx, cancel := context.WithTimeout(ctx, job.ControlInterval)
	defer cancel()
	if _, err := g.NoticeLoss(ctx, c, slots); errors.Is(err, ErrPaused) {
		return err
	}
	return nil
}

// LogHalt logs the beginning and the end of a halt. It returns whether the job is halted after a pass with this error.
func (g *Guard) LogHalt(wasHalted bool, err error) bool {
	switch {
	case !wasHalted && errors.Is(err, errGoneBack):
		g.Job.Log.Error("Redis has gone back in time; the job changes no row until you decide; flush status lists the ways on")
		return true
	case !wasHalted && errors.Is(err, ErrEmptied):
		g.Job.Log.Error("Redis has lost the job's data; the job changes no row until you decide; flush status lists the ways on; " +
			"the job may have forgotten its pauses and what its keys mean, so also check any recent edit of the mappings")
		return true
	case wasHalted && err == nil:
		g.Job.Log.Info("the halt has ended")
		return false
	}
	return wasHalted
}

// IsEmptied reports whether the job is halted, or will be as soon as a worker notices that Redis has lost its data.
// It writes nothing.
func (g *Guard) IsEmptied(ctx context.Context, db Database) (bool, error) {
	if g.AcceptEmpty {
		return false, nil
	}
	c, err := g.Job.Ledger.ReadControl(ctx)
	switch {
	case err != nil || c.IsHalted():
		return c.IsHalted(), err
	case c.Database() == "":
		return g.IsLost(ctx, db, c)
	}
	if hasGoneBack, err := g.HasGoneBack(ctx, db, c); hasGoneBack || err != nil || !c.HasCanaries() {
		return hasGoneBack, err
	}
	if remote, err := g.Job.Redis.HasRemoteKeys(ctx); !remote {
		return false, err
	}
	return g.Job.Ledger.HasEmptiedPrimary(ctx, c)
}

// IsLost reports whether Redis has lost the job's own keys, and no process has dealt with that yet.
func (g *Guard) IsLost(ctx context.Context, db Database, c ledger.Control) (bool, error) {
	claimed, err := g.wasClaimed(ctx, db)
	if err != nil || !claimed || c.Database() != "" {
		return false, err
	}
	// The job's first worker may have begun since c was read. It writes to Redis before it claims the job.
	c, err = g.Job.Ledger.ReadControl(ctx)
	if err != nil || c.Database() != "" {
		return c.IsHalted(), err
	}
	evidence, _, err := g.gatherFlushEvidence(ctx, db, c)
	if err != nil {
		return false, err
	}
	return g.Job.Ledger.IsLost(ctx, c, claimed, evidence)
}
