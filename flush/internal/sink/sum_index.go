package sink

import (
	"context"
	"errors"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// A sumIndex finds the parked entry that accumulates a counter's deltas. It maps the hash of a sumName to that entry's ID.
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

// A sumName identifies a sum. A counter can have two: one that waits for an automatic retry, and one that stays parked
// until an operator acts.
type sumName struct {
	redisKey  string
	entryName string // such as a hash field
	isWaiting bool
}

func sumNameOf(entry *dialect.ParkedEntry) sumName {
	return sumName{redisKey: entry.Key, entryName: entry.Name, isWaiting: entry.Waits}
}

func (n sumName) hash() uint64 {
	item := rows.Item{Key: n.redisKey, Name: n.entryName}
	hash, _ := item.Hashes() // the second hash also covers the value, which doesn't identify a sum
	if n.isWaiting {
		// Inverting the hash keeps the counter's two sums apart.
		return ^hash
	}
	return hash
}

// find returns the ID of the sum that an unwritten delta would be added to.
func (index sumIndex) find(change *batch.Change) (id int64, ok bool) {
	name := sumName{
		redisKey:  change.Item.Key,
		entryName: change.Item.Name,
		isWaiting: change.Fate().Action == batch.Wait,
	}
	id, ok = index[name.hash()]
	return id, ok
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

// addStored indexes a row of lockkeeper_parked. Of several entries for one counter, the newest gets the deltas.
func (index sumIndex) addStored(id int64, redisKey, entryName string, isWaiting bool) {
	name := sumName{redisKey: redisKey, entryName: entryName, isWaiting: isWaiting}
	hash := name.hash()
	index[hash] = max(index[hash], id)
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
			w.sums.removeUnparked(change)
		}
		if sum := change.Fate().Sum; sum != nil {
			w.sums.addIfRoom(sum)
		}
	}
}

// removeUnparked removes a retried entry, which its transaction has unparked, if the index points to it.
func (index sumIndex) removeUnparked(change *batch.Change) {
	name := sumName{
		redisKey:  change.Item.Key,
		entryName: change.Item.Name,
		isWaiting: change.Taken.WasWaiting,
	}
	if hash := name.hash(); index[hash] == change.Taken.ID {
		delete(index, hash)
	}
}

func (index sumIndex) addIfRoom(sum *dialect.ParkedEntry) {
	if len(index) < maxSums {
		index[sumNameOf(sum).hash()] = sum.ID
	}
}
