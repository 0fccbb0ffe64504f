package flush

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
)

// This file checks the mirror workload's invariants after each script, at each commit, and at the end of a run:
//
//   - A row gets only values that its key has had, and never reverts to an older one.
//   - A mark is removed, or a cursor advanced, only once the change is written or parked.
//   - Nothing is parked without a reason, and nothing that was read during a pause is written.
//   - In the end, every key either matches its row or is parked.

// checkMirrorScript updates the model after a script, checks its effects, and returns the reply to deliver.
func (w *world) checkMirrorScript(p *process, call scriptCall, before marksSnapshot) any {
	if call.script == "mark" {
		isDelete := call.args[0] == "D"
		w.recordState(w.mirror.byName[call.keys[0]], isDelete)
	}
	for _, mark := range w.recordNewMarks(before) {
		w.mirror.touchedMarks[mark] = call.script == "touch"
	}

	switch call.script {
	case "page":
		w.recordMarksRead(p, call)
	case "read", "entries":
		call.reply = w.maybeTruncate(call.reply.([]any))
		if p != nil { // otherwise it is the admin's scan, which writes no rows
			w.recordValuesRead(p, call)
		}
	case "ack":
		w.checkAck(p, call, before)
	case "hold":
		w.checkDeferredMarks(p, call.deferredSet(), before)
	}
	w.checkCursors(call.script, before)
	return call.reply
}

// maybeTruncate sometimes omits trailing values, as if the reply had reached its size limit.
func (w *world) maybeTruncate(values []any) []any {
	if len(values) > 1 && !w.faultsEnded && w.oneIn(6) {
		return values[:1+w.rng.IntN(len(values)-1)]
	}
	return values
}

// recordMarksRead records which marks a worker has read, and whether it may write their keys.
func (w *world) recordMarksRead(p *process, call scriptCall) {
	const keysIndex, versionsIndex = 5, 6 // see page.lua
	reply := call.reply.([]any)
	keys, versions := reply[keysIndex].([]any), reply[versionsIndex].([]any)
	isFirstPage := call.args[0] == "0"
	control := w.control()

	for i := range keys {
		version, _ := versions[i].(string)
		mark := markID{keys[i].(string), version}
		if version == "" && w.bug == noBug {
			w.failf("%s has a mark without a version", mark.key)
		}

		mapping := p.mappingName(mark.key)
		isPaused := control["pause"] != "" || control["pause:"+mapping] != ""
		mayWrite := mapping != "" && !isPaused && control["step-down"] != fmt.Sprint(p.epoch)
		// A mark that was read before may belong to the batch that is being written.
		if _, wasRead := p.readMarks[mark]; !wasRead || isFirstPage || mayWrite {
			p.readMarks[mark] = mayWrite
		}
	}
}

func (w *world) recordValuesRead(p *process, call scriptCall) {
	names := call.keys
	isStream := call.script == "entries"
	if isStream {
		names = names[1:] // skip the hash of cursors
	}

	for i, value := range call.reply.([]any) {
		key := w.mirror.byName[names[i]]
		key.lastRead = len(key.states) - 1
		p.readStates[key.name] = key.lastRead
		p.missingStreams[key.name] = isStream && value == nil
	}
}

// checkBatch checks that a transaction's rows are sorted, and that the worker was allowed to write them.
func (w *world) checkBatch(p *process, rows []Row) {
	names := describeRows(rows)
	isSorted := slices.IsSortedFunc(rows, func(a, b Row) int {
		byTable := cmp.Compare(a.origin.Route.Rank, b.origin.Route.Rank)
		return cmp.Or(byTable, cmp.Compare(a.Key[0].(int64), b.Key[0].(int64)))
	})
	if !isSorted {
		w.failf("%s wrote unsorted rows: %v", p.name, names)
	}

	for i := range rows {
		if !p.readMarks[markOf(&rows[i])] {
			w.failf("%s wrote %s, which it read during a pause", p.name, names[i])
		}
	}
}

// checkCommittedRow checks a row that was just committed, and updates the model.
func (w *world) checkCommittedRow(write *rowWrite, step *dialect.CheckpointStep) {
	row := &write.row
	mark := markOf(row)
	key := w.mirror.byName[mark.key]
	if w.mirror.hasUnacceptedFlush && write.state >= key.flushedAt {
		w.failf("%s: %s was written after a FLUSHDB that no operator has accepted", corrupted, key.name)
	}
	if row.origin.Entry != "" {
		w.checkCommittedEntry(key, row.origin.Entry)
		return
	}

	state := &key.states[write.state]
	if write.state < key.committed {
		w.failf("%s reverted from state %d to state %d", key.name, key.committed, write.state)
	}
	w.checkOverwrite(key.name, key.states[key.committed].writeSeq, state.writeSeq, step)

	// A mark inherits a parked delete, even if the key has since been recreated and has expired.
	sinceCommit := key.states[min(key.committed+1, write.state) : write.state+1]
	wasDeleted := slices.ContainsFunc(sinceCommit, func(s keyState) bool { return s.deleteMarked })
	key.committed = write.state
	w.mirror.committedMarks[mark] = true

	switch got := w.db.rows[key.name].text; {
	case row.Delete && !mark.isDelete() && key.mapping.Missing != Delete && !wasDeleted:
		w.failf("the row of %s was deleted without a delete mark", key.name)
	case row.Delete != state.absent:
		w.failf("%s: got delete=%v, but state %d is %+v", key.name, row.Delete, write.state, *state)
	case !row.Delete && got != state.row:
		w.failf("%s: got row %q, want %q from state %d", key.name, got, state.row, write.state)
	}
}

func (w *world) checkCommittedEntry(key *keyModel, id string) {
	i := slices.IndexFunc(key.entries, func(e *entryModel) bool { return e.id == id })
	if i < 0 {
		w.failf("entry %s of %s was written, but never existed", id, key.name)
		return
	}

	entry := key.entries[i]
	w.mirror.clock++
	entry.writtenAt = w.mirror.clock
	entry.committed = true
	if got := w.db.rows[entryRowID(key.name, id)].text; got != entry.row {
		w.failf("entry %s of %s: got row %q, want %q", id, key.name, got, entry.row)
	}
}

// isAccountedFor reports whether an entry is written or parked, or no longer needs to be.
func (w *world) isAccountedFor(key *keyModel, entry *entryModel) bool {
	return entry.committed || entry.gone || entry.wasDropped || w.isParked(simEntryName(key.name, entry.id))
}

// checkCursors checks that a script moved no cursor past an unwritten entry.
func (w *world) checkCursors(script string, before marksSnapshot) {
	for name, cursor := range w.redis.Peek(w.keys.Cursors).Fields {
		isHandoff := name == w.keys.Cursors // a wrong handoff shows later, when the next worker moves a cursor too far
		if isHandoff || before.cursors[name] == cursor {
			continue
		}

		key := w.mirror.byName[name]
		for _, entry := range key.entries {
			if !w.isAccountedFor(key, entry) && streamOrder(entry.id) <= streamOrder(cursor) {
				w.failf("%s moved the cursor of %s to %s, past unwritten entry %s", script, name, cursor, entry.id)
			}
		}
	}
}

// checkDeferredMarks checks that a worker deferred only marks that it has read.
func (w *world) checkDeferredMarks(p *process, set string, before marksSnapshot) {
	if p.inLateRequest {
		return
	}
	for key := range w.redis.Peek(set).Scores {
		mark := markID{key, w.redis.Peek(w.keys.Versions).Fields[key]}
		_, wasWaiting := before.deferred[key]
		_, wasRead := p.readMarks[mark]
		if !wasWaiting && !wasRead {
			w.failf("%s deferred mark %v without reading it", p.name, mark)
		}
	}
}

// checkAck checks every mark that the ack script removed or parked.
func (w *world) checkAck(p *process, call scriptCall, before marksSnapshot) {
	const countsInReply, firstMark, argsPerMark = 3, 3, 3 // see ack.lua
	if isFenced := len(call.reply.([]any)) != countsInReply; isFenced {
		return
	}

	for i := firstMark; i+argsPerMark <= len(call.args); i += argsPerMark {
		mark := markID{call.args[i], call.args[i+1]}
		parkReason := call.args[i+2]
		if before.versions[mark.key] != mark.version {
			continue // the key changed again, and stays dirty
		}

		name, entryID, isEntry := strings.Cut(mark.key, " entry ")
		switch key := w.mirror.byName[name]; {
		case isEntry && parkReason != "":
			w.checkParkedEntry(p, key, entryID)
		case isEntry:
		case key == nil:
			w.failf("%s acknowledged %s, which no producer wrote", p.name, name)
		case parkReason != "":
			w.checkParkedKey(p, key, mark, parkReason)
		case key.mapping.Source == Streams:
			w.checkAckedStream(p, key, mark)
		default:
			w.checkAckedKey(p, key, mark)
		}
	}
}

// checkAckedStream checks that every entry that a mark covers is accounted for.
func (w *world) checkAckedStream(p *process, key *keyModel, mark markID) {
	if p.missingStreams[key.name] {
		return // only a failover can have brought its entries back, and checkFinalEntries covers those
	}

	markedState, isKnown := w.mirror.stateAtMark[mark]
	for _, entry := range key.entries {
		if isKnown && entry.addedIn <= markedState && !w.isAccountedFor(key, entry) {
			w.failf("%s acknowledged mark %v before entry %s was written", p.name, mark, entry.id)
		}
	}
}

// checkAckedKey checks that a key was written, or was missing and may be ignored.
func (w *world) checkAckedKey(p *process, key *keyModel, mark markID) {
	if mark.version == "" || w.mirror.committedMarks[mark] {
		return
	}
	ignoresMissing := key.mapping.Missing == "" && !mark.isDelete()
	if ignoresMissing && (key.states[p.readStates[key.name]].absent || p.inLateRequest) {
		return
	}
	w.failf("%s: %s acknowledged mark %v without writing it", diverged, p.name, mark)
}

func (w *world) checkParkedEntry(p *process, key *keyModel, id string) {
	for _, entry := range key.entries {
		if entry.id != id {
			continue
		}
		w.mirror.clock++
		entry.parkedAt = w.mirror.clock

		isOrphan := entry.parent != "" && p.referenceErrors[simEntryName(key.name, id)] >= retry.MaxAttempts
		if !entry.invalid && !entry.rejected && !isOrphan && !p.inLateRequest {
			w.failf("%s parked valid entry %s of %s", p.name, id, key.name)
		}
	}
}

func (w *world) checkParkedKey(p *process, key *keyModel, mark markID, reason string) {
	if p.inLateRequest || p.mappingName(key.name) == "" {
		return
	}

	// A deleted key can look as if it were merely missing. It is parked briefly while its name is still in the
	// deleted set, and is parked again if the operator retries it.
	state := &key.states[p.readStates[key.name]]
	usesSets := key.marking == markBySets || key.marking == markEitherWay
	mayLackDeleteMark := !state.deleteMarked || state.alreadyAbsent || usesSets || w.mirror.touchedMarks[mark]
	isMissing := state.absent && mayLackDeleteMark && key.mapping.Missing == Park
	if !state.invalid && !state.rejected && !isMissing && p.referenceErrors[key.name] < retry.MaxAttempts {
		w.failf("%s parked valid key %s: %s", p.name, key.name, reason)
	}
}

// checkFinalState checks that no marks remain, and compares the database with the model.
func (w *world) checkFinalState() {
	markSets := []string{w.keys.Dirty, w.keys.Versions, w.keys.Changed, w.keys.Deleted, w.keys.Waiting}
	for _, name := range w.redis.Keys() {
		// The deferred set of a table that is no longer mapped can still list a key that was marked again and
		// written. That key has no version, so it isn't dirty.
		isDeferredSet := strings.HasPrefix(name, w.keys.Held("")) && name != w.keys.Held(missingTable)
		if isDeferredSet || slices.Contains(markSets, name) {
			w.failf("%s still contains %v at the end", name, w.redis.Peek(name))
		}
	}

	for _, key := range w.mirror.keys {
		switch {
		case key.mapping.Source == Streams:
			w.checkFinalEntries(key)
		case key.latest().rowMayBeNewer:
		case key.latest().absent:
			w.checkFinalAbsentKey(key)
		default:
			w.checkFinalExistingKey(key)
		}
	}
}

func (w *world) checkFinalEntries(key *keyModel) {
	for _, entry := range key.entries {
		name := simEntryName(key.name, entry.id)
		row, hasRow := w.db.rows[entryRowID(key.name, entry.id)]
		switch {
		case !w.isAccountedFor(key, entry):
			w.failf("%s: %s is neither written nor parked", lost, name)
		case !hasRow && !entry.gone && !entry.wasDropped && !w.isParked(name):
			w.failf("%s: %s was written, but has no row", diverged, name)
		case hasRow && row.text != entry.row:
			w.failf("%s: %s: got row %q, want %q", diverged, name, row.text, entry.row)
		case hasRow && w.isParked(name) && entry.writtenAt > entry.parkedAt && !entry.gone:
			w.failf("%s was written, but is still parked", name)
		}
	}
}

func (w *world) checkFinalAbsentKey(key *keyModel) {
	_, hasRow := w.db.rows[key.name]
	parkedOrDropped := w.isParked(key.name) || key.isDropped()
	isParent := key.mapping.Table == "parent" // a foreign key can block its delete

	switch state := key.latest(); {
	case key.wasAbsentSinceRestore(): // the restore may have brought its row back, which status reports
	case key.marking == markNever:
		if hasRow && state.wasScanned {
			w.failf("%s: scans missed that %s is gone, and its row remains", diverged, key.name)
		}
	case !state.deleteMarked:
		if parkedOrDropped && key.mapping.Missing != Park && len(key.states) == 1 {
			w.failf("%s is parked, but never existed", key.name)
		}
	case hasRow && !(parkedOrDropped && isParent):
		w.failf("%s: %s was deleted, but its row remains", diverged, key.name)
	case w.isParked(key.name) && !isParent:
		w.failf("%s was deleted, but is still parked", key.name)
	}
}

func (w *world) checkFinalExistingKey(key *keyModel) {
	state := key.latest()
	row, hasRow := w.db.rows[key.name]
	parkedOrDropped := w.isParked(key.name) || key.isDropped()
	isChild := state.parent != ""
	_, parentExists := w.db.rows[state.parent]

	switch {
	case parkedOrDropped && state.rejected: // even if the database has since become lenient
	case state.invalid, state.rejected && !hasRow, isChild && !parentExists:
		if !parkedOrDropped {
			w.failf("%s: %s can't be written, but isn't parked", lost, key.name)
		}
	case parkedOrDropped && isChild, parkedOrDropped && !hasRow && isReferenced(w.db.rows, key.name):
		// It was parked before the related row arrived.
	case w.isParked(key.name):
		w.failf("%s is parked, but could be written", key.name)
	case !hasRow || row.text != state.row:
		w.failf("%s: %s: got row %q, want %q", diverged, key.name, row.text, state.row)
	}
}
