package take

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// A Consumer reads and acknowledges the entries of take mappings during one epoch. Only Submit is safe for concurrent use.
type Consumer struct {
	job        *job.Job
	db         Database
	epoch      int64
	onMismatch MismatchHandler
	inspector  Inspector

	mu    sync.Mutex
	inbox []*Task // submitted tasks that aren't queued yet; guarded by mu

	tasks   []*Task
	paused  map[string]bool // mappings that were seen paused during this pass
	checked map[string]bool // mappings that have passed their checks since they were last paused

	// reported has the Redis keys that are parked because they can't be consumed. Each is unparked once it can be.
	reported map[string]reporter

	slowChecks map[string]slowCheck // by mapping
	budgets    map[*route.Route]*source.Budget
	inFlight   int   // unacknowledged batches that have consumed entries
	lastID     int64 // the highest entry ID so far

	conversions sync.WaitGroup // the goroutines that convert staged entries to rows

	logs        stagingLogs
	retries     *retry.Queue
	sweeps      []*sweep
	listing     listing
	lastRequest string    // identifies the latest operator request that the consumer has read
	nextSync    time.Time // when to compare Redis with the database again
}

// A reporter is the worker that parked a Redis key. Each worker reports a key once.
type reporter int

const (
	earlierWorker reporter = iota
	thisWorker
)

// A TakenBatch holds the consumer's bookkeeping for one batch, from Fill until Ack. The rows are in the batch.Batch.
type TakenBatch struct {
	HasWork   bool             // the consumer made progress or has more to do
	HasSynced bool             // all waiting entries will be retried before any newer entry
	Items     int              // how many of the batch's last rows are consumed entries
	Requests  []ledger.Request // the retries and drops that the batch carries out
	Retries   retry.Plan
	Parks     []batch.Parking  // the entries that the batch parked, except those that count as backlog
	Faults    map[string]error // mappings to pause, with the reasons
	Reports   []batch.Parking  // Redis keys that can't be consumed
	Resolved  []string         // previously reported keys that can now be consumed

	bytes         int
	stagedBatches map[int]ledger.StagedID // the newest staged batch in each hash slot
	finished      []*Task                 // the tasks that Ack completes
}

// A batchBuilder is a batch that the consumer is filling.
type batchBuilder struct {
	*batch.Batch
	taken    *TakenBatch
	sweeping bool // a sweep is in progress

	// unready has the mappings whose check timed out. They are skipped for the rest of the batch, so that no
	// entry overtakes an older one.
	unready map[string]bool
}

func (b *batchBuilder) isFull() bool {
	const maxStagedBytes = batch.MaxBytes / 4
	return b.taken.Items >= b.Size || b.taken.bytes >= maxStagedBytes
}

func (b *batchBuilder) lastRows(n int) []batch.Row { return b.Rows[len(b.Rows)-n:] }

// SyncInterval is how often a consumer routinely compares Redis with the database. Nothing else would reveal that a
// failover lost the copy of a parked entry, or that an idle job's database was restored.
const SyncInterval = 30 * time.Second

// NewConsumer returns the consumer for an epoch.
func NewConsumer(j *job.Job, db Database, epoch int64, onMismatch MismatchHandler, inspector Inspector) *Consumer {
	return &Consumer{
		job:        j,
		db:         db,
		epoch:      epoch,
		onMismatch: onMismatch,
		inspector:  inspector,
		paused:     make(map[string]bool),
		checked:    make(map[string]bool),
		reported:   make(map[string]reporter),
		slowChecks: make(map[string]slowCheck),
		budgets:    make(map[*route.Route]*source.Budget),
		logs:       stagingLogs{open: make(map[int]bool)},
		retries:    retry.NewQueue(),
	}
}

// IsHalted reports whether the consumer has stopped because Redis or the database was restored from an older snapshot.
func (c *Consumer) IsHalted() bool { return !c.logs.haltedAt.IsZero() }

// ForgetReport allows a Redis key that can't be consumed to be parked again.
func (c *Consumer) ForgetReport(key string) { delete(c.reported, key) }

// SynchronizeSoon makes the next Fill compare Redis with the database.
func (c *Consumer) SynchronizeSoon() { c.nextSync = time.Time{} }

// EndPass abandons any unacknowledged batches. The next Fill recovers their entries from the staging logs.
func (c *Consumer) EndPass(hasFailed bool) {
	clear(c.paused)
	if hasFailed || c.inFlight > 0 {
		c.logs.markOutOfSync()
		c.inFlight = 0
	}
	for _, task := range c.tasks {
		task.isInBatch = false
	}
	for _, s := range c.sweeps {
		s.done = false
	}
	c.retries.AbandonBatches()
}

// Fill adds consumed entries to a batch. It uses the first of these sources that has any: leftover staged batches,
// parked entries that are due for a retry, and new entries.
func (c *Consumer) Fill(ctx context.Context, to *batch.Batch, taken *TakenBatch) error {
	b := &batchBuilder{Batch: to, taken: taken, unready: make(map[string]bool)}
	b.taken.stagedBatches = make(map[int]ledger.StagedID)
	b.taken.Faults = make(map[string]error)
	for name := range b.Control.Pauses() {
		c.notePaused(name)
	}
	c.lastID = max(c.lastID, b.Control.ReadAt().UnixMicro())
	c.submitMarked(b)
	c.probeStagingLogs(ctx)

	defer c.markInFlight(b) // entries may have been added before an error
	if err := c.addEntries(ctx, b); err != nil {
		c.logs.markOutOfSync()
		return err
	}
	return nil
}

func (c *Consumer) addEntries(ctx context.Context, b *batchBuilder) error {
	if c.needsSync(b.Control) {
		if c.inFlight > 0 { // wait, because that batch is about to move the checkpoints
			b.taken.HasWork = true
			return nil
		}
		if err := c.synchronize(ctx, b); err != nil {
			return err
		}
	}
	hasLeftovers := b.taken.Items > 0
	if !c.logs.isInSync || hasLeftovers {
		return nil
	}
	if err := c.addRetries(ctx, b); err != nil {
		return err
	}
	if len(b.taken.Requests) > 0 || b.sweeping {
		return nil
	}
	return c.runTasks(ctx, b)
}

func (c *Consumer) needsSync(control ledger.Control) bool {
	hasNewRequests := c.lastRequest != control.LastRequest()
	return !c.logs.isInSync || hasNewRequests || !time.Now().Before(c.nextSync)
}

// markInFlight shows a batch's consumed entries to the inspector, and counts the batch until Ack.
func (c *Consumer) markInFlight(b *batchBuilder) {
	if b.taken.Items == 0 {
		return
	}
	c.admitTaken(b.lastRows(b.taken.Items))
	c.inFlight++
	b.taken.HasWork = true
}

// notePaused records that a mapping is paused, and must be checked again when it resumes.
func (c *Consumer) notePaused(mapping string) {
	c.paused[mapping] = true
	c.checked[mapping] = false
}

// isPaused reports whether r, or another mapping of the same Redis keys, is paused.
func (c *Consumer) isPaused(r *route.Route) bool {
	return slices.ContainsFunc(r.Family, func(r *route.Route) bool { return c.paused[r.Name] })
}

// isHeldUp reports whether new entries should stay in Redis for now, because they would only have to wait.
func (c *Consumer) isHeldUp(r *route.Route) bool {
	return slices.ContainsFunc(r.Family, func(r *route.Route) bool {
		return c.retries.Blocks(r.Name) || time.Now().Before(c.slowChecks[r.Name].notBefore)
	})
}

// Ack drops the staged batches of a written batch, and completes its requests and tasks. broken has the mappings whose
// tables reject every row.
func (c *Consumer) Ack(ctx context.Context, taken *TakenBatch, broken map[string]bool) error {
	// Publish the parked and waiting entries before dropping their staged batches, so operators never lose sight of them.
	if err := c.listBatch(ctx, taken); err != nil {
		return err
	}
	c.settleRetries(taken)
	if err := c.recordCount(ctx); err != nil {
		return err
	}
	if err := c.dropStaged(ctx, taken.stagedBatches); err != nil {
		return err
	}
	if err := c.job.Ledger.RemoveRequests(ctx, taken.Requests); err != nil {
		return err
	}
	for name := range broken {
		c.notePaused(name)
	}
	for _, task := range taken.finished {
		c.tasks = slices.DeleteFunc(c.tasks, func(other *Task) bool { return other == task })
		close(task.Done)
	}
	if taken.Items > 0 {
		c.inFlight--
	}
	return nil
}

// dropStaged drops each hash slot's staged batches up to the written one, and closes the slots that have none left.
func (c *Consumer) dropStaged(ctx context.Context, written map[int]ledger.StagedID) error {
	slots := slices.SortedFunc(maps.Keys(written), compareSpread)
	refs := make([]ledger.StagedRef, len(slots))
	for i, slot := range slots {
		refs[i] = ledger.StagedRef{Slot: slot, ID: written[slot]}
	}
	logs, err := c.job.Ledger.DropStaged(ctx, refs)
	if err != nil {
		return err
	}
	for i, slot := range slots {
		if c.logs.isInSync && !logs[i].HasBatches() && logs[i].Newest() == c.logs.newest[slot] {
			delete(c.logs.open, slot)
		}
	}
	return nil
}
