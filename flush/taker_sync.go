package flush

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/core"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// chains is what a taker knows about the parcels. Its maps have slots as their keys.
type chains struct {
	isInSync   bool                    // otherwise Redis or the database may differ from the next two fields
	positions  map[int]position        // of the database, once the batches in flight are written
	newest     map[int]ledger.ParcelID // on Redis
	open       map[int]bool            // the slots that may have parcels
	hasSeenAll bool                    // the term has looked at every slot once

	probedAt   time.Time
	probedSlot uint16

	heldAt         time.Time // when a chain was last found to lack its position; zero if none does
	heldGeneration int64
}

func (c *chains) newestOf(slot int) ledger.ParcelID { return cmp.Or(c.newest[slot], ledger.NoParcel) }

// sampleSlots returns the job's own slot, those of the fixed keys that are taken, and on a cluster a few that follow
// after one.
func (e *Engine) sampleSlots(ctx context.Context, after uint16) ([]int, error) {
	slots := []int{source.OwnSlot}
	if isRemote, err := e.redis.HasRemoteKeys(ctx); !isRemote {
		return slots, err
	}
	for _, r := range e.routes {
		if r.Take && r.mapper.Pattern.IsFixed() {
			slots = append(slots, e.redis.SlotOf(r.mapper.Pattern.Key(nil)))
		}
	}
	for _, slot := range ledger.SpreadSlots(after, 16) {
		slots = append(slots, int(slot))
	}
	return slots, nil
}

// probeChains looks at a few chains from time to time. A former worker may have taken a parcel late, or Redis may
// have been restored. A server that does not answer is left to the takes that need it.
func (t *taker) probeChains(ctx context.Context) {
	if !t.isInSync || time.Since(t.probedAt) < controlInterval {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, controlInterval)
	defer cancel()
	slots, _ := t.engine.sampleSlots(ctx, t.probedSlot)
	_ = t.compareChains(ctx, slots)
	t.probedAt, t.probedSlot = time.Now(), uint16(max(0, slots[len(slots)-1]))
}

// parcelSlots returns all slots that can have parcels. Those with a position count even if no mapping has keys there now.
func (e *Engine) parcelSlots(ctx context.Context, positions map[int]position) ([]int, error) {
	isRemote, err := e.redis.HasRemoteKeys(ctx)
	slots := []int{source.OwnSlot}
	for slot := range core.Slots {
		if _, wasUsed := positions[slot]; isRemote || wasUsed {
			slots = append(slots, slot)
		}
	}
	return slots, err
}

func (t *taker) compareAllChains(ctx context.Context) error {
	slots, err := t.engine.parcelSlots(ctx, t.positions)
	if err != nil {
		return err
	}
	return t.compareChains(ctx, slots)
}

// compareChains opens the slots whose newest parcel is not the expected one.
func (t *taker) compareChains(ctx context.Context, slots []int) error {
	found, err := t.engine.ledger.ReadChains(ctx, slots)
	for i, chain := range found {
		if slot := slots[i]; chain.Newest() != t.newestOf(slot) || (len(chain) > 1 && !t.open[slot]) {
			t.open[slot], t.isInSync = true, false
		}
	}
	return err
}

// synchronize learns from the database and Redis what is left to do, and adds the parcels that are not written to a
// batch. No other batch with taken items may be in flight. If the two do not fit together, the taker holds.
func (t *taker) synchronize(ctx context.Context, b *batch) error {
	e, generation := t.engine, b.Control.Generation()
	if time.Since(t.heldAt) < checkInterval && generation == t.heldGeneration {
		return nil
	}
	t.isInSync = false
	slots, found, err := t.readOpenChains(ctx)
	if err != nil {
		return err
	}
	for i, chain := range found {
		at := t.positions[slots[i]]
		if _, isInChain := at.unwritten(chain); !isInChain && generation <= max(at.parcel.Generation(), chain[0].Generation()) {
			return t.hold(ctx, b.Control)
		}
	}
	if err := e.ledger.RecordRestored(ctx, b.Control, false); err != nil {
		return err
	}
	parked, err := t.syncParked(ctx, b)
	for i := 0; err == nil && i < len(found); i++ {
		err = t.addLeftParcels(ctx, b, slots[i], found[i])
	}
	if hasTaken := parked+b.items > 0 || e.routes.takes(); err == nil && hasTaken != b.Control.HasTaken() {
		err = e.ledger.RecordTaking(ctx, hasTaken)
	}
	t.isInSync, t.heldAt, t.probedAt = err == nil, time.Time{}, time.Now()
	return err
}

// readOpenChains reads the positions, and then the chains that may have parcels.
func (t *taker) readOpenChains(ctx context.Context) (slots []int, found []ledger.Chain, err error) {
	read, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	stored, err := t.keeper.readPositions(read, t.engine.cfg.Job)
	if err != nil {
		return nil, nil, err
	}
	before := t.positions
	t.positions, t.open[source.OwnSlot] = make(map[int]position, len(stored)), true
	for slot, text := range stored {
		t.positions[slot] = parsePosition(text)
	}
	for slot, expected := range before {
		if t.positions[slot] != expected {
			t.open[slot] = true
		}
	}
	if !t.hasSeenAll {
		t.newest = make(map[int]ledger.ParcelID, len(stored))
		for slot, at := range t.positions {
			if t.newest[slot] = at.parcel; at.left > 0 {
				t.open[slot] = true
			}
		}
		if err := t.compareAllChains(ctx); err != nil {
			return nil, nil, err
		}
		t.hasSeenAll = true
	}
	slots = slices.Sorted(maps.Keys(t.open))
	found, err = source.AskEach(slots, func(slot int) (ledger.Chain, error) {
		var written ledger.ParcelID
		if at := t.positions[slot]; at.left == 0 {
			written = at.parcel
		}
		return t.engine.ledger.ConfirmChain(ctx, slot, written)
	})
	return slots, found, err
}

// hold takes nothing for a while, and tells the operators. To a former worker, the chains have only moved on.
func (t *taker) hold(ctx context.Context, c ledger.Control) error {
	e := t.engine
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	switch claim, err := t.keeper.Current(ctx, e.cfg.Job); {
	case err != nil:
		return err
	case claim.Epoch != t.epoch:
		return fmt.Errorf("%w: it has the epoch %d, and ours is %d", sqlfence.ErrFenced, claim.Epoch, t.epoch)
	}
	if err := e.ledger.RecordRestored(ctx, c, true); err != nil {
		return err
	}
	if t.heldAt.IsZero() {
		e.log.Error("Redis or the database has gone back in time, so entries could be written twice or are lost; " +
			"the job takes nothing until flush resume --accept-restored")
	}
	t.heldAt, t.heldGeneration = time.Now(), c.Generation()
	return nil
}

// addLeftParcels adds the items of a chain that the database does not have.
func (t *taker) addLeftParcels(ctx context.Context, b *batch, slot int, chain ledger.Chain) error {
	at := t.positions[slot]
	ids, isInChain := at.unwritten(chain)
	if t.newest[slot] = chain.Newest(); len(ids) == 0 {
		delete(t.open, slot)
	}
	waiting := make(map[string]bool) // the mappings with older entries, which have to be written first
	for _, again := range t.retries {
		waiting[again.waitsFor] = true
	}
	for _, id := range ids {
		items, err := t.engine.ledger.ReadParcel(ctx, slot, id)
		if err != nil {
			return err
		}
		if id == at.parcel {
			items = items[max(0, len(items)-at.left):]
		}
		added := t.addParcel(b, nil, slot, id, items)
		convertTaken(added)
		for i := range added {
			row := &added[i]
			switch isReady, err := t.isReady(ctx, b, row.route); {
			case err != nil:
				return err
			case !isInChain && id.Generation() < b.Control.Generation():
				row.refuse(&rows.BadValue{Reason: ledger.ReasonRestored})
			case !isReady || waiting[row.route.name]:
				row.awaitMapping()
			}
		}
	}
	return nil
}
