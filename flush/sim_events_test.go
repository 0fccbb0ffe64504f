package flush

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// This simulation mixes faults with random operational events, for mirrors, take mappings and jobs that have both:
//
//   - Redis: A restart with all data, from a snapshot, or from an append-only file that is missing recent writes. A
//     failover that is planned, loses recent writes or promotes a stale replica. FLUSHDB.
//   - Database: An outage, an in-place restore, a failover that keeps or loses recent commits, a migration with
//     --adopt-database, a worker connected to a clone.
//   - Deploy: Adding or removing take or merge: add, a second mapping for a table, an unrelated config change, a
//     wrong key with no_row: drop, a renamed job, two jobs sharing Redis keys.
//
// A simulated operator can arrive at any time and act on the output of flush status. The invariants are:
//
//   - No row reverts to an older value or is double-counted until the operator accepts it. The exception is writes
//     lost in an ordinary failover, which status must report.
//   - Nothing is written to a clone, and no job halts without cause.
//   - The first recovery option that status offers never discards newer writes. Any other option that does must say
//     so.
//   - The rows are correct after the operator clears the halt.
//
// The simulated Redis is a single server. No run loses data in both Redis and the database, or combines FLUSHDB with
// a clone or with a config change that reinterprets Redis keys.

// The operational events, as they appear in the trace.
const (
	redisRestarts    = "Redis restarts"
	powerFailure     = "Redis loses power"
	redisRestored    = "Redis is restored"
	redisFlushed     = "FLUSHDB"
	plannedFailover  = "Redis switches over"
	ordinaryFailover = "Redis fails over"
	staleFailover    = "Redis fails over to a stale replica"

	databaseOutage   = "database is down"
	marksPileUp      = "database is down while marks pile up"
	databaseRestored = "database is restored"
	databaseFailover = "database fails over"
	laggingFailover  = "database fails over to a lagging replica"
	databaseMigrated = "database is migrated"
	workerOnClone    = "worker connects to a clone"

	unrelatedEdit = "unrelated mapping is added or removed"
	secondMapping = "table gets a second mapping"
	takeAdded     = "take is added"
	takeRemoved   = "take is removed"
	addRemoved    = "merge: add is removed"
	wrongKey      = "wrong primary key is deployed"
	jobRenamed    = "job is renamed"
	secondJob     = "second job starts"
)

var (
	redisLossEvents = []string{powerFailure, redisRestored, redisFlushed, ordinaryFailover, staleFailover}

	mirrorEvents = append([]string{
		redisRestarts, plannedFailover, databaseOutage, databaseRestored, databaseFailover, laggingFailover,
		workerOnClone, databaseMigrated, unrelatedEdit, secondMapping,
	}, redisLossEvents...)

	takeEvents = append([]string{
		takeAdded, takeRemoved, addRemoved, wrongKey, jobRenamed, secondJob, marksPileUp,
	}, mirrorEvents...)
)

// incompatibleEvents lists the events that never occur in the same run.
var incompatibleEvents = map[string][]string{
	// If both servers are rolled back, neither may have evidence of the other's loss.
	databaseRestored: redisLossEvents,
	// Also, after a migration, a lagging replica could be an old clone.
	laggingFailover: append([]string{databaseMigrated}, redisLossEvents...),
	// Redis starts from either its append-only file or its snapshot.
	powerFailure: {redisRestored},
	// Only Redis records how the keys were interpreted, and where the database is.
	redisFlushed: {takeAdded, takeRemoved, addRemoved, secondMapping, workerOnClone, databaseMigrated},
	// The second job has no operator and no backup.
	jobRenamed: append([]string{databaseRestored, laggingFailover, databaseMigrated}, redisLossEvents...),
	secondJob:  append([]string{databaseRestored, laggingFailover, databaseMigrated}, redisLossEvents...),
	// Real change capture scans when its subscription breaks, but the simulation has no subscription.
	marksPileUp: redisLossEvents,
}

// eventState tracks a run's backups, losses and deploys.
type eventState struct {
	kinds []string // the events that can occur; nil if the run has only faults

	snapshot         *redisCopy
	losses           []*redisLoss
	committedValues  []committedValue
	newestPosition   flushstate.RedisPosition // the newest that a worker has received from Redis
	positionAtSwitch flushstate.RedisPosition // newestPosition when the current primary took over

	backup           *dbBackup
	databaseServers  int      // how many have been created
	committedBatches []string // for each commit that advanced the job's position, the ID of the staged batch

	config, previousConfig []Mapping
	wasEdited              bool
	pausedAtFence          map[string]uint64 // by table: world.lastFence when the operator paused it
	cloneWorker            *process
	otherJob               *process
	otherAdmin             *Engine
	isRenamed              bool // only the other job is running

	mayHalt  bool // Redis has lost more than an ordinary failover would, and the operator hasn't accepted that
	mayPause bool // a config change or another job has reinterpreted the keys
}

func (e *eventState) enabled() bool { return e.kinds != nil }

func (e *eventState) has(kind string) bool { return slices.Contains(e.kinds, kind) }

// drawEventKinds picks only a few compatible events, so that each occurs often enough to interact with the others.
func drawEventKinds(rng *rand.Rand, all []string) (kinds []string) {
	for _, i := range rng.Perm(len(all))[:1+rng.IntN(5)] {
		kind := all[i]
		conflicts := func(other string) bool {
			return slices.Contains(incompatibleEvents[kind], other) || slices.Contains(incompatibleEvents[other], kind)
		}
		if !slices.ContainsFunc(kinds, conflicts) {
			kinds = append(kinds, kind)
		}
	}
	return kinds
}

// newEventWorld adds random events to the mirror workload for even seeds, and to the take workload for odd ones.
func newEventWorld(seed uint64, bug injectedBug) *world {
	rng := rand.New(rand.NewPCG(seed, 4))
	if seed%2 == 0 {
		return newMirrorWorld(seed, bug).withEvents(drawEventKinds(rng, mirrorEvents))
	}

	views, hits, queue, seen := takeMappings()
	jobs := [][]Mapping{
		{views, hits, queue, seen}, {views, hits, queue}, {views, hits}, {views, seen}, {hits, seen}, {queue, seen},
	}
	return newTakeWorldWith(seed, bug, oneOf(rng, jobs...)).withEvents(drawEventKinds(rng, takeEvents))
}

// with enables the given events in every run.
func (f worldFactory) with(events ...string) worldFactory {
	return func(seed uint64, bug injectedBug) *world { return f(seed, bug).withEvents(events) }
}

// withEvents enables events, which replace the workload's own restores and config edits.
func (w *world) withEvents(kinds []string) *world {
	w.events.kinds = kinds
	w.events.config = w.admin.cfg.Mappings
	w.profile.edits, w.profile.flushes, w.profile.lossy = false, false, false
	if w.takes != nil {
		w.takes.mayRestore = false
	}

	w.replica = nil
	if w.events.has(ordinaryFailover) {
		w.replica = w.copyRedis()
	}
	return w
}

// beginEvents waits for a worker to become active, and makes the first backups.
func (w *world) beginEvents() {
	if !w.events.enabled() {
		return
	}
	for !slices.ContainsFunc(w.workers, func(p *process) bool { return p.isActive }) && !w.failed() {
		w.advance()
	}

	w.events.snapshot = w.copyRedis()
	w.replicate()
	w.backUpDatabase()
}

// maybeRunEvent occasionally runs an event, prepares for one, or recovers from one.
func (w *world) maybeRunEvent() {
	if !w.events.enabled() {
		return
	}

	switch roll := w.rng.IntN(300); {
	case roll < 6:
		w.runEvent(oneOf(w.rng, w.events.kinds...))
	case roll == 6:
		w.events.snapshot = w.copyRedis()
	case roll == 7:
		w.backUpDatabase()
	case roll < 11:
		w.replicate()
	case roll < 13:
		w.recoverFromHalt()
	case roll < 15:
		w.runFor(job.CheckInterval / 2)
	case roll < 19 && w.events.has(staleFailover):
		w.runFor(tick)
		w.log(noActor, "minutes pass", nil)
		w.now += 4 * flushstate.FailoverLoss.Microseconds()
	case roll < 30:
		w.db.isDown = false
	}
}

func (w *world) runEvent(kind string) {
	switch kind {
	case redisRestarts:
		w.restartRedis()
	case powerFailure:
		w.restartFromAOF()
	case redisRestored:
		w.restartFromSnapshot()
	case redisFlushed:
		w.flushRedis()
	case plannedFailover:
		w.switchOverRedis()
	case ordinaryFailover:
		w.failOverRedis()
	case staleFailover:
		w.failOverToStaleReplica()

	case databaseOutage:
		w.startOutage(kind)
	case marksPileUp:
		w.pileUpMarks()
	case databaseRestored:
		if w.disconnectDatabase() {
			w.restoreDatabase()
		}
	case databaseFailover:
		if w.disconnectDatabase() {
			w.failOverDatabase()
		}
	case laggingFailover:
		w.failOverToLaggingDatabase()
	case databaseMigrated:
		w.migrateDatabase()
	case workerOnClone:
		w.startWorkerOnClone(w.cloneDatabase())

	case unrelatedEdit:
		w.toggleUnrelatedMapping()
	case secondMapping:
		w.addSecondMapping()
	case takeAdded, takeRemoved, addRemoved:
		w.reinterpretKeys(kind)
	case wrongKey:
		w.deployWrongKey()
	case jobRenamed:
		w.renameJob()
	case secondJob:
		w.log(noActor, secondJob, nil)
		w.startOtherJob()
	}
}

// pileUpMarks has the application increment and mark many new counters during a database outage.
func (w *world) pileUpMarks() {
	hits := w.takes.mappingOf("hits")
	if hits == nil {
		return
	}

	const firstID, counters = 100, 24
	w.startOutage(marksPileUp)
	for i := range int64(counters) {
		w.increment(hits, account{"hits", firstID + i}, 1)
		w.runFor(2 * time.Second)
	}
	w.db.isDown = false
}

// endEvents gives the workers time to detect what has happened, and then follows the advice of status.
func (w *world) endEvents() {
	if !w.events.enabled() {
		return
	}
	if w.events.has(marksPileUp) { // earlier in the run, the next term's scan would usually hide a lost mark
		w.runFor(tick)
		w.pileUpMarks()
	}

	const detectionTime = job.CheckInterval + tick
	w.db.isDown = false
	w.runFor(detectionTime)
	w.revertConfig()
	w.endOtherJob()
	w.runFor(detectionTime)
	if w.recoverFromHalt() {
		w.runFor(detectionTime)
	}
	w.events.pausedAtFence = nil
}
