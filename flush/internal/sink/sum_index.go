package sink

import (
	"context"
	"errors"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// A sumIndex maps an entry's sumHash to the ID of the parked entry that accumulates its deltas. It is kept in memory
// because lockkeeper_parked has no index for this lookup. A stale ID is safe, because the transaction reads the entry
// before adding to it.
type sumIndex map[uint64]int64

func (index sumIndex) isLoaded() bool { return index != nil }

// maxSums limits the size of a sumIndex. Entries beyond the limit aren't indexed, so later batches park their deltas
// separately.
const maxSums = 500_000

// errNoSumIndex aborts the first transaction that needs the sumIndex. Write then loads the index and retries, so that
// no row stays locked during the load.
var errNoSumIndex = errors.New("the parked entries have to be read first")

// sumHash returns an entry's key in a sumIndex. lockkeeper_parked also stores entries that are waiting for an automatic
// retry. Their hash is inverted, so that they are summed separately from those that are parked until an operator acts.
func sumHash(key, name string, waits bool) uint64 {
	hash, _ := (&rows.Item{Key: key, Name: name}).Hashes()
	if waits {
		return ^hash
	}
	return hash
}

func (w *Writer) loadSumIndex(ctx context.Context) error {
	index := make(sumIndex)
	err := w.SQL.Tables.EachParkedName(ctx, w.SQL.DB, w.Job, maxSums, func(id int64, key, name string, waits bool) {
		hash := sumHash(key, name, waits)
		index[hash] = max(index[hash], id) // of several entries for one counter, the newest gets the deltas
	})
	if err != nil {
		return err
	}
	w.sums = index
	return nil
}

// updateSumIndex notes what a committed transaction has parked and unparked.
func (w *Writer) updateSumIndex(changes []batch.Change) {
	if !w.sums.isLoaded() {
		return
	}
	for i := range changes {
		t := changes[i].Taken
		if t == nil {
			continue
		}
		if t.Retry != nil { // the entry came from lockkeeper_parked, and the transaction has unparked it
			if hash := sumHash(changes[i].Item.Key, changes[i].Item.Name, t.Retry.WasWaiting); w.sums[hash] == t.ID {
				delete(w.sums, hash)
			}
		}
		if sum := t.MergedRecord; sum != nil && len(w.sums) < maxSums {
			w.sums[sumHash(sum.Key, sum.Name, sum.Waits)] = sum.ID
		}
	}
}
