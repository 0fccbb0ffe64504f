package flush

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/script"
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
	l := &loader{engine: e, sink: s, o: LoadOptions{DryRun: true}}
	err := l.begin(ctx)
	return l.holds, err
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
	if err := e.plantWitnesses(ctx, c); err != nil {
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
// hash control as it is afterwards, and an error that matches ErrPaused if the job holds or is loaded.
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
		return e.ledger.AcceptLoss(ctx)
	}
	return c, nil
}

func (e *Engine) holdIfClaimed(ctx context.Context, c ledger.Control) (ledger.Control, error) {
	ctx, cancel := context.WithTimeout(ctx, writeMost)
	defer cancel()
	if claimed, err := e.wasClaimed(ctx, e.sink); err != nil || !claimed {
		return c, err
	}
	return e.bindDatabase(ctx, e.sink)
}

func (e *Engine) holdIfWitnessIsLost(ctx context.Context, c ledger.Control, slots []uint16) (ledger.Control, error) {
	witnesses, err := e.readWitnesses(ctx, slots)
	if err != nil || !slices.ContainsFunc(witnesses, func(w ledger.Witness) bool { return w != ledger.WitnessKept }) {
		return c, err
	}
	return e.ledger.HoldForWitness(ctx, c)
}

func (e *Engine) readWitnesses(ctx context.Context, slots []uint16) ([]ledger.Witness, error) {
	return eachRemote(slots, func(slot uint16) (ledger.Witness, error) { return e.ledger.ReadWitness(ctx, slot) })
}

// swapWitnesses is Ledger.SwapWitness for all slots.
func (e *Engine) swapWitnesses(ctx context.Context, to ledger.Witness, from ...ledger.Witness) ([]ledger.Witness, error) {
	return eachRemote(allSlots(), func(slot uint16) (ledger.Witness, error) { return e.ledger.SwapWitness(ctx, slot, to, from...) })
}

func allSlots() []uint16 {
	slots := make([]uint16, source.Slots)
	for i := range slots {
		slots[i] = uint16(i)
	}
	return slots
}

// plantWitnesses gives each slot a witness, if the job has remote keys and no witnesses yet.
func (e *Engine) plantWitnesses(ctx context.Context, c ledger.Control) error {
	if _, ok := e.sink.(claimKeeper); !ok || c.HasWitnesses() || e.layout.noWitnesses.Load() {
		return nil
	}
	if err := e.locate(ctx); err != nil || !e.layout.hasRemoteKeys() {
		return err
	}
	_, err := e.swapWitnesses(ctx, ledger.WitnessKept, ledger.WitnessMissing, ledger.WitnessLost)
	switch {
	case err == nil:
		return e.ledger.RecordWitnesses(ctx)
	case !script.Denied(err.Error()):
		return err
	}
	e.layout.noWitnesses.Store(true)
	e.cfg.Logger.Warn("the job can't notice it if a single primary is emptied: give the user of Redis the right to the keys *:lk-witness",
		"job", e.cfg.Job, "error", err)
	return nil
}

// probeStride is the golden section of all slots, and odd. So a few steps reach each primary, and in the end
// they reach each slot.
const probeStride = 10125

// probeWitnesses looks at a few witnesses, so that an idle job reports an emptied primary too. A primary that
// does not answer is left to the scans and batches that need it.
func (s *Session) probeWitnesses(ctx context.Context, c ledger.Control) error {
	if !c.HasWitnesses() || s.engine.locate(ctx) != nil || !s.engine.layout.hasRemoteKeys() {
		return nil
	}
	slots := make([]uint16, 5)
	for i := range slots {
		s.probed = (s.probed + probeStride) % source.Slots
		slots[i] = s.probed
	}
	ctx, cancel := context.WithTimeout(ctx, controlRest)
	defer cancel()
	if _, err := s.engine.noticeLoss(ctx, c, slots); errors.Is(err, ErrPaused) {
		return err
	}
	return nil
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
