package sizing_test

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/sizing"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

const (
	defaultBatch = 500
	maxBatch     = 5000

	// Whether the user has configured the batch size.
	configured = true
	automatic  = false
)

// newBacklog returns n changes for one mapping.
func newBacklog(n int) []batch.Change {
	return slices.Repeat([]batch.Change{{Route: &route.Route{}}}, n)
}

// The simulated database takes a fixed time per transaction, plus a time per row.
func TestSizerAdaptsToDatabaseSpeed(t *testing.T) {
	for name, c := range map[string]struct {
		fixed, perRow time.Duration
		minRows       int // in the last transaction
		longest       time.Duration
	}{
		"fast": {
			fixed: time.Millisecond, perRow: 10 * time.Microsecond, minRows: 5000, longest: 250 * time.Millisecond,
		},
		"slow rows": {
			fixed: time.Millisecond, perRow: 70 * time.Millisecond, minRows: 1, longest: 250 * time.Millisecond,
		},
		"far away": {
			fixed: 120 * time.Millisecond, perRow: 10 * time.Microsecond, minRows: 2000,
			longest: 250 * time.Millisecond,
		},
		"very far away": {
			fixed: 190 * time.Millisecond, perRow: 10 * time.Microsecond, minRows: 500,
			longest: 400 * time.Millisecond,
		},
		"slow for each batch": {
			fixed: time.Second, perRow: 10 * time.Microsecond, minRows: 5000, longest: 1250 * time.Millisecond,
		},
	} {
		t.Run(name, func(t *testing.T) {
			sizer := sizing.NewSizer(defaultBatch, maxBatch, automatic)
			backlog := newBacklog(maxBatch)

			n := 0
			for i := range 60 {
				n = sizer.CountFitting(backlog)
				took := c.fixed + time.Duration(n)*c.perRow
				if i > 0 {
					assert.LessOrEqual(t, took, c.longest, "transaction", i)
				}
				sizer.AdjustAfterCommit(backlog[:n], took, 0)
			}

			assert.GreaterOrEqual(t, n, c.minRows)
		})
	}
}

// On SQLite with a rollback journal, a commit keeps readers out while it waits for the disk and for earlier readers.
func TestSizerCountsOnlyTheCommitTimeOfRows(t *testing.T) {
	for name, c := range map[string]struct {
		fixed, perRow, wait time.Duration // every third commit waits for a reader
		minAverage, maxRows int
	}{
		"slow for each page":      {fixed: time.Millisecond, perRow: 3 * time.Millisecond, minAverage: 250, maxRows: 600},
		"slow for each sync":      {fixed: 30 * time.Millisecond, minAverage: 4000, maxRows: maxBatch},
		"very slow for each sync": {fixed: 2 * time.Second, minAverage: 4000, maxRows: maxBatch},
		"short waits for readers": {fixed: 300 * time.Millisecond, wait: 400 * time.Millisecond, minAverage: 4000, maxRows: maxBatch},
		"long waits for readers":  {fixed: time.Millisecond, wait: 5 * time.Second, minAverage: 250, maxRows: maxBatch},
	} {
		t.Run(name, func(t *testing.T) {
			sizer := sizing.NewSizer(defaultBatch, maxBatch, automatic)
			backlog := newBacklog(maxBatch)

			const transactions = 60
			written, most := 0, 0
			for i := range transactions {
				n := sizer.CountFitting(backlog)
				statements := time.Duration(n) * 10 * time.Microsecond
				commit := c.fixed + time.Duration(n)*c.perRow
				if i%3 == 2 {
					commit += c.wait
				}
				sizer.AdjustAfterCommit(backlog[:n], statements+commit, commit)
				written += n
				most = max(most, n)
			}

			assert.GreaterOrEqual(t, written/transactions, c.minAverage, "average rows per transaction")
			assert.LessOrEqual(t, most, c.maxRows, "rows of the largest transaction")
		})
	}
}

// writeBatches writes a backlog to a simulated SQLite file, and returns the rows of each transaction.
func writeBatches(batches int, commitTime func(transaction, rows int) time.Duration) (transactions []int) {
	sizer := sizing.NewSizer(defaultBatch, maxBatch, automatic)
	backlog := newBacklog(maxBatch)
	for range batches {
		size := sizer.BatchSize()
		var batchTime time.Duration
		for changes := backlog[:size]; len(changes) > 0; {
			n := sizer.CountFitting(changes)
			commit := commitTime(len(transactions), n)
			took := commit + time.Duration(n)*10*time.Microsecond
			sizer.AdjustAfterCommit(changes[:n], took, commit)
			batchTime += took
			transactions = append(transactions, n)
			changes = changes[n:]
		}
		sizer.AdjustAfterBatch(size, true, batchTime)
	}
	return transactions
}

func TestSlowSyncsDoNotShrinkBatches(t *testing.T) {
	for name, c := range map[string]struct {
		sync       time.Duration
		minAverage int
	}{
		"slow":      {sync: 600 * time.Millisecond, minAverage: 400},
		"very slow": {sync: 2 * time.Second, minAverage: 250},
	} {
		t.Run(name, func(t *testing.T) {
			const batches = 20
			transactions := writeBatches(batches, func(transaction, _ int) time.Duration {
				if transaction == 0 { // the disk is still idle
					return time.Millisecond
				}
				return c.sync
			})

			written := 0
			for _, rows := range transactions {
				written += rows
			}
			assert.GreaterOrEqual(t, written/len(transactions), c.minAverage, "average rows per transaction")
		})
	}
}

func TestStalledFirstCommitDoesNotHideSlowPages(t *testing.T) {
	const perPage = 3 * time.Millisecond
	for stall := time.Duration(0); stall <= 2*time.Second; stall += 100 * time.Millisecond {
		transactions := writeBatches(20, func(transaction, rows int) time.Duration {
			if transaction == 0 {
				return stall + time.Duration(rows)*perPage
			}
			return time.Duration(rows) * perPage
		})

		assert.LessOrEqual(t, slices.Max(transactions), 600, "rows of the largest transaction after a stall of", stall)
	}
}

func TestSizerIgnoresJitter(t *testing.T) {
	sizer := sizing.NewSizer(defaultBatch, maxBatch, automatic)
	backlog := newBacklog(maxBatch)
	rng := rand.New(rand.NewPCG(1, 2))

	const transactions = 1000
	written := 0
	for range transactions {
		n := sizer.CountFitting(backlog)
		sizer.AdjustAfterCommit(backlog[:n], time.Duration(50+rng.IntN(400))*time.Millisecond, 0)
		written += n
	}

	assert.GreaterOrEqual(t, written/transactions, 2000, "average rows per transaction")
}

func TestFastMappingDoesNotSizeASlowOne(t *testing.T) {
	sizer := sizing.NewSizer(defaultBatch, maxBatch, automatic)
	fast, slow := &route.Route{}, &route.Route{}
	mixed := []batch.Change{{Route: slow}}
	for range 100 {
		mixed = append(mixed, batch.Change{Route: fast})
	}

	for range 50 {
		sizer.AdjustAfterCommit(mixed[:sizer.CountFitting(mixed)], 71*time.Millisecond, 0)
	}

	for i := range mixed {
		mixed[i].Route = slow
	}
	assert.LessOrEqual(t, sizer.CountFitting(mixed), sizing.FirstRows, "each of these rows may take 70 ms")
}

func TestConfiguredBatchShrinksOnlyAfterTimeout(t *testing.T) {
	sizer := sizing.NewSizer(100, maxBatch, configured)
	changes := newBacklog(100)
	assertTransactionSize := func(when string, n int) {
		t.Helper()
		assert.Equal(t, sizer.CountFitting(changes), n, when)
		assert.Equal(t, sizer.BatchSize(), 100, when)
	}

	sizer.AdjustAfterCommit(changes[:3], time.Millisecond, 0)
	sizer.AdjustAfterCommit(changes, 20*time.Second, 0)
	sizer.AdjustAfterBatch(100, true, 20*time.Second)
	assertTransactionSize("after a slow transaction", 100)

	sizer.AdjustAfterTimeout(changes, 30*time.Second)
	sizer.AdjustAfterCommit(changes[:50], 18*time.Second, 0)
	assertTransactionSize("after a timeout", 50)

	sizer.AdjustAfterCommit(changes[:50], time.Second, 0)
	assertTransactionSize("when the database is fast again", 100)
}

func TestSmallRemainderJoinsLargeTransaction(t *testing.T) {
	sizer := sizing.NewSizer(defaultBatch, maxBatch, automatic)
	changes := newBacklog(maxBatch)

	sizer.AdjustAfterCommit(changes[:2000], 50*time.Millisecond, 0) // so 4,000 rows take the 100 ms that the sizer aims at

	assert.Equal(t, sizer.CountFitting(changes[:4500]), 4500)
	assert.Equal(t, sizer.CountFitting(changes), 4000)
}
