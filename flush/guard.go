package flush

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// A guard keeps a job from writing into another database than before, and from replacing good rows after Redis
// has lost its data; see ErrOtherDatabase and ErrEmptied. It is safe for concurrent use.
type guard struct {
	cfg    *Config
	log    *slog.Logger
	redis  *source.Redis
	ledger *ledger.Ledger
	sink   Sink
	self   *reporter

	needsNewVersion bool // see routes.needNewVersion

	probedSlot atomic.Uint32 // the slot whose witness was probed last
}

// bindDatabase makes sure that the job has one database. Processes with the same mappings
// and different databases would write in turns, and each database would lack changes. It begins
// a hold if the database knows the job and Redis does not.
func (g *guard) bindDatabase(ctx context.Context, sink Sink) (ledger.Control, error) {
	database, ok := sink.(identifier)
	if !ok {
		return g.ledger.ReadControl(ctx)
	}
	ours, err := database.Identity(ctx)
	if err != nil {
		return ledger.Control{}, err
	}
	claimed, err := g.wasClaimed(ctx, sink)
	if err != nil {
		return ledger.Control{}, err
	}
	c, err := g.ledger.BindDatabase(ctx, ours, claimed, g.cfg.AdoptDatabase)
	if err != nil {
		return c, err
	}
	if err := sameDatabase(c.Database(), ours); err != nil {
		return c, err
	}
	return c, g.ledger.ExcludeOldVersions(ctx, c, g.needsNewVersion)
}

// checkDatabase checks for a standby that the job has no other database. It writes nothing.
func (g *guard) checkDatabase(ctx context.Context) error {
	sink, ok := g.sink.(identifier)
	if !ok || g.cfg.AdoptDatabase {
		return nil
	}
	ours, err := sink.Identity(ctx)
	if err != nil {
		return err
	}
	c, err := g.ledger.ReadControl(ctx)
	if err != nil {
		return nil // without Redis, no process is elected either
	}
	return sameDatabase(c.Database(), ours)
}

func sameDatabase(known, ours string) error {
	if known == ours || known == "" {
		return nil
	}
	return fmt.Errorf("%w: that was %v, this is %s", ErrOtherDatabase, known, ours)
}

// wasClaimed reports whether a worker has ever claimed the job in the sink's database.
func (g *guard) wasClaimed(ctx context.Context, sink Sink) (bool, error) {
	keeper, ok := sink.(claimKeeper)
	if !ok {
		return false, nil
	}
	claim, err := keeper.Current(ctx, g.cfg.Job)
	if errors.Is(err, sqlfence.ErrNoTable) {
		return false, nil
	}
	return claim.Epoch > 0, err
}

// checkIntact reads the hash control, and calls noticeLoss with it and the slots of keys that were read.
func (g *guard) checkIntact(ctx context.Context, keys []string) (ledger.Control, error) {
	c, err := g.ledger.ReadControl(ctx)
	if err != nil {
		return c, err
	}
	return g.noticeLoss(ctx, c, g.redis.RemoteSlots(keys))
}

// noticeLoss begins a hold if Redis has lost the job's own keys, or the keys of one of the slots. It returns the
// hash control as it is afterwards, and an error that matches ErrPaused if the job holds or is loaded. It plants
// the witnesses if there are none, so no batch and no scan goes on without them.
func (g *guard) noticeLoss(ctx context.Context, c ledger.Control, slots []uint16) (ledger.Control, error) {
	var err error
	switch {
	case c.Database() == "":
		c, err = g.holdIfClaimed(ctx, c)
	case c.HasWitnesses() && !c.IsOnHold():
		c, err = g.ledger.HoldIfSlotIsLost(ctx, c, slots)
	}
	switch {
	case err != nil:
		return c, err
	case c.IsOnHold() && !g.cfg.AcceptEmpty:
		return c, ErrEmptied
	case c.IsLoading():
		return c, errLoading
	case c.IsOnHold():
		g.log.Warn("Redis has lost the job's data; the job goes on, because it is set to accept that")
		if c, err = g.ledger.AcceptLoss(ctx); err != nil {
			return c, err
		}
	}
	if _, ok := g.sink.(claimKeeper); ok {
		if c, err = g.ledger.PlantWitnesses(ctx, c, g.log); err == nil && c.IsOnHold() {
			err = ErrEmptied
		}
	}
	return c, err
}

func (g *guard) holdIfClaimed(ctx context.Context, c ledger.Control) (ledger.Control, error) {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	if claimed, err := g.wasClaimed(ctx, g.sink); err != nil || !claimed {
		return c, err
	}
	defer g.self.reportSoon() // the report of this process is lost too, and a load looks for it
	return g.bindDatabase(ctx, g.sink)
}

// probeWitnesses looks at a few witnesses, so that an idle job reports an emptied primary too. A primary that
// does not answer is left to the scans and batches that need it.
func (g *guard) probeWitnesses(ctx context.Context, c ledger.Control) error {
	if !c.HasWitnesses() {
		return nil
	}
	if remote, _ := g.redis.HasRemoteKeys(ctx); !remote {
		return nil
	}
	slots := ledger.SpreadSlots(uint16(g.probedSlot.Load()), 5)
	g.probedSlot.Store(uint32(slots[len(slots)-1]))
	ctx, cancel := context.WithTimeout(ctx, controlInterval)
	defer cancel()
	if _, err := g.noticeLoss(ctx, c, slots); errors.Is(err, ErrPaused) {
		return err
	}
	return nil
}

// logHold logs the beginning and the end of a hold. It returns whether the job holds after a pass with this error.
func (g *guard) logHold(held bool, err error) bool {
	switch {
	case !held && errors.Is(err, ErrEmptied) && !slices.ContainsFunc(g.cfg.Mappings, func(m Mapping) bool { return !m.Take }):
		g.log.Error("Redis has lost the job's data; the job takes nothing until flush resume --accept-empty; " +
			"if Redis has started from an old snapshot, first remove the entries that are written already")
		return true
	case !held && errors.Is(err, ErrEmptied):
		g.log.Error("Redis has lost the job's data; the job changes no row until flush load fills Redis from the rows, " +
			"or flush resume --accept-empty lets new keys replace them")
		return true
	case held && err == nil:
		g.log.Info("the hold has ended")
		return false
	}
	return held
}
