package flush

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// A retry is a parked entry that the worker has to try again, or to drop.
type retry struct {
	ledger.Request
	waitsFor  string // the mapping whose pause has parked it, or ""
	attempts  int    // that have failed in a row, because it refers to a missing row
	notBefore time.Time
}

// nextRetry returns how the worker tries a parked item again by itself, or nil if it does not.
func (t *takenItem) nextRetry(e *dialect.ParkedEntry) *retry {
	again := &retry{Request: ledger.Request{Key: e.Key, ID: e.ID}, attempts: cmp.Or(t.retry, &retry{}).attempts + 1}
	switch {
	case t.waits:
		again.waitsFor = e.Mapping
	case t.mayRepeat && again.attempts < maxAttempts:
		again.notBefore = time.Now().Add(waitingDelay)
	default:
		return nil
	}
	return again
}

// addRetries adds the parked entries that are due, the oldest first.
func (t *taker) addRetries(ctx context.Context, b *batch) error {
	var ids []int64
	for _, id := range slices.Sorted(maps.Keys(t.retries)) {
		again := t.retries[id]
		isDue := !time.Now().Before(again.notBefore)
		if r, _ := t.engine.routes.match(again.Key); isDue && r != nil && r.Take && !again.IsDrop {
			var err error
			if isDue, err = t.isReady(ctx, b, r); err != nil {
				return err
			}
		}
		if isDue {
			ids = append(ids, id)
		}
		if len(ids) == t.engine.cfg.Batch {
			break
		}
	}
	if len(ids) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	entries, done, err := t.keeper.readParked(ctx, t.engine.cfg.Job, ids)
	if err != nil {
		return err
	}
	for _, e := range entries {
		it := &rows.Item{Kind: e.Kind, Key: e.Key, Name: e.Name}
		it.SetText(e.Value)
		t.addTaken(b, nil, it, &takenItem{id: e.ID, retry: t.retries[e.ID]})
	}
	convertTaken(b.rows[len(b.rows)-len(entries):])
	for _, id := range ids[:done] {
		b.requests, b.isBusy = append(b.requests, t.retries[id].Request), true
		delete(t.retries, id)
	}
	return nil
}

// syncParked finds the parked entries to try again, and corrects their copies on Redis. It returns how many are parked.
func (t *taker) syncParked(ctx context.Context, b *batch) (int, error) {
	e, began := t.engine, time.Now()
	ids, err := t.showParked(ctx, b)
	if err != nil {
		return 0, err
	}
	if err := e.ledger.EachParked(ctx, func(copies []ledger.Parked) error {
		ack := ledger.NewAck(&ledger.Page{Control: b.Control})
		for _, p := range copies {
			if _, isParked := slices.BinarySearch(ids, script.Number(p.Entry)); p.Kind == ledger.TakenEntry && !isParked {
				ack.UnparkEntry(p.Key, p.Entry)
			}
		}
		_, err := e.acknowledge(ctx, t.epoch, &ack)
		return err
	}); err != nil {
		return 0, err
	}
	requests, err := e.ledger.ReadRequests(ctx)
	for _, request := range requests {
		t.retries[request.ID] = &retry{Request: request, waitsFor: cmp.Or(t.retries[request.ID], &retry{}).waitsFor}
	}
	t.lastRequest, t.nextSync = b.Control.LastRequest(), time.Now().Add(max(syncInterval, pollRest*time.Since(began)))
	return len(ids), err
}

// showParked gives Redis the copies that it lacks, and returns the IDs of all parked entries in their order.
func (t *taker) showParked(ctx context.Context, b *batch) (ids []int64, err error) {
	e := t.engine
	for after := int64(0); ; after = ids[len(ids)-1] {
		read, cancel := context.WithTimeout(ctx, writeTimeout)
		entries, err := t.keeper.listParked(read, e.cfg.Job, after)
		cancel()
		if err != nil || len(entries) == 0 {
			return ids, err
		}
		parks, names := make([]parking, len(entries)), make([]string, len(entries))
		for i, entry := range entries {
			parks[i] = parkingOf(&entry)
			names[i], ids, t.lastID = parks[i].name(), append(ids, entry.ID), max(t.lastID, entry.ID)
			if entry.Waits {
				t.retries[entry.ID] = &retry{Request: ledger.Request{Key: entry.Key, ID: entry.ID}, waitsFor: entry.Mapping}
			}
		}
		shown, err := e.ledger.GetParked(ctx, names)
		if err != nil {
			return nil, err
		}
		ack := ledger.NewAck(&ledger.Page{Control: b.Control})
		for _, p := range parks {
			if len(shown) > 0 && shown[0].Entry == p.Entry {
				shown = shown[1:]
			} else {
				ack.Park(p.mark, p.Cause)
			}
		}
		if _, err := e.acknowledge(ctx, t.epoch, &ack); err != nil {
			return nil, err
		}
	}
}
