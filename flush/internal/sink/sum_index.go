package sink

import (
	"context"
	"errors"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// A sumIndex finds the parked entry that accumulates a counter's deltas. It maps a sumHash to that entry's ID.
//
// It is kept in memory because lockkeeper_parked has no index for this lookup. A stale ID is safe, because the
// transaction reads the entry before adding to it.
type sumIndex map[uint64]int64

func (index sumIndex) isLoaded() bool { return index != nil }

// maxSums limits the size of a sumIndex. Entries beyond the limit aren't indexed, so later batches park their deltas
// separately.
const maxSums = 500_000

// errNoSumIndex aborts the first transaction that needs the sumIndex. Write then loads the index and retries, so that
// no row stays locked during the load.
var errNoSumIndex = errors.New("the parked entries have to be read first")

// sumHash identifies a sum by its Redis key and the name of its entry, such as a hash field. A counter can have two sums:
// one that waits for an automatic retry, and one that stays parked until an operator acts.
func sumHash(redisKey, entryName string, isWaiting bool) uint64 {
	item := rows.Item{Key: redisKey, Name: entryName}
	hash, _ := item.Hashes() // the second hash also covers the value, which doesn't identify a sum
	if isWaiting {
		// Inverting the hash keeps the counter's two sums apart.
		return ^hash
	}
	return hash
}

// addStored indexes a row of lockkeeper_parked. Of several entries for one counter, the newest gets the deltas.
func (index sumIndex) addStored(id int64, redisKey, entryName string, isWaiting bool) {
	hash := sumHash(redisKey, entryName, isWaiting)
	index[hash] = max(index[hash], id)
}

// loadSumIndex builds the index from lockkeeper_parked.
func (w *Writer) loadSumIndex(ctx context.Context) error {
	index := make(sumIndex)
	if err := w.SQL.Tables.EachParkedName(ctx, w.SQL.DB, w.Job, maxSums, index.addStored); err != nil {
		return err
	}
	w.sums = index
	return nil
}

// updateSumIndex records what a committed transaction has parked and unparked.
func (w *Writer) updateSumIndex(changes []batch.Change) {
	if !w.sums.isLoaded() {
		return
	}

	for i := range changes {
		change := &changes[i]
		if !change.IsConsumed() {
			continue
		}
		if isRetry(change) {
			// The transaction has unparked the entry, but the index may point to another one by now.
			hash := sumHash(change.Item.Key, change.Item.Name, change.Taken.WasWaiting)
			if w.sums[hash] == change.Taken.ID {
				delete(w.sums, hash)
			}
		}
		if sum := change.Fate().Sum; sum != nil && len(w.sums) < maxSums {
			w.sums[sumHash(sum.Key, sum.Name, sum.Waits)] = sum.ID
		}
	}
}
