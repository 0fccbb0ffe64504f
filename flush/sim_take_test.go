package flush

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
	"github.com/lockkeeper/lockkeeper/flush/internal/take"
)

// This file drives the take workload, in which the job consumes counters and a queue.

// takeMappings returns the workload's mappings:
//
//	views   counters in the fields of one hash
//	hits    counters in strings
//	queue   a list
//	seen    a hash that is copied rather than consumed
func takeMappings() (views, hits, queue, seen Mapping) {
	id := []Column{{Name: "id", Type: Int64}}
	value := []Column{{Name: "n", Type: Int64}}
	sum := []Column{{Name: "n", Type: Int64, Merge: Add}}

	views = Mapping{
		Keys: "views", Each: &Each{Name: "{id}"}, Take: true, Table: "views", Write: Update, Key: id, Columns: sum,
	}
	hits = Mapping{Keys: "hits:{id}", Source: Strings, Take: true, Table: "hits", Key: id, Columns: sum}
	queue = Mapping{Keys: "queue", Source: Lists, Take: true, Table: "queue", Columns: value}
	seen = Mapping{Keys: "seen", Each: &Each{Name: "{id}"}, Missing: Keep, Table: "seen", Key: id, Columns: value}
	return views, hits, queue, seen
}

func allTakeMappings() []Mapping {
	views, hits, queue, seen := takeMappings()
	return []Mapping{views, hits, queue, seen}
}

// newTakeWorld sets up a run with a random subset of takeMappings.
func newTakeWorld(seed uint64, bug injectedBug) *world {
	rng := rand.New(rand.NewPCG(seed, 3))
	mappings := allTakeMappings()
	shuffleMappings(rng, mappings)
	return newTakeWorldWith(seed, bug, mappings[:oneOf(rng, 1, 1, 2, 4)])
}

// takeWorlds sets up runs with the takeMappings of the given tables.
func takeWorlds(tables ...string) worldFactory {
	return func(seed uint64, bug injectedBug) *world {
		isUnwanted := func(m Mapping) bool { return !slices.Contains(tables, m.Table) }
		return newTakeWorldWith(seed, bug, slices.DeleteFunc(allTakeMappings(), isUnwanted))
	}
}

const anyTable = ""

// drawMappings returns the mapping of one table or, for anyTable, up to three random mappings.
func drawMappings(rng *rand.Rand, mappings []Mapping, table string) []Mapping {
	shuffleMappings(rng, mappings)
	mappings = slices.DeleteFunc(mappings, func(m Mapping) bool { return table != anyTable && m.Table != table })
	return mappings[:min(len(mappings), 1+rng.IntN(3))]
}

func shuffleMappings(rng *rand.Rand, m []Mapping) {
	rng.Shuffle(len(m), func(i, j int) { m[i], m[j] = m[j], m[i] })
}

func newTakeWorldWith(seed uint64, bug injectedBug, mappings []Mapping) *world {
	const maxBatch = 12
	w := newWorld(seed, bug, mappings, maxBatch)
	w.takes = &takeModel{mappings: mappings, written: amounts{}, rolledBack: amounts{}, mayDrop: make(map[int64]bool)}
	w.db.items = newItemTables()

	rng := rand.New(rand.NewPCG(seed, 2))
	w.profile.lossy = rng.IntN(3) == 0
	w.profile.retries = rng.IntN(3) == 0
	w.takes.mayRestore = rng.IntN(4) == 0
	if bug == noWaitAfterList || bug == unparkUnchecked { // these show only after several faults in a row
		w.profile = faultProfile{lossy: bug == noWaitAfterList, retries: bug == unparkUnchecked}
		w.takes.mayRestore = false
	}

	w.redis.ScanPages = 1 + rng.IntN(4)
	if rng.IntN(2) == 0 || bug == noWaitAfterList {
		w.replica = w.copyRedis()
	}
	return w
}

func (w *world) randomTakeMapping() *Mapping {
	return &w.takes.mappings[w.rng.IntN(len(w.takes.mappings))]
}

// runTakes requires exact totals at the end, unless a server was restored. In that case, the job must halt or report
// the loss, and everything written after the recovery must be exact.
func (w *world) runTakes() {
	model := w.takes
	w.elect(w.workers[0])
	for range 20 { // a failover that loses the job's very first write would look like FLUSHDB
		w.advance()
	}
	w.replicate()
	w.beginEvents()

	for steps := 150 + w.rng.IntN(350); steps > 0 && !w.failed(); steps-- {
		w.randomTakeStep()
	}

	w.endFaults()
	w.retryOrDropParked()
	if model.wasRestored { // an idle worker polls the database only occasionally
		w.settleTakes()
		w.sleep(4 * take.SyncInterval)
	}
	w.settleTakes()
	const maxHalts = 2 // the whole job may halt first, and then its take mappings
	for i := 0; i < maxHalts && !w.failed() && w.recoverFromHalt(); i++ {
		w.settleTakes()
	}
	hasReportedLoss := model.wasRestored && w.control()["loss:entries"] != ""
	if (model.isRestoreAccepted || hasReportedLoss) && !w.failed() {
		w.continueAfterRestore()
	}

	w.checkNothingLost(model.written, "at the end")
	if w.isHalted() {
		w.failf("%s: the commands that status suggests don't end the halt", stuck)
	}
	w.checkLossIsReported()
	w.checkSeenConverges()
	w.checkEditIsCorrected()
	w.checkKeptKeys()
}

// continueAfterRestore makes the database's totals the model's new baseline, and flushes some more writes.
func (w *world) continueAfterRestore() {
	model := w.takes
	model.written = w.received()
	model.rolledBack = nil
	model.isRestoreAccepted, model.wasRestored, model.mayHalt = false, false, false

	if w.oneIn(2) {
		w.crashAll()
	}
	for i := range model.mappings {
		w.produceItems(&model.mappings[i])
	}
	w.settleTakes()
}

// randomTakeStep makes some writes, injects a fault, or advances a request.
func (w *world) randomTakeStep() {
	w.maybeRunEvent()
	if w.oneIn(8) || w.stalled != nil {
		w.maybeStall()
	}

	m := w.randomTakeMapping()
	runnable := w.runnable()
	switch roll := w.rng.IntN(200); {
	case roll < 20:
		w.produceItems(m)
	case roll < 25:
		w.injectTakeFault(m.Table)
	case roll < 26, roll < 34 && w.profile.retries:
		w.retryOrDropParked()
	case roll == 34:
		w.electAnother()
	case roll == 35:
		w.stopRandomWorker()
	case roll > 196 && len(w.delayed) > 0:
		w.deliverDelayed()
	case len(runnable) == 0 && w.db.isLocked() && len(w.delayed) > 0 && roll%3 == 0:
		w.deliverDelayed() // a delayed commit may be blocking the workers
	case len(runnable) == 0:
		w.advance()
	case roll == 36:
		w.sleep(6 * tick)
	default:
		w.serveOrFail(oneOf(w.rng, runnable...))
	}
}

// serveOrFail runs most requests to completion. Those that move entries advance one step, and attract more faults.
func (w *world) serveOrFail(r *request) {
	movesEntries := slices.Contains([]string{"take", "parcels", "write", "listed", "noted"}, r.name)
	isCommitting := w.db.lockedBy == r
	mayStall := movesEntries && !r.started() && w.stalled == nil
	mayFailOver := r.name == "write" && r.stepsDone == stepsThroughCommit && w.replica != nil

	switch roll := w.rng.IntN(100); {
	case roll == 0,
		roll < 4 && movesEntries,
		roll < 12 && movesEntries && w.profile.lossy,
		roll < 25 && isCommitting,
		roll < 70 && isCommitting && r.unparks:
		w.failRequest(r, errConnLost)
	case mayStall && (roll > 96 || (roll > 80 && w.bug == noFence)):
		w.stall(r.proc, 30+w.rng.IntN(100)) // long enough for the next worker to write
		w.electAnother()
	case mayFailOver && (roll > 90 || (roll > 50 && w.bug == noWaitAfterList)):
		w.failOverRedis()
	case roll == 12 && r.canArriveLate && r.started() && r.name != "epoch":
		w.log(r.proc.name, requestResent, r.name)
		r.stepsDone = 0
	default:
		w.step(r)
		for !movesEntries && roll > 25 && slices.Contains(w.runnable(), r) {
			w.step(r)
		}
	}
}

// injectTakeFault disrupts or repairs a server, or starts an operator command.
func (w *world) injectTakeFault(table string) {
	model := w.takes
	switch roll := w.rng.IntN(10); {
	case w.db.brokenTables[table] && roll > 3:
		w.db.brokenTables[table] = false
		w.log(noActor, "table is repaired", table)
		if !w.events.enabled() { // otherwise, resuming could accept a bad config by accident
			_ = w.admin.Resume(context.Background(), table)
		}
	case roll < 2:
		w.db.brokenTables[table] = true
		w.log(noActor, tableBreaks, table)
	case roll < 4:
		w.db.isLenient = !w.db.isLenient
	case roll < 7 && w.replica != nil:
		w.failOverRedis()
	case model.mayRestore && model.restore == nil:
		w.backUpEitherServer()
	case model.mayRestore && !model.wasRestored && !w.db.isLocked():
		model.restore()
	case roll == 7 && !w.events.enabled():
		w.setRedisClockBack()
	default:
		w.replicate()
		w.startOperatorCommand(table)
	}
}

func (w *world) backUpEitherServer() {
	w.log(noActor, "backup", nil)
	w.backUpDatabase()
	w.takes.restore = w.restoreDatabase
	if w.oneIn(2) {
		w.events.snapshot = w.copyRedis()
		w.takes.restore = w.restartFromSnapshot
	}
}

// invalidEvery is how often a queue entry isn't a number.
const invalidEvery = 23

// produceItems makes a few application writes to a mapping's keys.
func (w *world) produceItems(m *Mapping) {
	acct := account{m.Table, oneOf(w.rng, 1, 1, 1, 2, 2, 3, 4, 5, missingRow.id, rejectedEvery)}
	if w.produceShaped(m, acct) {
		return
	}

	switch m.Table {
	case "seen":
		value := w.rng.IntN(2)  // values recur
		if w.events.enabled() { // checkOverwrite needs unique values
			w.writeSeq++
			value = w.writeSeq
		}
		w.command("HSET", "seen", fmt.Sprint(acct.id), strconv.Itoa(value))
		w.addToChangedSet(m, "n") // the {rest} of "see{rest}"
		w.log("producer", "sets", fmt.Sprint(acct.id, "=", value))
	case "queue":
		for range 1 + w.rng.IntN(4) {
			w.enqueue(m)
		}
		w.markIfFollowed("queue")
		w.log("producer", "enqueues up to", w.writeSeq)
	default:
		for range 1 + w.rng.IntN(30) {
			w.increment(m, acct, w.randomDelta())
		}
		w.log("producer", "increments", acct)
	}
}

// randomDelta draws from a wide range, so that a loss and a duplicate hardly ever cancel out.
func (w *world) randomDelta() int64 { return 1 + w.rng.Int64N(1<<20) }

func (w *world) enqueue(m *Mapping) {
	w.writeSeq++
	value := strconv.Itoa(w.writeSeq)
	if w.writeSeq%invalidEvery == 0 {
		value = notANumber + value
	}
	w.takes.written[account{"queue", int64(w.writeSeq)}] = 1
	w.takes.writes++

	if m.Source == Lists {
		w.command("RPUSH", "queue", value)
		return
	}
	w.command("XADD", "queue", "1-"+strconv.Itoa(w.writeSeq), "n", value)
	if w.oneIn(4) {
		w.runAuditConsumer(1 + w.rng.IntN(8))
	}
}

func (w *world) increment(m *Mapping, acct account, delta int64) {
	id := strconv.FormatInt(acct.id, 10)
	key := m.Keys
	if m.Table == "views" {
		w.command("HINCRBY", key, id, strconv.FormatInt(delta, 10))
	} else {
		key = "hits:" + id
		w.command("INCRBY", key, strconv.FormatInt(delta, 10))
	}
	w.markIfFollowed(key)
	w.addToChangedSet(m, []string{id, key}[delta%2]) // the set accepts either form

	w.takes.written[acct] += delta
	w.takes.writes++
}

// markIfFollowed stands in for Mapping.Follow, which marks each changed key, and scans only when a term begins.
func (w *world) markIfFollowed(key string) {
	if w.events.has(marksPileUp) {
		w.command("SADD", w.keys.Changed, key)
	}
}

// addToChangedSet reports a change as the application would, if the mapping has a Changed set.
func (w *world) addToChangedSet(m *Mapping, member string) {
	if m.Changed != "" {
		w.command("SADD", m.Changed, member)
	}
}

// settleTakes runs the workers without faults, until the job has been idle or halted for several rounds in a row.
func (w *world) settleTakes() {
	const wantIdleRounds, maxRounds = 3, 60
	var rounds, idleRounds int
	for steps := 0; idleRounds < wantIdleRounds && !w.failed(); steps++ {
		switch runnable := w.runnable(); {
		case rounds > maxRounds || steps > livelockSteps:
			w.failf("%s: %s", stuck, w.remainingWork())
		case len(w.delayed) > 0 && (len(runnable) == 0 || w.oneIn(8)):
			w.deliverDelayed()
		case len(runnable) > 0:
			w.step(oneOf(w.rng, runnable...))
		case !w.hasLeader() && slices.ContainsFunc(w.workers, func(p *process) bool { return !p.running }):
			w.electAnother()
		default:
			rounds++
			idleRounds++
			if w.remainingWork() != "" && !w.isHalted() {
				idleRounds = 0
			}
			w.resumeAll()
			if idleRounds < wantIdleRounds {
				w.sleep(retry.MinDelay + time.Duration(rounds)*tick)
			}
		}
	}
}

// remainingWork describes something that the workers still have to do, or returns "".
func (w *world) remainingWork() string {
	workQueues := []string{simPrefix + "requests", simPrefix + "listed", w.keys.Versions}
	for _, key := range w.redis.Keys() {
		isConsumable := key != "seen" && !strings.Contains(key, "lockkeeper:")
		if slices.Contains(workQueues, key) || (isConsumable && !w.isFullyConsumed(key)) {
			return "Redis has the key " + key
		}
	}

	inRedis := maps.Clone(w.redis.Peek(w.keys.Parked).Fields)
	for id, entry := range w.db.items.parked {
		name := simEntryName(entry.Key, strconv.FormatInt(id, 10))
		if entry.Reason == batch.ReasonWaits || inRedis[name] == "" {
			return name + " is waiting, or is parked only in the database"
		}
		delete(inRedis, name)
	}
	for name := range inRedis {
		if !strings.HasPrefix(name, "seen") {
			return name + " is parked only in Redis"
		}
	}

	if w.redis.Peek(stagingLogKey).Len() > 1 || w.isPaused() {
		return "a staged batch or a pause remains"
	}
	return ""
}
