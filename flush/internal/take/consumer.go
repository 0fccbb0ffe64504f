package take

import (
	"slices"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// A Consumer reads and acknowledges the entries of take mappings during one epoch. Only Submit is safe for
// concurrent use.
type Consumer struct {
	job        *job.Job
	db         Database
	epoch      int64
	onMismatch MismatchHandler // decides whether to halt if staging logs and checkpoints disagree
	inspector  Inspector       // examines entries before a new or edited mapping writes them

	mu    sync.Mutex
	inbox []*Task // submitted tasks that aren't queued yet; guarded by mu

	// Staging new entries.
	tasks       []*Task
	budgets     map[*route.Route]*source.Budget // sizes each mapping's pipelines to limit the bytes in their replies
	conversions sync.WaitGroup                  // the goroutines that convert staged entries to rows
	inFlight    int                             // unacknowledged batches that have consumed entries
	lastID      int64                           // the highest entry ID so far

	// Which mappings may be consumed, by name. Each must first pass checks of its table, of Redis's eviction
	// settings and of the permission to run WAIT (findFault).
	paused     map[string]bool      // seen paused during this pass
	checked    map[string]bool      // passed their checks since they were last paused
	slowChecks map[string]slowCheck // their last check timed out

	// Keeping Redis and the database in agreement.
	logs     stagingLogs
	halt     haltState
	nextSync time.Time // when to compare Redis with the database again

	// Parked entries and Redis keys.
	retries     *retry.Queue
	sweeps      []*sweep
	listing     listing             // which parked entries have a copy in Redis for operators to see
	lastRequest string              // identifies the latest operator request that the consumer has read
	reported    map[string]reporter // the Redis keys that are parked because they can't be consumed
}

// SyncInterval is how often a consumer routinely compares Redis with the database. Nothing else would reveal
// that a failover lost the copy of a parked entry, or that an idle job's database was restored.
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

// IsHalted reports whether the consumer has stopped because Redis or the database was restored from an older
// snapshot.
func (c *Consumer) IsHalted() bool { return c.halt.isActive }

// SynchronizeSoon makes the next Fill compare Redis with the database.
func (c *Consumer) SynchronizeSoon() { c.nextSync = time.Time{} }

// EndPass abandons any unacknowledged batches. The next Fill recovers their entries from the staging logs.
func (c *Consumer) EndPass(hasFailed bool) {
	clear(c.paused)
	if hasFailed || c.inFlight > 0 {
		c.logs.markOutOfSync()
		c.inFlight = 0
	}
	if hasFailed {
		c.forgetNotedLengths()
	}

	// Ack removes completed tasks and sweeps. Any that remain and count on a batch to complete them must run
	// again, because that batch will never be acknowledged.
	for _, task := range c.tasks {
		task.isInBatch = false
	}
	for _, s := range c.sweeps {
		s.awaitsAck = false
	}
	c.retries.AbandonBatches()
}

// markPaused records that a mapping is paused, and must be checked again when it resumes.
func (c *Consumer) markPaused(mapping string) {
	c.paused[mapping] = true
	c.checked[mapping] = false
}

// isPaused reports whether r, or another mapping of the same Redis keys, is paused.
func (c *Consumer) isPaused(r *route.Route) bool {
	return slices.ContainsFunc(r.Family, func(member *route.Route) bool { return c.paused[member.Name] })
}

// mustWait reports whether new entries should stay in Redis for now, because they would only have to wait:
// either behind entries in the retry queue, or for a table whose check timed out.
func (c *Consumer) mustWait(r *route.Route) bool {
	return slices.ContainsFunc(r.Family, func(member *route.Route) bool {
		return c.retries.MustWait(member.Name) || c.slowChecks[member.Name].isBackingOff()
	})
}
