package flush

import (
	"context"
	"errors"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/core"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// On a cluster, one primary can lose its data alone. A witness key in each slot shows that.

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

// askAllSlots calls ask for each slot, in the order of spreadSlots, and returns the answers by slot.
func askAllSlots(ask func(slot uint16) (ledger.Witness, error)) ([]ledger.Witness, error) {
	slots := spreadSlots(0, source.Slots)
	answers, err := eachRemote(slots, ask)
	bySlot := make([]ledger.Witness, len(answers))
	for i := range answers {
		bySlot[slots[i]] = answers[i]
	}
	return bySlot, err
}

// plantWitnesses gives each slot a witness, if the job has remote keys and no witnesses yet. It begins a hold if
// a primary is emptied meanwhile, and returns the hash control as it is afterwards.
func (e *Engine) plantWitnesses(ctx context.Context, c ledger.Control) (ledger.Control, error) {
	isNeeded := func() bool {
		return c.Database() != "" && !c.HasWitnesses() && !c.IsOnHold() && !e.layout.noWitnesses.Load()
	}
	if !isNeeded() {
		return c, nil
	}
	err := e.locate(ctx)
	if err != nil || !e.layout.hasRemoteKeys() {
		return c, err
	}
	select {
	case e.layout.planting <- struct{}{}:
		defer func() { <-e.layout.planting }()
	case <-ctx.Done():
		return c, context.Cause(ctx)
	}
	if c, err = e.ledger.ReadControl(ctx); err != nil || !isNeeded() { // the scanner and the passes both come here
		return c, err
	}
	before, err := e.createWitnesses(ctx)
	if err != nil && script.Denied(err.Error()) {
		e.layout.noWitnesses.Store(true)
		e.cfg.Logger.Warn("the job can't notice it if a single primary is emptied: give the user of Redis the right to the keys *:lk-witness",
			"job", e.cfg.Job, "error", err)
		return c, nil
	}
	if err == nil && slices.Contains(before, ledger.WitnessKept) {
		err = e.forgetLostKeys(ctx, before)
	}
	if err != nil {
		return c, err
	}
	switch intact, err := e.confirmWitnesses(ctx); {
	case err != nil:
		return c, err
	case !intact:
		return e.ledger.HoldForWitness(ctx, c)
	}
	return e.ledger.ReadControl(ctx)
}

// createWitnesses sets the missing witnesses to "lost", and returns all as they were before, by slot.
func (e *Engine) createWitnesses(ctx context.Context) ([]ledger.Witness, error) {
	return askAllSlots(func(slot uint16) (ledger.Witness, error) {
		return e.ledger.SwapWitness(ctx, slot, ledger.WitnessLost, ledger.WitnessMissing)
	})
}

// firstWitnesses is how many of the spreadSlots reach each primary that has a range of 176 slots or more.
const firstWitnesses = 256

// confirmWitnesses sets the witnesses to "kept", unless Redis has lost one since createWitnesses began. It looks at
// the oldest ones first, so that it confirms none that an emptied primary has got afterwards.
func (e *Engine) confirmWitnesses(ctx context.Context) (intact bool, err error) {
	found, err := e.readWitnesses(ctx, spreadSlots(0, firstWitnesses))
	if err == nil && !slices.Contains(found, ledger.WitnessMissing) {
		found, err = askAllSlots(func(slot uint16) (ledger.Witness, error) {
			return e.ledger.SwapWitness(ctx, slot, ledger.WitnessKept, ledger.WitnessLost)
		})
	}
	if err != nil || slices.Contains(found, ledger.WitnessMissing) {
		return false, err
	}
	return true, e.ledger.RecordWitnesses(ctx)
}

// forgetLostKeys removes the digests of the keys in lost slots, after an operator has accepted the loss. Otherwise a
// scan would take these keys for deleted ones.
func (e *Engine) forgetLostKeys(ctx context.Context, witnesses []ledger.Witness) error {
	for _, r := range e.routes {
		err := e.eachFields(ctx, e.keys.Digests(r.Table), func(keys, _ []string) error {
			var lost []ledger.Digest
			for _, key := range keys {
				if witnesses[core.Slot(key)] != ledger.WitnessKept {
					lost = append(lost, ledger.Digest{Key: key, Sum: ledger.SumForget})
				}
			}
			_, err := e.ledger.RecordScanned(ctx, r.Table, lost)
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// spreadSlots returns n slots that follow after one. The step is the golden section of all slots, and odd. So a few
// steps reach each primary, and in the end they reach each slot.
func spreadSlots(after uint16, n int) []uint16 {
	slots := make([]uint16, n)
	for i := range slots {
		after = (after + 10125) % source.Slots
		slots[i] = after
	}
	return slots
}

// probeWitnesses looks at a few witnesses, so that an idle job reports an emptied primary too. A primary that
// does not answer is left to the scans and batches that need it.
func (s *Session) probeWitnesses(ctx context.Context, c ledger.Control) error {
	if !c.HasWitnesses() || s.engine.locate(ctx) != nil || !s.engine.layout.hasRemoteKeys() {
		return nil
	}
	slots := spreadSlots(s.probed, 5)
	s.probed = slots[len(slots)-1]
	ctx, cancel := context.WithTimeout(ctx, controlRest)
	defer cancel()
	if _, err := s.engine.noticeLoss(ctx, c, slots); errors.Is(err, ErrPaused) {
		return err
	}
	return nil
}
