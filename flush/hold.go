package flush

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// ErrEmptied means that Redis has lost the job's data: it was emptied, or has restarted without its data, or one
// primary of a cluster has. Keys that the application writes now would replace good rows. So the job holds: it
// changes no row until Engine.Load or Engine.AcceptEmpty. The error matches ErrPaused.
//
// A Sink of your own gets this protection if it has the methods Identity and Current of SQL.
var ErrEmptied = fmt.Errorf("%w, because Redis has lost its data", ErrPaused)

var errLoading = fmt.Errorf("%w, because a load fills Redis", ErrPaused)

// Emptied describes the hold of a job whose data Redis has lost, see ErrEmptied.
type Emptied struct {
	Since  time.Time `json:"since"`            // when a process noticed the loss, by the clock of Redis
	Loaded []string  `json:"loaded,omitempty"` // the tables that were loaded since
}

func emptiedOf(c ledger.Control) *Emptied {
	if !c.IsOnHold() {
		return nil
	}
	return &Emptied{c.HoldSince(), c.LoadedTables()}
}

// AcceptEmpty ends the hold of a job whose data Redis has lost, also before a worker has noticed the loss. From
// now on, the keys that the application writes replace their rows. A load that runs ends with an error.
func (e *Engine) AcceptEmpty(ctx context.Context) error {
	_, err := e.ledger.AcceptLoss(ctx)
	return err
}

// IsEmptied reports whether the job holds, or will hold as soon as a worker notices that Redis has lost its data.
// It writes nothing. With Config.AcceptEmpty, no job holds.
func (e *Engine) IsEmptied(ctx context.Context, s *SQL) (bool, error) {
	if e.cfg.AcceptEmpty {
		return false, nil
	}
	c, err := e.ledger.ReadControl(ctx)
	switch {
	case err != nil || c.IsOnHold():
		return c.IsOnHold(), err
	case c.Database() == "":
		claimed, err := e.wasClaimed(ctx, s)
		return c.IsLost(claimed), err
	case !c.HasWitnesses():
		return false, nil
	}
	if err := e.locate(ctx); err != nil || !e.layout.hasRemoteKeys() {
		return false, err
	}
	witnesses, err := e.readWitnesses(ctx, spreadSlots(0, firstWitnesses))
	return slices.Contains(witnesses, ledger.WitnessMissing), err
}

// A claimKeeper is a Sink that remembers a job when Redis has forgotten it.
type claimKeeper interface {
	identifier
	Current(ctx context.Context, job string) (sqlfence.Row, error)
}

// wasClaimed reports whether a worker has ever claimed the job in the sink's database.
func (e *Engine) wasClaimed(ctx context.Context, sink Sink) (bool, error) {
	keeper, ok := sink.(claimKeeper)
	if !ok {
		return false, nil
	}
	claim, err := keeper.Current(ctx, e.cfg.Job)
	if errors.Is(err, sqlfence.ErrNoTable) {
		return false, nil
	}
	return claim.Epoch > 0, err
}

// collectIntact reads the values of a batch, and then makes sure that Redis had not lost the job's data by
// then. An error that matches ErrPaused means that the batch must not be written.
func (s *Session) collectIntact(ctx context.Context, b *batch) error {
	e := s.engine
	c, err := e.noticeLoss(ctx, b.control, nil)
	if err != nil {
		return err
	}
	if len(b.marks) == 0 {
		return s.probeWitnesses(ctx, c)
	}
	if err := e.collect(ctx, b); err != nil {
		return err
	}
	_, err = e.checkIntact(ctx, remoteSlots(e.layout, b.marks, func(m mark) string { return m.key }))
	return err
}

// checkIntact reads the hash control, and calls noticeLoss with it.
func (e *Engine) checkIntact(ctx context.Context, slots []uint16) (ledger.Control, error) {
	c, err := e.ledger.ReadControl(ctx)
	if err != nil {
		return c, err
	}
	return e.noticeLoss(ctx, c, slots)
}

// noticeLoss begins a hold if Redis has lost the job's own keys, or the keys of one of the slots. It returns the
// hash control as it is afterwards, and an error that matches ErrPaused if the job holds or is loaded. It plants
// the witnesses if there are none, so no batch and no scan goes on without them.
func (e *Engine) noticeLoss(ctx context.Context, c ledger.Control, slots []uint16) (ledger.Control, error) {
	var err error
	switch {
	case c.Database() == "":
		c, err = e.holdIfClaimed(ctx, c)
	case c.HasWitnesses() && !c.IsOnHold():
		c, err = e.holdIfWitnessIsLost(ctx, c, slots)
	}
	switch {
	case err != nil:
		return c, err
	case c.IsOnHold() && !e.cfg.AcceptEmpty:
		return c, ErrEmptied
	case c.IsLoading():
		return c, errLoading
	case c.IsOnHold():
		e.cfg.Logger.Warn("Redis has lost the job's data; the job goes on, because it is set to accept that", "job", e.cfg.Job)
		if c, err = e.ledger.AcceptLoss(ctx); err != nil {
			return c, err
		}
	}
	if _, ok := e.sink.(claimKeeper); ok {
		if c, err = e.plantWitnesses(ctx, c); err == nil && c.IsOnHold() {
			err = ErrEmptied
		}
	}
	return c, err
}

func (e *Engine) holdIfClaimed(ctx context.Context, c ledger.Control) (ledger.Control, error) {
	ctx, cancel := context.WithTimeout(ctx, writeMost)
	defer cancel()
	if claimed, err := e.wasClaimed(ctx, e.sink); err != nil || !claimed {
		return c, err
	}
	defer e.self.change(func(*Member) {}) // the report of this process is lost too, and a load looks for it
	return e.bindDatabase(ctx, e.sink)
}

// logHold logs the beginning and the end of a hold. It returns whether the job holds after a pass with this error.
func (e *Engine) logHold(held bool, err error) bool {
	switch {
	case !held && errors.Is(err, ErrEmptied):
		e.cfg.Logger.Error("Redis has lost the job's data; the job changes no row until flush load fills Redis from the rows, "+
			"or flush resume --accept-empty lets new keys replace them", "job", e.cfg.Job)
		return true
	case held && err == nil:
		e.cfg.Logger.Info("the hold has ended", "job", e.cfg.Job)
		return false
	}
	return held
}
