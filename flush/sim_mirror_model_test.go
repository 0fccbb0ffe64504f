package flush

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/internal/memredis"
)

// A mirrorModel records every state of every key in the mirror workload.
type mirrorModel struct {
	keys   []*keyModel
	byName map[string]*keyModel

	stateAtMark    map[markID]int // the index of the key's state when it was marked
	committedMarks map[markID]bool
	touchedMarks   map[markID]bool // created without a change to the key, such as by a retry

	clock              int  // a logical clock that orders the writing and parking of entries
	hasUnacceptedFlush bool // FLUSHDB ran, and the operator hasn't accepted the loss
}

func newMirrorModel() mirrorModel {
	return mirrorModel{
		byName:         make(map[string]*keyModel),
		stateAtMark:    make(map[markID]int),
		committedMarks: make(map[markID]bool),
		touchedMarks:   make(map[markID]bool),
	}
}

// A markID identifies one version of a dirty key.
type markID struct{ key, version string }

func markOf(row *Row) markID { return markID{row.origin.Mark.Key, row.origin.Mark.Version} }

func (m markID) isDelete() bool { return strings.HasSuffix(m.version, "D") }

// A markMethod is how a producer marks a key as dirty.
type markMethod int

const (
	markByScript  markMethod = iota // with a Producer
	markBySets                      // by adding it to the changed or deleted set
	markEitherWay                   // with one of the above, at random
	markNever                       // only a scan can find its changes
)

// A keyModel is the history of one Redis key.
type keyModel struct {
	name    string
	mapping *Mapping
	marking markMethod
	states  []keyState    // the key is absent in the first one
	entries []*entryModel // for a stream

	// Indexes into states
	committed int // the state that the database has; initially 0
	lastRead  int // the latest state that a worker has read

	// The length of states at certain events, or 0
	droppedAt  int // the operator dropped the parked key
	flushedAt  int // FLUSHDB ran
	restoredAt int // the database was last restored
}

// A keyState is the value of a key between two writes.
type keyState struct {
	writeSeq int

	absent        bool
	deleteMarked  bool // absent, and a producer marked the delete
	alreadyAbsent bool // absent, and the write changed nothing
	wasScanned    bool // absent, but an earlier scan saw the key

	row      string // the expected simRow.text
	parent   string // the key that the row references, or ""
	invalid  bool   // the value can't be converted
	rejected bool   // the value violates a check constraint

	rowMayBeNewer bool // Redis reverted to this state after a worker had read a later one
}

// An entryModel is the history of one stream entry.
type entryModel struct {
	keyState
	id         string
	addedIn    int  // the index of the first stream state that includes it
	gone       bool // Redis no longer has it
	committed  bool
	wasDropped bool

	writtenAt, parkedAt int // the latest times, by mirrorModel.clock
}

func (k *keyModel) latest() *keyState { return &k.states[len(k.states)-1] }

// isDropped reports whether the operator has dropped the key's latest state.
func (k *keyModel) isDropped() bool { return k.droppedAt == len(k.states) }

// wasAbsentSinceRestore reports whether the database was restored, and the key hasn't existed since.
func (k *keyModel) wasAbsentSinceRestore() bool {
	exists := func(s keyState) bool { return !s.absent }
	return k.restoredAt > 0 && !slices.ContainsFunc(k.states[k.restoredAt-1:], exists)
}

const noDeleteMark = false

// recordState appends a key's current value in Redis to its history.
func (w *world) recordState(key *keyModel, deleteMarked bool) {
	var state keyState
	switch value := w.redis.Peek(key.name); {
	case value.Kind == memredis.None:
		// Removing the last field or member also deletes a key.
		state.absent = true
		state.deleteMarked = deleteMarked || key.latest().deleteMarked
		state.alreadyAbsent = key.latest().absent && !deleteMarked
		_, state.wasScanned = w.redis.Peek(w.keys.Digests(key.mapping.Table)).Fields[key.name]
		for _, entry := range key.entries {
			entry.gone = true
		}
	case value.Kind != memredis.Kind(key.mapping.Source):
		state.invalid = true
	case value.Kind == "hash":
		state = stateOfFields(key.mapping, value.Fields)
	case value.Kind == "string":
		state.row = "[" + value.Text + "]"
		state.classify(value.Text)
	case value.Kind == "set":
		state.row = strings.Join(value.Members, " ")
		state.invalid = value.Len() > maxSetSize
		for _, member := range value.Members {
			state.classify(member)
		}
	case value.Kind == "stream":
		key.recordEntry(value.Entries[len(value.Entries)-1])
	}

	state.writeSeq = w.writeSeq
	key.states = append(key.states, state)
}

func (k *keyModel) recordEntry(added memredis.Entry) {
	fields := make(map[string]string)
	for pair := range slices.Chunk(added.Pairs, 2) {
		fields[pair[0]] = pair[1]
	}
	entry := &entryModel{keyState: stateOfFields(k.mapping, fields), id: added.ID.String(), addedIn: len(k.states)}
	k.entries = append(k.entries, entry)
}

// stateOfFields returns the state of a hash or a stream entry.
func stateOfFields(m *Mapping, fields map[string]string) keyState {
	var state keyState
	var cells []string
	for _, column := range m.Columns {
		value, exists := fields[column.Name]
		switch {
		case column.Field == "id":
			continue
		case !exists:
			value = "<nil>"
		case column.Type == Int64:
			state.classify(value)
		}
		if column.Name == "parent" && exists {
			state.parent = "parent:" + value
		}
		cells = append(cells, value)
	}
	state.row = fmt.Sprint(cells)
	return state
}

// classify flags the state if a value for an integer column can't be written.
func (s *keyState) classify(value string) {
	n, err := strconv.Atoi(value)
	s.invalid = s.invalid || err != nil
	s.rejected = s.rejected || n == rejectedValue
}

// recordAllKeysLost records a FLUSHDB.
func (w *world) recordAllKeysLost() {
	for _, key := range w.mirror.keys {
		if !w.mirror.hasUnacceptedFlush {
			key.flushedAt = len(key.states)
		}
		key.states = append(key.states, keyState{absent: true, writeSeq: w.writeSeq})
		for _, entry := range key.entries {
			entry.gone = true
		}
	}
	w.mirror.hasUnacceptedFlush = true
}

// A keySnapshot is a key's model at the time when Redis was copied.
type keySnapshot struct {
	stateCount int
	isDropped  bool
	entries    []entryModel
}

func (k *keyModel) snapshot() keySnapshot {
	entries := lists.Map(k.entries, func(e *entryModel) entryModel { return *e })
	return keySnapshot{stateCount: len(k.states), isDropped: k.isDropped(), entries: entries}
}

// revertTo records that Redis was rolled back to a snapshot.
func (k *keyModel) revertTo(old keySnapshot) {
	if old.stateCount < len(k.states) {
		state := k.states[old.stateCount-1]
		state.rowMayBeNewer = state.rowMayBeNewer || k.lastRead >= old.stateCount
		k.states = append(k.states, state)
	}

	k.droppedAt = 0
	if old.isDropped {
		k.droppedAt = len(k.states)
	}
	for i, entry := range k.entries {
		entry.gone = i >= len(old.entries) || old.entries[i].gone
		entry.writtenAt = 0 // it may be parked again
	}
}

// A marksSnapshot is the job's state in Redis just before a script runs.
type marksSnapshot struct {
	versions map[string]string
	cursors  map[string]string
	deferred map[string]float64 // only for the hold script: the set that it adds to
}

func (w *world) snapshotMarks() marksSnapshot {
	return marksSnapshot{
		versions: maps.Clone(w.redis.Peek(w.keys.Versions).Fields),
		cursors:  maps.Clone(w.redis.Peek(w.keys.Cursors).Fields),
	}
}

// recordNewMarks records and returns the marks created since a snapshot.
func (w *world) recordNewMarks(before marksSnapshot) []markID {
	var marks []markID
	for key, version := range w.redis.Peek(w.keys.Versions).Fields {
		if before.versions[key] != version {
			mark := markID{key, version}
			w.mirror.stateAtMark[mark] = len(w.mirror.byName[key].states) - 1
			delete(w.mirror.committedMarks, mark)
			marks = append(marks, mark)
		}
	}
	return marks
}
