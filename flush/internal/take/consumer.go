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
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// To take items means to move them from their keys into a staged batch in Redis, which is dropped once the database has
// them. Each slot lists its staged batches in a staging log, and has a position in the database, which says how far
// they are written. A term is one worker's time as the active process. A route is a mapping, and its family is the
// mappings that share its keys. A new generation begins whenever a loss is accepted.
//
// A Task asks for the items of some keys of one mapping. Submit puts it into the inbox, and AcceptTasks among the tasks. Fill
// then gives the tasks steps in turn. A step chooses what to take from the keys (the picks), takes that, and reports the keys
// that can't be taken (the misfits). Ack ends the task once the batch with its last items is written.
//
// The consumer takes only while it is in sync, which means that it knows the positions and the staging logs. Whatever puts
// that in doubt calls markOutOfSync, and a later Fill reads both again (staging_logs.go).

// A Consumer does the read and the acknowledgement of one term for mappings with Take. One goroutine at a time may use
// it, and any may call Submit.
type Consumer struct {
	job       *job.Job
	db        Database
	epoch     int64
	handle    MismatchHandler
	inspector Inspector

	mu    sync.Mutex
	inbox []*Task

	tasks   []*Task
	paused  map[string]bool // the mappings that were seen paused in this pass
	checked map[string]bool // those that have passed their checks since their last pause

	// reported has the keys that are parked because they can't be taken. Each is unparked once it can be. The value says
	// whether this worker has parked it: a key of another worker is reported once more.
	reported map[string]bool

	slowChecks map[string]slowCheck
	budgets    map[*route.Route]*source.Budget
	inFlight   int   // batches with taken items that are not acknowledged
	lastID     int64 // of an item

	conversions sync.WaitGroup

	stagingLogs
	retries     retryList
	listing     listing
	lastRequest string    // ledger.Control.LastRequest when the requests were read
	nextSync    time.Time // see SyncInterval
}

// A TakenBatch is what a batch has from the consumer, beside rows.
type TakenBatch struct {
	HasWork   bool // the consumer has made progress, or has more to do
	HasSynced bool // all entries that wait come again, before any newer one
	Items     int
	Requests  []ledger.Request
	Retries   []*batch.Retry   // of the items that the batch has parked
	Parks     []batch.Parking  // of the same items, unless they only wait for their rows
	Faults    map[string]error // why mappings have to be paused, by their names
	Reports   []batch.Parking  // of keys that can't be taken
	Mended    []string         // the keys of earlier Reports that can be taken now

	retried   int // entries that the database has refused before
	retriedAt time.Time

	bytes         int
	stagedBatches map[int]ledger.StagedID // the newest one of each slot
	finished      []*Task
}

// A batchBuilder is a batch while the consumer adds to it.
type batchBuilder struct {
	*batch.Batch
	*TakenBatch
	isSweeping bool            // an operator's request for all entries is not done
	isSlow     map[string]bool // these mappings stay unready for the whole batch, so that no entry passes an older one
}

// SyncInterval is how often a consumer compares Redis with the database without a cause. No request fails if a
// failover loses the copy of a parked entry, or if the database of an idle job is restored.
const SyncInterval = 30 * time.Second

// NewConsumer returns the consumer of the term with this epoch.
func NewConsumer(j *job.Job, db Database, epoch int64, handle MismatchHandler, inspector Inspector) *Consumer {
	return &Consumer{
		job: j, db: db, epoch: epoch, handle: handle, inspector: inspector, stagingLogs: stagingLogs{open: make(map[int]bool)},
		paused: make(map[string]bool), checked: make(map[string]bool), reported: make(map[string]bool),
		retries:    retryList{byID: make(map[int64]*batch.Retry), inBatch: make(map[int64]bool), heldUp: make(map[string]bool)},
		slowChecks: make(map[string]slowCheck), budgets: make(map[*route.Route]*source.Budget),
	}
}

// IsHalted reports whether Redis or the database has gone back in time, so that nothing is taken.
func (c *Consumer) IsHalted() bool { return !c.haltedAt.IsZero() }

// ForgetReport lets a key that can't be taken be parked again.
func (c *Consumer) ForgetReport(key string) { delete(c.reported, key) }

// SynchronizeSoon makes the next Fill compare Redis with the database.
func (c *Consumer) SynchronizeSoon() { c.nextSync = time.Time{} }

// EndPass forgets the batches that a failed pass has left. Their staged batches are found again.
func (c *Consumer) EndPass(hasFailed bool) {
	clear(c.paused)
	if hasFailed || c.inFlight > 0 {
		c.markOutOfSync()
		c.inFlight = 0
	}
	for _, task := range c.tasks {
		task.isInBatch = false
	}
	c.retries.forgetBatches()
}

// Fill adds taken items to a batch: those of staged batches that were left behind, or else parked ones that are tried
// again, or else new ones.
func (c *Consumer) Fill(ctx context.Context, to *batch.Batch, taken *TakenBatch) (err error) {
	b := &batchBuilder{Batch: to, TakenBatch: taken, isSlow: make(map[string]bool)}
	for name := range b.Control.Pauses() {
		c.paused[name], c.checked[name] = true, false
	}
	c.lastID = max(c.lastID, b.Control.ReadAt().UnixMicro())
	b.stagedBatches, b.Faults = make(map[int]ledger.StagedID), make(map[string]error)
	c.submitMarked(b)
	c.probeStagingLogs(ctx)
	isUpToDate := c.isInSync && c.lastRequest == b.Control.LastRequest() && time.Now().Before(c.nextSync)
	switch {
	case isUpToDate: // no need to compare Redis with the database
	case c.inFlight > 0: // the database's answers would be outdated at once
		b.HasWork = true
		return nil
	default:
		err = c.synchronize(ctx, b)
	}
	if err == nil && c.isInSync && b.Items == 0 {
		err = c.addRetries(ctx, b)
		if err == nil && len(b.Requests) == 0 && !b.isSweeping {
			err = c.runTasks(ctx, b)
		}
	}
	if b.Items > 0 {
		c.admitTaken(b.Rows[len(b.Rows)-b.Items:])
		c.inFlight++
		b.HasWork = true
	}
	if err != nil {
		c.markOutOfSync()
	}
	return err
}

func (c *Consumer) isPaused(r *route.Route) bool {
	return slices.ContainsFunc(r.Family, func(r *route.Route) bool { return c.paused[r.Name] })
}

func (c *Consumer) isHeldUp(r *route.Route) bool {
	return slices.ContainsFunc(r.Family, func(r *route.Route) bool {
		return c.retries.heldUp[r.Name] || time.Now().Before(c.slowChecks[r.Name].notBefore)
	})
}

// Ack drops the staged batches of a written batch, and ends its requests and tasks. broken has the mappings whose tables have
// refused all rows. Operators learn of the entries that wait before their staged batches go.
func (c *Consumer) Ack(ctx context.Context, r *TakenBatch, broken map[string]bool) error {
	if err := c.listBatch(ctx, r); err != nil {
		return err
	}
	c.retries.settle(r, time.Now())
	if err := c.recordCount(ctx); err != nil {
		return err
	}
	slots := slices.SortedFunc(maps.Keys(r.stagedBatches), compareSpread)
	written := lists.Map(slots, func(slot int) ledger.StagedRef { return ledger.StagedRef{Slot: slot, ID: r.stagedBatches[slot]} })
	stagingLogs, err := c.job.Ledger.DropStaged(ctx, written)
	if err != nil {
		return err
	}
	for i, slot := range slots {
		isDrained := c.isInSync && len(stagingLogs[i]) == 1 && stagingLogs[i][0] == c.newest[slot] // the newest batch is dropped
		if isDrained {
			delete(c.open, slot)
		}
	}
	if err := c.job.Ledger.RemoveRequests(ctx, r.Requests); err != nil {
		return err
	}
	for name := range broken {
		c.paused[name], c.checked[name] = true, false
	}
	for _, task := range r.finished {
		c.tasks = slices.DeleteFunc(c.tasks, func(other *Task) bool { return other == task })
		close(task.Done)
	}
	if r.Items > 0 {
		c.inFlight--
	}
	return nil
}
