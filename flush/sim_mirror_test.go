package flush

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
	"github.com/lockkeeper/lockkeeper/flush/internal/worker"
	"github.com/lockkeeper/lockkeeper/internal/memredis"
)

// This file drives the mirror workload, in which the job copies hashes, strings, sets and streams to the database.

// Indexes into mirrorMappings.
const (
	parentHashes = iota
	childHashes
	scannedStrings
	limitedSets
	logStreams
)

const maxSetSize = 3

var mirrorMappings = []Mapping{
	parentHashes: {
		Keys: "parent:{id}", Source: Hashes, Absent: AbsentNull, Table: "parent", Missing: Park,
		Key:     []Column{{Name: "id", Type: Int64}},
		Columns: []Column{{Name: "name", Type: Text}, {Name: "n", Type: Int64}},
	},
	childHashes: {
		Keys: "child:{id}", Source: Hashes, Absent: AbsentNull, Table: "child",
		Key:     []Column{{Name: "id", Type: Int64}},
		Columns: []Column{{Name: "n", Type: Int64}, {Name: "parent", Type: Int64}},
	},
	scannedStrings: {
		Keys: "text:{id}", Source: Strings, Table: "text", Missing: Delete, Scan: time.Hour, ScanDeletes: 1,
		Key:     []Column{{Name: "id", Type: Int64}},
		Columns: []Column{{Name: "value", Type: Int64}},
	},
	limitedSets: {
		Keys: "set:{id}", Source: Sets, Table: "sets", Missing: Delete, Limit: maxSetSize,
		Key:     []Column{{Name: "id", Type: Int64}},
		Columns: []Column{{Name: "member", Type: Int64}},
	},
	logStreams: {
		Keys: "log:{id}", Source: Streams, Table: "log",
		Key: []Column{{Name: "key", Field: "id", Type: Int64}},
		Columns: []Column{
			{Name: "entry", Field: "id", Type: Text}, {Name: "n", Type: Int64}, {Name: "parent", Type: Int64},
		},
	},
}

// hasParent reports whether a table's last column is a foreign key to the parent table.
func hasParent(table string) bool { return table == "child" || table == "log" }

// Values that can't be written.
const (
	notANumber    = "x"
	rejectedValue = 666 // violates a check constraint
	missingParent = "9" // violates a foreign key
)

// newMirrorWorld draws a fault profile and a few keys.
func newMirrorWorld(seed uint64, bug injectedBug) *world {
	const maxBatch = 4
	w := newWorld(seed, bug, mirrorMappings, maxBatch)
	profile := &w.profile
	profile.lossy = w.oneIn(5)
	chosen := w.rng.Perm(len(mirrorMappings))[:1+w.rng.IntN(3)]
	profile.retries = !profile.lossy && w.oneIn(6)
	if profile.retries {
		chosen = []int{logStreams} // stream entries are retried and parked individually
	}

	// A bug that shows only under one profile always gets that profile.
	switch roll := w.rng.IntN(6); {
	case bug == onlyScanStoresDigest, bug == scanTrustsMark, bug == noBug && roll == 0:
		profile.scans = true
		profile.retries = false
		chosen = []int{scannedStrings}
	case bug == noBug && roll == 1:
		profile.edits = true
	case bug == forgetsClaim, bug == noBug && roll == 2:
		profile.flushes = true
	case bug == reusedVersions:
		profile.lossy = true
		profile.retries = false
	}

	maxKeys := 2
	if profile.lossy {
		chosen = chosen[:1]
		maxKeys = 1
	}
	for _, i := range chosen {
		m := &mirrorMappings[i]
		for id := range 1 + w.rng.IntN(maxKeys) {
			w.addKey(m, id+1)
		}
		if hasParent(m.Table) {
			w.addKey(&mirrorMappings[parentHashes], 1)
		}
	}
	return w
}

// addKey adds a key to the workload, unless it is there already, and draws how its producer marks it.
func (w *world) addKey(m *Mapping, id int) *keyModel {
	name := strings.TrimSuffix(m.Keys, "{id}") + strconv.Itoa(id)
	if key := w.mirror.byName[name]; key != nil {
		return key
	}

	key := &keyModel{name: name, mapping: m, marking: markByScript, states: []keyState{{absent: true}}}
	switch roll := w.rng.IntN(8); {
	case w.profile.scans:
		key.marking = markNever
	case roll < 3, w.bug == intakeNotAtomic:
		key.marking = markBySets
	case roll == 3 && m.Missing != Park: // with both methods, the model can't tell whether a missing key was deleted
		key.marking = markEitherWay
	case roll < 6 && m.Scan > 0:
		key.marking = markNever
	}
	w.mirror.keys = append(w.mirror.keys, key)
	w.mirror.byName[name] = key
	return key
}

func (w *world) randomKey() *keyModel { return oneOf(w.rng, w.mirror.keys...) }

func (w *world) runMirrors() {
	w.elect(w.workers[0])
	awaitStartup := w.seed%4 > 0 // other seeds also inject faults during startup
	for !w.oneIn(4) || (awaitStartup && w.control()["mappings"] == "") {
		w.advance()
	}
	w.beginEvents()

	steps := 30 + w.rng.IntN(90)
	if w.profile.lossy || w.profile.edits || w.profile.flushes || w.events.enabled() {
		steps *= 2
	}
	for range steps {
		w.randomMirrorStep()
		if w.failed() {
			return
		}
	}
	w.settleMirrors()
}

// randomMirrorStep makes a write, injects a fault, or advances a request. The thresholds are cumulative percentages,
// and a case that doesn't apply passes its share to the next.
func (w *world) randomMirrorStep() {
	w.maybeRunEvent()
	w.maybeStall()
	runnable := w.runnable()
	roll := w.rng.IntN(100)
	if w.profile.lossy && roll >= 15 && roll < 31 && !w.oneIn(6) {
		roll = 99 // complete a request instead, so that terms last longer
	}

	switch {
	case w.profile.scans && roll < 5:
		_, _ = w.admin.Scan(context.Background(), "text")
	case w.profile.flushes && roll < 2:
		w.flushRedisOrAccept()
	case roll < 22:
		w.produceChange(w.randomKey())
	case roll < 26:
		w.injectMirrorFault()
	case w.profile.retries && roll < 33:
		w.startOperatorCommand("log")
	case roll < 27:
		w.electAnother()
	case roll < 29 && len(w.delayed) > 0:
		w.deliverDelayed()
	case roll < 30:
		w.stopRandomWorker()
	case roll < 31:
		w.sleep(time.Duration(1+w.rng.IntN(7)) * tick)
	case len(runnable) == 0:
		w.sleep(tick)
		if len(w.runnable()) == 0 && w.oneIn(3) {
			w.electAnother()
		}
	case roll < 35:
		w.failRequest(oneOf(w.rng, runnable...), errConnLost)
	case w.profile.lossy && roll < 55:
		for _, r := range runnable {
			if r.canArriveLate && !r.started() && r.name != "epoch" {
				w.failRequest(r, errConnLost) // it may arrive after the same request of the next pass
				break
			}
		}
	case roll < 36 && w.oneIn(4):
		if r := oneOf(w.rng, runnable...); !r.started() && r.hasKeys() {
			r.canArriveLate = false
			w.failRequest(r, lockkeeper.NewReplyError("NOPERM not today"))
		}
	case roll < 70:
		w.step(oneOf(w.rng, runnable...))
	default: // run a request to completion
		r := oneOf(w.rng, runnable...)
		for r.stepsDone < len(r.steps) && !r.isBlocked() && slices.Contains(w.pending, r) {
			w.step(r)
		}
	}
}

// injectMirrorFault disrupts a server, or starts an operator command.
func (w *world) injectMirrorFault() {
	table := w.randomKey().mapping.Table
	switch w.rng.IntN(7) {
	case 0:
		w.restartRedis()
	case 1, 2:
		if w.oneIn(3) {
			w.db.isLenient = !w.db.isLenient
		} else {
			w.db.brokenTables[table] = !w.db.brokenTables[table]
		}
		w.log(noActor, "broken tables", fmt.Sprint(w.db.brokenTables, " lenient ", w.db.isLenient))
	case 3:
		switch {
		case w.events.enabled(): // events restore whole backups, and their oracle relies on the clock
		case !w.db.isLocked() && w.oneIn(3):
			w.db.epoch = max(min(1, w.db.epoch), w.db.epoch-2)
			w.log(noActor, epochRollsBack, w.db.epoch)
		default:
			w.setRedisClockBack()
		}
	default:
		w.startOperatorCommand(table)
	}
}

// flushRedisOrAccept runs FLUSHDB, or sometimes has the operator accept the previous one.
func (w *world) flushRedisOrAccept() {
	switch {
	case w.mirror.hasUnacceptedFlush && w.oneIn(3):
		w.acceptFlush()
	case w.mirror.hasUnacceptedFlush || len(w.db.rows) > 0:
		w.flushRedis()
	}
}

// drawEditedMappings returns the mappings with one random edit, or unchanged once the faults have ended.
func (w *world) drawEditedMappings() []Mapping {
	if w.faultsEnded {
		return mirrorMappings
	}

	mappings := slices.Clone(mirrorMappings)
	table := w.randomKey().mapping.Table
	i := indexOfTable(mappings, table)
	edit := oneOf(w.rng, "table", "pattern", "removed", "order")
	switch edit {
	case "table":
		mappings[i].Table = missingTable
	case "pattern":
		mappings[i].Keys = "other-" + mappings[i].Keys
	case "removed":
		mappings = slices.Delete(mappings, i, i+1)
	case "order":
		slices.Reverse(mappings)
	}
	w.log(noActor, configEdited, edit+" "+table)
	return mappings
}

func indexOfTable(mappings []Mapping, table string) int {
	return slices.IndexFunc(mappings, func(m Mapping) bool { return m.Table == table })
}

// produceChange randomly updates, deletes or expires a key.
func (w *world) produceChange(key *keyModel) {
	w.writeSeq++
	value := strconv.Itoa(w.writeSeq)
	if w.profile.scans {
		value = strconv.Itoa(w.rng.IntN(2)) // values recur, as with a like and an unlike
	}

	switch roll := w.rng.IntN(16); {
	case roll == 0:
		w.produceUpdate(key, notANumber)
	case roll == 1:
		w.produceUpdate(key, strconv.Itoa(rejectedValue))
	case roll < 5:
		w.write(key, "DEL")
	case roll == 5 && w.oneIn(2):
		w.expire(key)
	default:
		w.produceUpdate(key, value)
	}
}

func (w *world) produceUpdate(key *keyModel, value string) {
	m := key.mapping
	parent := oneOf(w.rng, "1", "1", "2", missingParent)
	switch current := w.redis.Peek(key.name); {
	case w.oneIn(12) && m.Source != Streams: // these may remove the last field or member, or change nothing
		switch m.Source {
		case Hashes:
			w.write(key, "HDEL", oneOf(w.rng, "n", "name", "parent"))
		case Sets:
			w.write(key, "SREM", w.randomMember(current))
		default:
			w.write(key, "EXPIRE", "100000000") // longer than any run
		}
	case m.Table == "parent":
		w.write(key, "HSET", "name", "a"+value, "n", value)
	case m.Table == "child":
		w.write(key, "HSET", "n", value, "parent", parent)
	case m.Source == Strings:
		w.write(key, "SET", value)
	case m.Source == Sets && current.Len() > 1 && w.oneIn(2):
		w.write(key, "SREM", w.randomMember(current))
	case m.Source == Sets:
		w.write(key, "SADD", value)
	case w.oneIn(2):
		w.write(key, "XADD", w.streamID(), "n", value)
	default:
		w.write(key, "XADD", w.streamID(), "n", value, "parent", parent)
	}
}

func (w *world) randomMember(set memredis.Value) string {
	if set.Len() == 0 {
		return "1"
	}
	return oneOf(w.rng, set.Members...)
}

const entriesPerMs = 3

// streamID returns the entry ID for the current write.
func (w *world) streamID() string {
	return fmt.Sprintf("%d-%d", w.writeSeq/entriesPerMs, w.writeSeq%entriesPerMs)
}

// streamOrder makes the results of streamID comparable. It also accepts cursors, whose sequence can be larger.
func streamOrder(id string) uint64 {
	var ms, sequence uint64
	_, _ = fmt.Sscanf(id, "%d-%d", &ms, &sequence)
	return (entriesPerMs+1)*ms + min(sequence, entriesPerMs)
}

// expire removes a key without marking it.
func (w *world) expire(key *keyModel) {
	if w.redis.Peek(key.name).Kind == memredis.None {
		return
	}
	w.log("producer", "expires", key.name)
	w.redis.Delete(key.name)
	w.recordState(key, noDeleteMark)
}

// write runs a command on a key, and marks the key as its producer would.
func (w *world) write(key *keyModel, command string, args ...string) {
	isDelete := command == "DEL"
	detail := append([]string{command, key.name}, args...)
	switch {
	case w.bug == markNotAtomic && w.oneIn(4):
		w.log("producer", "writes and crashes before marking", detail)
		w.command(command, key.name, args...)
		w.recordState(key, isDelete)
	case key.marking == markNever:
		w.log("producer", "writes without marking", detail)
		w.command(command, key.name, args...)
		w.recordState(key, noDeleteMark)
	case key.marking == markByScript, key.marking == markEitherWay && w.oneIn(2):
		producer, _ := NewProducer(&simConn{world: w}, "", simJob)
		_, _ = producer.Do(context.Background(), key.name, command, args...) // checkMirrorScript records the state
	default:
		w.log("producer", "MULTI", detail)
		w.command(command, key.name, args...)
		set := w.keys.Changed
		if isDelete {
			set = w.keys.Deleted
		}
		w.command("SADD", set, key.name)
		w.recordState(key, isDelete)
	}
}

// settleMirrors ends the faults, runs the workers until everything is flushed, and checks the final state.
func (w *world) settleMirrors() {
	w.endFaults()
	w.resumeAll()
	if w.profile.edits {
		for _, p := range w.workers {
			w.crash(p) // it restarts with the correct mappings
		}
	}
	w.acceptFlush()
	w.recoverFromHalt() // the job may have halted again; see recordAcceptance

	// One scan must be enough, whatever the workers are doing.
	if _, err := w.admin.Scan(context.Background(), "text"); err != nil {
		w.failf("the final scan failed: %v", err)
	}

	const maxSteps = 5000
	for range maxSteps {
		switch runnable := w.runnable(); {
		case w.failed():
			return
		case w.unexpectedExit != "":
			w.failf("%s", w.unexpectedExit)
		case len(w.delayed) > 0 && w.oneIn(3):
			w.deliverDelayed()
		case len(runnable) > 0:
			w.step(oneOf(w.rng, runnable...))
		case !w.hasLeader():
			w.electAnother()
		case len(w.delayed) > 0:
			w.deliverDelayed()
		case w.isIdle():
			w.checkLossIsReported()
			w.checkFinalState()
			return
		case w.recoverFromHalt():
		case w.isPaused():
			w.sleep(worker.MinPausedDelay + 5*tick)
			w.resumeAll() // a delayed operator command may have paused the job again
		default:
			w.sleep(retry.MinDelay + tick)
		}
	}
	w.failf("%s: the job isn't idle after %d steps", stuck, maxSteps)
}

// isIdle reports whether status shows no remaining work, and the operator has finished.
func (w *world) isIdle() bool {
	s, err := w.admin.Status(context.Background())
	return err == nil && s.Dirty == 0 && s.Pauses == nil && s.Emptied == nil && !s.Rewriting && !w.operator.running
}
