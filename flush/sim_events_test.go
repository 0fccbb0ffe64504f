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
// A simulated operator can arrive at any time and act on the output of flush status. The test requires that:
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

// The events, by their names in the trace.
const (
	redisRestarts    = "Redis restarts"
	powerCut         = "a power cut"
	redisRestored    = "Redis is restored"
	redisEmptied     = "Redis is emptied"
	plannedFailover  = "a planned failover"
	ordinaryFailover = "a failover"
	staleFailover    = "a failover to a stale replica"

	databaseAway      = "the database is away"
	databaseRestored  = "the database is restored"
	databaseFailsOver = "the database fails over"
	databaseLags      = "the database fails over, and lacks its last commits"
	workerWithCopy    = "a worker starts with a copy"
	jobMoves          = "the job moves to another database"

	unrelatedEdit = "an unrelated edit"
	secondMapping = "a table gets a second mapping"
	takeAdded     = "take is added"
	takeRemoved   = "take is removed"
	addRemoved    = "merge: add is removed"
	wrongKey      = "a wrong key drops values"
	jobRenamed    = "the job is renamed"
	secondJob     = "a second job starts"
	marksPileUp   = "marks pile up while the database is away"
)

var (
	lossesOfRedis  = []string{powerCut, redisRestored, redisEmptied, ordinaryFailover, staleFailover}
	eventsOfMirror = append([]string{
		redisRestarts, plannedFailover, databaseAway, databaseRestored, databaseFailsOver, databaseLags, workerWithCopy, jobMoves, unrelatedEdit, secondMapping,
	}, lossesOfRedis...)
	eventsOfTake = append([]string{takeAdded, takeRemoved, addRemoved, wrongKey, jobRenamed, secondJob, marksPileUp}, eventsOfMirror...)
)

// keptApart has the events that no schedule draws together with some others.
var keptApart = map[string][]string{
	// If both sides go back, neither may know what the other one has lost.
	databaseRestored: lossesOfRedis,
	databaseLags:     append([]string{jobMoves}, lossesOfRedis...), // after a move, it may be an old copy
	// A server starts either from its append-only file or from its snapshot.
	powerCut: {redisRestored},
	// Only Redis has the meanings and the location of the database.
	redisEmptied: {takeAdded, takeRemoved, addRemoved, secondMapping, workerWithCopy, jobMoves},
	// The second job has no operator, and no backup.
	jobRenamed: append([]string{databaseRestored, databaseLags, jobMoves}, lossesOfRedis...),
	secondJob:  append([]string{databaseRestored, databaseLags, jobMoves}, lossesOfRedis...),
	// The simulator has no subscription whose end would call for a scan.
	marksPileUp: lossesOfRedis,
}

// simEvents is what a world knows about its events.
type simEvents struct {
	kinds []string // that the schedule draws; nil if it has only faults

	snapshot       *redisCopy
	backup         *dbBackup
	servers        int // of databases, so far
	losses         []*redisLoss
	written        []writtenValue
	newestPosition flushstate.RedisPosition // that a worker has got from Redis
	formerPosition flushstate.RedisPosition // the same, when the present server became the primary

	committedBatches []string // for each commit that advanced the job's position, the ID of the staged batch

	file, oldFile []Mapping
	wasEdited     bool
	pausedAt      map[string]uint64 // the tables that an operator has paused, with world.fences at that time
	copyWorker    *slot
	otherJob      *slot
	otherAdmin    *Engine
	isRenamed     bool // only the other job runs

	mayHalt  bool // Redis has lost more than an ordinary failover does, and no operator has accepted that
	mayPause bool // a file or a job has given keys another meaning
}

func (e *simEvents) has(kind string) bool { return slices.Contains(e.kinds, kind) }

// chooseEvents returns a few kinds of events, so that each one comes often enough to meet the others.
func chooseEvents(rng *rand.Rand, all []string) (kinds []string) {
	for _, i := range rng.Perm(len(all))[:1+rng.IntN(5)] {
		isApart := func(other string) bool {
			return slices.Contains(keptApart[all[i]], other) || slices.Contains(keptApart[other], all[i])
		}
		if !slices.ContainsFunc(kinds, isApart) {
			kinds = append(kinds, all[i])
		}
	}
	return kinds
}

// newEventWorld is newWorld for mirrors, for mappings that take, or for both, with events.
func newEventWorld(seed uint64, f flaw) *world {
	rng := rand.New(rand.NewPCG(seed, 4))
	if seed%2 == 0 {
		return newWorld(seed, f).withEvents(chooseEvents(rng, eventsOfMirror)...)
	}
	all := takeMappings()
	mappings := [][]Mapping{all, all[:3], all[:2], {all[0], all[3]}, {all[1], all[3]}, all[2:]}[rng.IntN(6)]
	return newTakeWorldOf(seed, f, mappings).withEvents(chooseEvents(rng, eventsOfTake)...)
}

// withEvents lets a world draw these events, in place of its own restores and edits.
func (w *world) withEvents(kinds ...string) *world {
	w.events.kinds, w.events.file = kinds, w.admin.cfg.Mappings
	w.edits, w.empties, w.lossy = false, false, false
	if w.takes != nil {
		w.takes.mayRestore = false
	}
	w.replica = nil
	if w.events.has(ordinaryFailover) {
		w.replica = w.copyRedis()
	}
	return w
}

// beginEvents waits until the job has run once, and makes the first backups.
func (w *world) beginEvents() {
	if w.events.kinds == nil {
		return
	}
	for !slices.ContainsFunc(w.slots, func(s *slot) bool { return s.isActive }) && w.failure == "" {
		w.goOn()
	}
	w.events.snapshot = w.copyRedis()
	w.replicate()
	w.backUpDatabase()
}

// drawEvent sometimes lets an event happen, or prepares or ends one.
func (w *world) drawEvent() {
	if w.events.kinds == nil {
		return
	}
	switch n := w.rng.IntN(300); {
	case n < 6:
		w.runEvent(w.events.kinds[w.rng.IntN(len(w.events.kinds))])
	case n == 6:
		w.events.snapshot = w.copyRedis()
	case n == 7:
		w.backUpDatabase()
	case n < 11:
		w.replicate()
	case n < 13:
		w.followStatus()
	case n < 15:
		w.runFor(job.CheckInterval / 2)
	case n < 19 && w.events.has(staleFailover):
		w.runFor(tick)
		w.note("-", "minutes pass", nil)
		w.now += 4 * flushstate.FailoverLoss.Microseconds()
	case n < 30:
		w.db.isAway = false
	}
}

func (w *world) runEvent(kind string) {
	switch kind {
	case redisRestarts:
		w.restartRedis()
	case powerCut:
		w.restartFromAOF()
	case databaseLags:
		w.failOverToLaggingDatabase()
	case redisRestored:
		w.restartFromSnapshot()
	case redisEmptied:
		w.flushRedis()
	case plannedFailover:
		w.failOverAsPlanned()
	case ordinaryFailover:
		w.failOver()
	case staleFailover:
		w.failOverToStale()
	case workerWithCopy:
		w.startWithCopy(w.copyDatabase())
	case jobMoves:
		w.moveDatabase()
	case unrelatedEdit:
		w.editElsewhere()
	case secondMapping:
		w.addSecondMapping()
	case takeAdded, takeRemoved, addRemoved:
		w.changeMeaning(kind)
	case wrongKey:
		w.mistakeKey()
	case jobRenamed:
		w.renameJob()
	case secondJob:
		w.note("-", secondJob, nil)
		w.startOtherJob()
	default:
		w.disturbDatabase(kind)
	}
}

func (w *world) disturbDatabase(kind string) {
	switch {
	case kind == databaseAway:
		w.note("-", kind, nil)
		w.db.isAway = true
		w.cutDatabase()
	case kind == marksPileUp:
		w.pileUpMarks()
	case !w.cutDatabase():
	case kind == databaseRestored:
		w.restoreDatabase()
	case kind == databaseFailsOver:
		w.failOverDatabase()
	}
}

// pileUpMarks lets the application count and mark ever new keys while the database is away.
func (w *world) pileUpMarks() {
	m := w.takes.mappingOf("hits")
	if m == nil {
		return
	}
	w.note("-", marksPileUp, nil)
	w.db.isAway = true
	w.cutDatabase()
	for id := range int64(24) {
		w.increment(m, account{"hits", 100 + id}, 1)
		w.runFor(2 * time.Second)
	}
	w.db.isAway = false
}

// runFor lets the workers go on without faults for some time.
func (w *world) runFor(d time.Duration) {
	end := time.Now().Add(d)
	for steps := 0; w.failure == ""; steps++ {
		switch ready := w.ready(); {
		case steps > 50_000:
			w.fail("%s: the workers never rest", hangs)
		case len(ready) > 0:
			w.step(ready[w.rng.IntN(len(ready))])
		case len(w.late) > 0 && w.finished:
			w.runLate()
		case !time.Now().Before(end):
			return
		default:
			if !w.led() {
				w.electAnother()
			}
			w.sleep(min(d, 9*tick))
		}
	}
}

// endEvents gives the workers the time to notice what has happened, and does what the status then asks for.
func (w *world) endEvents() {
	if w.events.kinds == nil {
		return
	}
	if w.events.has(marksPileUp) { // earlier, the scan of the next term mostly finds a forgotten key
		w.runFor(tick)
		w.pileUpMarks()
	}
	w.db.isAway = false
	w.runFor(job.CheckInterval + tick)
	w.undoEdits()
	w.judgeJobs()
	w.runFor(job.CheckInterval + tick)
	if w.followStatus() {
		w.runFor(job.CheckInterval + tick)
	}
	w.events.pausedAt = nil
}
