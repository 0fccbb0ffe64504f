package take

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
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

// Submit adds a task.
func (c *Consumer) Submit(task *Task) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.inbox = append(c.inbox, task)
}

// AcceptTasks is called before the hash control is read, so that a task comes after all earlier requests of operators.
func (c *Consumer) AcceptTasks() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.tasks, c.inbox = append(c.tasks, c.inbox...), nil
	c.tasks = slices.DeleteFunc(c.tasks, func(task *Task) bool { return task.isWithdrawn.Load() })
}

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

// maxTasks limits the tasks for marked keys. Further keys keep their marks.
const maxTasks = 16

// submitMarked makes tasks of marked keys. The batch removes their marks, because a new term begins with a scan.
func (c *Consumer) submitMarked(b *batchBuilder) {
	for _, r := range c.job.Routes {
		keys := b.MarksToTake[r]
		if len(keys) == 0 {
			continue
		}
		tasks := len(slices.DeleteFunc(slices.Clone(c.tasks), func(task *Task) bool { return task.Route != r }))
		switch {
		case tasks < maxTasks:
			c.Submit(NewTask(r, batch.KeyNames(keys)))
		case c.isInSync && !c.isPaused(r) && !c.isHeldUp(r):
			b.Postpone(keys)
			delete(b.MarksToTake, r)
		default: // the marks wait apart, so that they do not hold up those of other mappings
			for _, key := range keys {
				b.DeferMark(c.job.Keys.Waiting, key.Mark)
			}
			delete(b.MarksToTake, r)
		}
		for _, key := range keys {
			delete(c.reported, key.Key)
		}
		b.HasWork = true
	}
}

func (c *Consumer) isPaused(r *route.Route) bool {
	return slices.ContainsFunc(r.Family, func(r *route.Route) bool { return c.paused[r.Name] })
}

func (c *Consumer) isHeldUp(r *route.Route) bool {
	return slices.ContainsFunc(r.Family, func(r *route.Route) bool {
		return c.retries.heldUp[r.Name] || time.Now().Before(c.slowChecks[r.Name].notBefore)
	})
}

// A slowCheck is a check of a mapping that was given up, so that the other mappings go on while its table is locked.
type slowCheck struct {
	patience  time.Duration
	notBefore time.Time
}

const firstPatience = 2 * time.Second

// isReady reports whether items of a mapping may be taken and written. If a check fails, the batch pauses the mapping.
func (c *Consumer) isReady(ctx context.Context, b *batchBuilder, r *route.Route) (bool, error) {
	for _, r := range r.Family {
		if c.checked[r.Name] || c.isPaused(r) {
			continue
		}
		slow := c.slowChecks[r.Name]
		if b.isSlow[r.Name] || time.Now().Before(slow.notBefore) {
			b.isSlow[r.Name] = true
			return false, nil
		}
		patience := min(max(firstPatience, 2*slow.patience), job.WriteTimeout)
		fault, err := findFault(ctx, c.job, c.db, r, patience)
		if errors.Is(err, errCheckIsSlow) {
			delay := 4 * slow.patience // 0 after the first slow check, so the next batch tries again at once
			c.slowChecks[r.Name] = slowCheck{patience, time.Now().Add(delay)}
			b.isSlow[r.Name] = true
			return false, nil
		}
		if err != nil {
			return false, err
		}
		delete(c.slowChecks, r.Name)
		c.checked[r.Name] = fault == nil
		if fault != nil {
			c.pauseMapping(b, r, fault)
		}
	}
	return !c.isPaused(r), nil
}

func (c *Consumer) pauseMapping(b *batchBuilder, r *route.Route, fault error) {
	c.paused[r.Name], b.Faults[r.Name], b.HasWork = true, fault, true
}

// maxTakeSteps is how many rounds of requests fill one batch.
const maxTakeSteps = 32

// runTasks takes items until the batch is full.
func (c *Consumer) runTasks(ctx context.Context, b *batchBuilder) error {
	defer c.conversions.Wait()
	for steps := 0; steps < maxTakeSteps && c.isInSync && b.Items < b.Size && b.bytes < batch.MaxBytes/4; steps++ {
		task := c.nextTask()
		if task == nil {
			break
		}
		b.HasWork = true
		switch err := c.stepTask(ctx, b, task); {
		case source.IsRefusal(err): // other mappings go on
			c.markOutOfSync()
			c.pauseMapping(b, task.Route, fmt.Errorf("%w; take needs the commands %s", err, listCommands(task.Route.Mapper)))
		case err != nil:
			return err
		}
		if task.isDone() && c.isInSync && !c.isPaused(task.Route) {
			c.finishTask(b, task)
		}
	}
	return nil
}

// nextTask returns the task whose turn it is, or nil. One that a command waits for gets the turns of its mapping's other tasks.
func (c *Consumer) nextTask() *Task {
	i := slices.IndexFunc(c.tasks, func(task *Task) bool { return !task.isInBatch && !c.isPaused(task.Route) && !c.isHeldUp(task.Route) })
	if i < 0 {
		return nil
	}
	task := c.tasks[i]
	c.tasks = append(slices.Delete(c.tasks, i, i+1), task)
	awaited := slices.IndexFunc(c.tasks, func(other *Task) bool { return other.IsAwaited && !other.isInBatch && other.Route == task.Route })
	if awaited < 0 || task.IsAwaited {
		return task
	}
	return c.tasks[awaited]
}

// finishTask lets the batch end a task, and unpark the keys that could be taken this time.
func (c *Consumer) finishTask(b *batchBuilder, task *Task) {
	task.isInBatch = true
	b.finished = append(b.finished, task)
	for _, key := range slices.Sorted(maps.Keys(c.reported)) {
		if task.hasTaken(key) {
			b.Mended = append(b.Mended, key)
			delete(c.reported, key)
		}
	}
}

func (c *Consumer) stepTask(ctx context.Context, b *batchBuilder, task *Task) error {
	if isReady, err := c.isReady(ctx, b, task.Route); !isReady {
		return err
	}
	if task.ChecksStagingLogs {
		err := c.compareAllStagingLogs(ctx)
		task.ChecksStagingLogs = err != nil // after an error, the next step tries again
		c.markOutOfSync()                   // the next batch also looks at the database
		return err
	}
	if !c.admitTask(ctx, task) {
		return nil
	}
	task.groupBySlot(c.job.Redis.SlotOf)
	if len(task.picks) == 0 && len(task.unread.Keys) > 0 {
		task.unread.Pages.MaxItems = b.Size
		pages, err := task.unread.NextPages(ctx, c.job.Redis)
		if err != nil {
			return err
		}
		task.pickNames(pages)
	}
	err := c.takePicks(ctx, b, task)
	for _, p := range task.misfits {
		if !c.reported[p.Mark.Key] && len(c.reported) < maxReportedKeys {
			c.reported[p.Mark.Key], b.Reports = true, append(b.Reports, p)
		}
	}
	// Record that the mapping's patterns have matched something, so that empty keys are not taken for a wrong pattern later.
	if r := task.Route; err == nil && task.Found+task.Idle > 0 && !b.Control.HasFit(r.Name, r.Patterns) {
		_ = c.job.Ledger.RecordFit(ctx, r.Name, r.Patterns) // after an error, the next step tries again
	}
	return err
}

// maxReportedKeys is how many keys that can't be taken a term parks.
const maxReportedKeys = 1000

// takePicks takes one staged batch, or on a cluster one in each of several slots.
func (c *Consumer) takePicks(ctx context.Context, b *batchBuilder, task *Task) error {
	j := c.job
	budget := cmp.Or(c.budgets[task.Route], &source.Budget{})
	c.budgets[task.Route] = budget
	takes := task.nextTakes(j.Redis.SlotOf, min(source.MaxItems, b.Size-b.Items), budget.Width())
	if len(takes) == 0 {
		return nil
	}
	for _, take := range takes {
		take.After, take.Generation, take.Now = c.newestOf(take.Slot), b.Control.Generation(), b.Control.ReadAt()
		take.Written, c.open[take.Slot] = cmp.Or(c.positions[take.Slot].StagedID, ledger.NoStagedBatch), true
	}
	results, err := j.Ledger.StageBatches(ctx, takes, budget)
	if err != nil {
		return err
	}
	first := len(b.Rows)
	for i := range results {
		taken := &results[i]
		if taken.IsOutdated {
			c.markOutOfSync()
		}
		b.bytes += taken.Bytes
		c.addStaged(b, task.Route, takes[i].Slot, taken.ID, taken.Items)
		if taken.Lagging != nil {
			j.WarnOnce(task.Route.Name, "a stream keeps many written entries for another consumer group; if that group is no longer used, remove it with XGROUP DESTROY",
				"key", taken.Lagging.Stream, "group", taken.Lagging.Group)
		}
	}
	added := b.Rows[first:]
	if slices.ContainsFunc(task.Route.Family, func(r *route.Route) bool { return r.HasPath }) {
		convertTaken(added)
	} else {
		c.conversions.Go(func() { convertTaken(added) }) // beside the next take, which is worth a fifth of a queue's rate
	}
	task.advance(takes, results)
	countDown(c.tasks, results)
	return nil
}

// addStaged adds empty rows for the last items of a staged batch, and returns them. r is nil if their mapping is not known.
func (c *Consumer) addStaged(b *batchBuilder, r *route.Route, slot int, id ledger.StagedID, items []rows.Item) []batch.Row {
	if len(items) == 0 {
		return nil
	}
	taken, from := make([]batch.Taken, len(items)), c.positions[slot]
	b.Rows = slices.Grow(b.Rows, len(items))
	for i := range items {
		c.lastID++
		taken[i] = batch.Taken{ID: c.lastID, Slot: slot, From: from, To: batch.Position{StagedID: id, Left: len(items) - 1 - i}}
		from = taken[i].To
		c.addTaken(b, r, &items[i], &taken[i])
	}
	c.positions[slot], c.newest[slot], b.stagedBatches[slot] = from, id, id
	return b.Rows[len(b.Rows)-len(items):]
}

// addTaken adds an empty row for a taken item.
func (c *Consumer) addTaken(b *batchBuilder, r *route.Route, it *rows.Item, taken *batch.Taken) {
	if r == nil {
		r, _ = c.job.Routes.Match(it.Key)
	}
	row := batch.Row{Route: route.Unmapped, Mark: ledger.Mark{Key: it.Key}, Item: it}
	if r != nil && r.Take {
		if len(r.Family) > 1 {
			r, _ = r.TakerOf(it.Name)
		}
		row = b.EmptyRow(r, row.Mark, it)
	}
	row.Taken = taken
	b.Rows = append(b.Rows, row)
	b.Items++
}

// convertTaken gives the rows of taken items their values, or a reason to park them. Without Route.HasPath, it changes
// only what the rows point to, so they can be copied meanwhile.
func convertTaken(list []batch.Row) {
	for i := range list {
		row, bad := &list[i], errUnmapped
		if row.Route != route.Unmapped {
			bad = row.Convert(row.Item, nil)
		}
		if bad != nil && row.IsForTable() {
			row.Refuse(bad)
		}
	}
}

var errUnmapped = &rows.BadValue{Reason: "no mapping with take fits this key"}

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
