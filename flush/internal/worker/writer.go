package worker

import (
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/guard"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/parents"
	"github.com/lockkeeper/lockkeeper/flush/internal/recheck"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/scan"
	"github.com/lockkeeper/lockkeeper/flush/internal/sink"
	"github.com/lockkeeper/lockkeeper/flush/internal/sizing"
	"github.com/lockkeeper/lockkeeper/flush/internal/take"
)

// A writer writes batches to the database, and keeps track of the changes that it couldn't write. It is not safe for
// concurrent use.
//
// Only the session's goroutine uses the writer. The reader may be running during a write, so the writer must never
// refer to it or to the session.
type writer struct {
	// Other goroutines use these at the same time.
	job      *job.Job
	tracker  *guard.Tracker   // has separate state for the reader and the writer
	scans    *scan.Runner     // nil unless the scans run in the background
	rechecks *recheck.Tracker // likewise
	twins    *twinIndexes     // change capture adds to them; see writer_shared_rows.go
	drops    *dropWatch       // notices a mapping that drops nearly everything
	discards *take.Discards

	// Transactions.
	sink            Sink
	trace           Trace
	commits         commitFilter   // selects the rows for Trace.Committed
	txNumber        int64          // the sequence number of the last transaction
	sizer           *sizing.Sizer  // adapts the size of batches and transactions to the database's speed
	turn            readersTurn    // the pause that is owed to the application's queries
	spareResults    []batch.Change // memory from the last batch, for the results of the next transaction
	suspectsTimeout bool           // a transaction may have hit a server timeout, and no pass has succeeded since

	// Changes that are waiting for a retry.
	waiting        *retry.WaitList
	requeuedAt     time.Time // when the waiting marks were last requeued
	waitingMarks   int       // how many marks have moved to Keys.Waiting since then
	hasLockedMarks bool      // some waiting marks belong to locked rows

	// parents finds out whether missing parent rows may still be inserted. It holds the reader's consumer, so the writer
	// must not call the methods that use it: Advance, HasWaiting, Held and OrderDelay.
	parents *parents.Searches

	// Changes that can't be written.
	pauser      *autoPauser          // pauses the mappings that can't be written
	parkLimiter *parkLimiter         // pauses a mapping that parks too many keys in one pass
	parkLog     parkLog              // rate-limits the log messages about parked keys
	dropped     map[*route.Route]int // how many values were dropped for lack of a row
	broken      map[string]bool      // mappings whose tables rejected all rows in this pass

	// mayParkLate means that an acknowledgment that parks an entry has failed, and could still reach Redis after that
	// entry has been written. It is never reset.
	mayParkLate bool
}

// newWriter returns a writer that shares the tracker, the twin indexes, the drop watch and the searches with its session.
func newWriter(
	cfg Config, tracker *guard.Tracker, twins *twinIndexes, drops *dropWatch,
	waiting *retry.WaitList, searches *parents.Searches, pauser *autoPauser,
) *writer {
	return &writer{
		job:      cfg.Job,
		tracker:  tracker,
		twins:    twins,
		drops:    drops,
		discards: cfg.Discards,

		sink:     cfg.Sink,
		trace:    cfg.Trace,
		txNumber: sink.FirstNumber(),
		sizer:    sizing.NewSizer(cfg.Job.Batch, maxBatchSize(cfg.Job.Routes), cfg.FixedBatchSize),

		waiting:    waiting,
		requeuedAt: time.Now(),
		parents:    searches,

		pauser:      pauser,
		parkLimiter: newParkLimiter(cfg.Job, pauser, cfg.MaxParked),
		dropped:     make(map[*route.Route]int),
		broken:      make(map[string]bool),
	}
}

// useScans tells the writer about the background scans. Call it before the first pass.
func (w *writer) useScans(scans *scan.Runner, rechecks *recheck.Tracker) {
	w.scans = scans
	w.rechecks = rechecks
}

// beginPass starts a pass. One that continues the work of the previous pass keeps its counts for the limit on parked
// keys.
func (w *writer) beginPass(continuesWork bool) {
	if !continuesWork {
		clear(w.parkLimiter.tallies)
	}
}

// endPass ends a pass whose result is err.
func (w *writer) endPass(err error) {
	if isFailure(err) {
		w.sizer.AdjustAfterFailedPass()
	}
	if err == nil {
		w.suspectsTimeout = false
	}
	w.waiting.ForgetAbandoned(time.Now())
	w.parkLog.rotate(w.job)
	clear(w.broken)
}

// batchSize returns how many changes the next batch should have. A write adjusts it.
func (w *writer) batchSize() int { return w.sizer.BatchSize() }

// owesTurnAfter reports whether the application's queries should get a turn after b, which is about to be written.
func (w *writer) owesTurnAfter(b *pendingBatch) bool { return w.turn.beginsAfter(b) }

// takeTurn returns the length of that turn, and resets it.
func (w *writer) takeTurn() time.Duration { return w.turn.take(w.job.Interval) }

// expectLateParking makes the writer unpark every entry that it writes from now on; see mayParkLate.
func (w *writer) expectLateParking() { w.mayParkLate = true }

// MaxBatch is the maximum number of dirty keys in a batch. It equals flush.MaxBatch.
const MaxBatch = 5000

// maxQueueBatch is the number of consumed entries per batch that fits the worker's memory budget of 100 MiB.
const maxQueueBatch = 12_000

// maxBatchSize returns the size up to which batches may grow. A job that only consumes queues gets the higher limit,
// because plain inserts lock none of the application's rows.
func maxBatchSize(routes route.Routes) int {
	isQueue := func(r *route.Route) bool { return r.Take && !r.IsCustom() && r.Table.Write == dialect.Insert }
	if lists.Every(routes, isQueue) {
		return maxQueueBatch
	}
	return MaxBatch
}
