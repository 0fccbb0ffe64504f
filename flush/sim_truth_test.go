package flush

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
	"github.com/lockkeeper/lockkeeper/internal/memredis"
)

// This file has what the simulator knows about each key, and the checks that use it.

// The mappings of the simulated job.
var simMappings = []Mapping{
	{
		Keys: "parent:{id}", Table: "parent", Key: []Column{{Name: "id", Type: Int64}}, Missing: Park, Source: Hashes,
		Columns: []Column{{Name: "name", Type: Text}, {Name: "n", Type: Int64}},
	},
	{
		Keys: "child:{id}", Table: "child", Key: []Column{{Name: "id", Type: Int64}}, Source: Hashes,
		Columns: []Column{{Name: "n", Type: Int64}, {Name: "parent", Type: Int64}},
	},
	{
		Keys: "text:{id}", Table: "text", Key: []Column{{Name: "id", Type: Int64}}, Missing: Delete, Source: Strings, Scan: time.Hour, ScanDeletes: 1,
		Columns: []Column{{Name: "value", Type: Int64}},
	},
	{
		Keys: "set:{id}", Table: "sets", Key: []Column{{Name: "id", Type: Int64}}, Missing: Delete, Source: Sets, Limit: 3,
		Columns: []Column{{Name: "member", Type: Int64}},
	},
	{
		Keys: "log:{id}", Table: "log", Key: []Column{{Name: "key", Field: "id", Type: Int64}}, Source: Streams,
		Columns: []Column{{Name: "entry", Field: "id", Type: Text}, {Name: "n", Type: Int64}, {Name: "parent", Type: Int64}},
	},
}

// refusedValue is a number that the database refuses.
const refusedValue = 666

// hasParent reports whether the last column of a table refers to a row of the table
// parent.
func hasParent(table string) bool { return table == "child" || table == "log" }

// A truth is the history of a key.
type truth struct {
	key       string
	mapping   *Mapping
	bySets    bool    // its producer uses the sets changed and deleted
	mixed     bool    // its producer uses the sets or the mark script, at random
	unmarked  bool    // its producer marks nothing, and only a scan can find its changes
	states    []state // in the first one the key does not exist
	committed int     // the state that the database has; 0 also before the first commit
	dropped   int     // how many states there were when an operator dropped the parked key
	lostFrom  int     // the first state after Redis was emptied
	entries   []*entryTruth

	lastRead   int // the last state that a worker has read
	restoredAt int // how many states there were when the database was last restored
}

// A state is the value of a key between two writes.
type state struct {
	absent   bool
	recorded bool   // absent: a producer has recorded the delete
	idle     bool   // absent: a write has changed nothing
	scanned  bool   // absent: an earlier scan has seen the key
	text     string // of its row in the database
	bad      bool   // its value can't be converted
	refused  bool   // the database refuses it
	parent   string // the key that it refers to, or ""

	counter  int  // world.counter at its write
	isOutrun bool // Redis has gone back to it after a worker had read a later one, which the row may keep
}

// An entryTruth is one entry of a stream.
type entryTruth struct {
	id         string
	state          // of its row
	from       int // the state of the stream after this entry was added
	gone       bool
	committed  bool
	wasDropped bool
	writtenAt  int // when it was last written, and last parked, by world.ticks
	parkedAt   int
}

// newState notes the state of a key after a write.
func (w *world) newState(key string, recorded bool) {
	t := w.byKey[key]
	o := w.redis.Peek(key)
	s := state{absent: o.Kind == memredis.None}
	switch {
	case s.absent:
		// A marked command that removes the last field or element of a key deletes it.
		before := t.states[len(t.states)-1]
		s.recorded = recorded || before.recorded
		s.idle = before.absent && !recorded
		_, s.scanned = w.redis.Peek(w.keys.Digests(t.mapping.Table)).Fields[key]
		for _, e := range t.entries {
			e.gone = true
		}
	case o.Kind != memredis.Kind(t.mapping.Source):
		s.bad = true
	case o.Kind == "hash":
		s = stateOf(t.mapping, o.Fields)
	case o.Kind == "string":
		s.text = "[" + o.Text + "]"
		s.bad, s.refused = judge(o.Text)
	case o.Kind == "set":
		s = stateOfSet(o)
	case o.Kind == "stream":
		last := o.Entries[len(o.Entries)-1]
		fields := make(map[string]string)
		for pair := range slices.Chunk(last.Pairs, 2) {
			fields[pair[0]] = pair[1]
		}
		of := stateOf(t.mapping, fields)
		t.entries = append(t.entries, &entryTruth{id: last.ID.String(), state: of, from: len(t.states)})
	}
	s.counter = w.counter
	t.states = append(t.states, s)
}

// stateOf returns the state of a hash, or of an entry of a stream.
func stateOf(m *Mapping, fields map[string]string) state {
	var s state
	row := make([]string, 0, 2)
	for i := range m.Columns {
		c := &m.Columns[i]
		text, there := fields[c.Name]
		switch {
		case c.Field == "id":
			continue
		case !there:
			text = "<nil>"
		case c.Type == Int64:
			isBad, refused := judge(text)
			s.bad, s.refused = s.bad || isBad, s.refused || refused
		}
		if c.Name == "parent" && there {
			s.parent = "parent:" + text
		}
		row = append(row, text)
	}
	s.text = fmt.Sprint(row)
	return s
}

// judge reports whether a text is no number, or one that the database refuses.
func judge(text string) (isBad, refused bool) {
	n, err := strconv.Atoi(text)
	return err != nil, n == refusedValue
}

func stateOfSet(o memredis.Value) state {
	s := state{text: strings.Join(o.Members, " "), bad: o.Len() > 3}
	for _, m := range o.Members {
		isBad, refused := judge(m)
		s.bad = s.bad || isBad
		s.refused = s.refused || refused
	}
	return s
}

// simEntryName returns the name under which an entry of a stream is parked.
func simEntryName(key, id string) string { return key + " entry " + id }

// entryOrder returns a number that grows with the IDs of nextID. A cursor may have a larger sequence number.
func entryOrder(id string) uint64 {
	var ms, sequence uint64
	_, _ = fmt.Sscanf(id, "%d-%d", &ms, &sequence)
	return 4*ms + min(sequence, 3)
}

// checkRow checks a row that has just been committed.
func (w *world) checkRow(c *change, step *dialect.CheckpointStep) {
	key := c.row.origin.Mark.Key
	t := w.byKey[key]
	if w.emptied && c.state >= t.lostFrom {
		w.fail("HARMED: %s is written from an emptied Redis, and no operator has accepted that", key)
	}
	if c.row.origin.Entry != "" {
		w.checkEntry(t, c.row.origin.Entry)
		return
	}
	if c.state < t.committed {
		w.fail("%s went back: state %d is written over %d", key, c.state, t.committed)
	}
	w.checkOverwrite(key, t.states[t.committed].counter, t.states[c.state].counter, step)
	// A mark inherits a parked delete, also if the key has come back since, and has then expired.
	wasDeleted := slices.ContainsFunc(t.states[min(t.committed+1, c.state):c.state+1], func(s state) bool { return s.recorded })
	t.committed = c.state
	w.done[key+" "+c.row.origin.Mark.Version] = true
	s := &t.states[c.state]
	switch {
	case c.row.Delete && !strings.HasSuffix(c.row.origin.Mark.Version, "D") && t.mapping.Missing != Delete && !wasDeleted:
		w.fail("%s is deleted, and nobody said so", key)
	case c.row.Delete != s.absent:
		w.fail("%s: delete is %v, and state %d is %+v", key, c.row.Delete, c.state, *s)
	case !c.row.Delete && w.db.rows[key].text != s.text:
		w.fail("%s is written as %q, and state %d is %q", key, w.db.rows[key].text, c.state, s.text)
	}
}

func (w *world) checkEntry(t *truth, id string) {
	for _, e := range t.entries {
		if e.id != id {
			continue
		}
		w.ticks++
		e.committed, e.writtenAt = true, w.ticks
		if got := w.db.rows[t.key+"|"+id].text; got != e.text {
			w.fail("entry %s of %s is written as %q, and it is %q", id, t.key, got, e.text)
		}
		return
	}
	w.fail("there is no entry %s in %s", id, t.key)
}

// isParked reports whether a key or an entry is parked now.
func (w *world) isParked(name string) bool {
	_, there := w.redis.Peek(w.keys.Parked).Fields[name]
	return there
}

// safe reports whether an entry is in the database or parked, or need not be.
func (w *world) safe(t *truth, e *entryTruth) bool {
	return e.committed || e.gone || e.wasDropped || w.isParked(simEntryName(t.key, e.id))
}

// checkCursors checks that no cursor has moved over an entry that is not safe.
func (w *world) checkCursors(before shot, by string) {
	for key, cursor := range w.redis.Peek(w.keys.Cursors).Fields {
		isHandoff := key == w.keys.Cursors // a wrong one makes the next worker move a cursor too far
		if isHandoff || before.cursors[key] == cursor {
			continue
		}
		t := w.byKey[key]
		for _, e := range t.entries {
			if !w.safe(t, e) && entryOrder(e.id) <= entryOrder(cursor) {
				w.fail("%s has moved the cursor of %s to %s, over entry %s", by, key, cursor, e.id)
			}
		}
	}
}

// checkHold checks that only marks were put aside that the worker has read.
func (w *world) checkHold(s *slot, before shot, set string) {
	if s.lateNow {
		return
	}
	for key := range w.redis.Peek(set).Scores {
		if _, was := before.aside[key]; was {
			continue
		}
		version := w.redis.Peek(w.keys.Versions).Fields[key]
		if _, read := s.paged[key+" "+version]; !read {
			w.fail("%s has put the mark %s of %s aside, which it has not read", s.name, version, key)
		}
	}
}

// checkAck checks that the keys of all removed marks were written, or need not be.
func (w *world) checkAck(s *slot, before shot, args []string, reply any) {
	if list := reply.([]any); len(list) != 3 {
		return // fenced
	}
	for i := 3; i+2 < len(args); i += 3 {
		name, version, why := args[i], args[i+1], args[i+2]
		if before.versions[name] != version {
			continue
		}
		key, id, isEntry := strings.Cut(name, " entry ")
		t := w.byKey[key]
		switch {
		case isEntry && why != "":
			w.checkParkedEntry(s, t, id)
		case isEntry:
		case t == nil:
			w.fail("%s has acknowledged %s, which nobody wrote", s.name, name)
		case why != "":
			w.checkParked(s, t, version, why)
		case t.mapping.Source == Streams:
			if s.missingStreams[key] {
				continue // only a failover can have brought its entries back, and the final comparison covers them
			}
			for _, e := range t.entries {
				if from, known := w.marks[key+" "+version]; known && e.from <= from && !w.safe(t, e) {
					w.fail("%s has acknowledged %s of %s, and entry %s is not written", s.name, version, key, e.id)
				}
			}
		default:
			w.checkTaken(s, t, version)
		}
	}
}

// checkTaken checks a mark that was removed because its key was written or missing.
func (w *world) checkTaken(s *slot, t *truth, version string) {
	if version == "" || w.done[t.key+" "+version] {
		return
	}
	missing := t.mapping.Missing == "" && !strings.HasSuffix(version, "D")
	if missing && (t.states[s.reads[t.key]].absent || s.lateNow) {
		return
	}
	w.fail("DIVERGED: %s has acknowledged %s of %s, which is not written", s.name, version, t.key)
}

func (w *world) checkParkedEntry(s *slot, t *truth, id string) {
	for _, e := range t.entries {
		if e.id != id {
			continue
		}
		w.ticks++
		e.parkedAt = w.ticks
		if !e.bad && !e.refused && !s.lateNow && (e.parent == "" || s.refusals[simEntryName(t.key, id)] < retry.MaxAttempts) {
			w.fail("%s has parked entry %s of %s without a reason", s.name, id, t.key)
		}
	}
}

func (w *world) checkParked(s *slot, t *truth, version, why string) {
	if s.lateNow || s.tableOf(t.key) == "" {
		return
	}
	of := &t.states[s.reads[t.key]]
	// A key that is in the set of deleted keys by now is parked for a moment. A deleted key that an operator
	// has retried is parked again.
	missing := of.absent && (!of.recorded || of.idle || t.bySets || w.touched[t.key+" "+version]) && t.mapping.Missing == Park
	if !of.bad && !of.refused && !missing && s.refusals[t.key] < retry.MaxAttempts {
		w.fail("%s has parked %s without a reason: %s", s.name, t.key, why)
	}
}

// checkEnd compares everything after all work is done.
func (w *world) checkEnd() {
	k := w.keys
	for _, key := range w.redis.Keys() {
		// The set of a table that no mapping has can keep the name of a key that was marked again and written. It has no
		// version then, so it is no mark.
		isHeld := strings.HasPrefix(key, k.Held("")) && key != k.Held(wrongTable)
		if isHeld || slices.Contains([]string{k.Dirty, k.Versions, k.Changed, k.Deleted, k.Waiting}, key) {
			w.fail("at the end %s has %v", key, w.redis.Peek(key))
		}
	}
	for _, t := range w.truths {
		if t.mapping.Source == Streams {
			w.checkEntries(t)
			continue
		}
		w.checkKey(t)
	}
}

func (w *world) checkEntries(t *truth) {
	for _, e := range t.entries {
		name := simEntryName(t.key, e.id)
		row, there := w.db.rows[t.key+"|"+e.id]
		switch {
		case !w.safe(t, e):
			w.fail("LOST: entry %s of %s", e.id, t.key)
		case !there && !e.gone && !e.wasDropped && !w.isParked(name):
			w.fail("DIVERGED: entry %s of %s was written, and the database lacks it", e.id, t.key)
		case there && row.text != e.text:
			w.fail("DIVERGED: entry %s of %s is %q and not %q", e.id, t.key, row.text, e.text)
		case there && w.isParked(name) && e.writtenAt > e.parkedAt && !e.gone:
			w.fail("entry %s of %s is written, and still parked", e.id, t.key)
		}
	}
}

// wasAbsentSinceRestore reports whether a key has not existed since the database was last restored.
func (t *truth) wasAbsentSinceRestore() bool {
	return t.restoredAt > 0 && !slices.ContainsFunc(t.states[t.restoredAt-1:], func(s state) bool { return !s.absent })
}

func (w *world) checkKey(t *truth) {
	s := &t.states[len(t.states)-1]
	row, there := w.db.rows[t.key]
	put := w.isParked(t.key) || t.dropped == len(t.states)
	refers := s.parent != ""
	_, parentThere := w.db.rows[s.parent]
	referred := false
	for _, other := range w.db.rows {
		referred = referred || other.parent == t.key
	}
	switch {
	case s.isOutrun:
	case s.absent && t.wasAbsentSinceRestore(): // its row may be back, which the status reports
	case s.absent && t.unmarked:
		if there && s.scanned {
			w.fail("DIVERGED: %s is gone, which a scan has to find, and its row is there", t.key)
		}
	case s.absent && !s.recorded:
		if put && t.mapping.Missing != Park && len(t.states) == 1 {
			w.fail("%s is parked, and was never there", t.key)
		}
	case s.absent && there && !(put && t.mapping.Table == "parent"):
		w.fail("DIVERGED: %s was deleted, and its row is there", t.key)
	case s.absent && w.isParked(t.key) && t.mapping.Table != "parent":
		w.fail("%s was deleted, and is parked", t.key)
	case s.absent:
	case put && s.refused: // the database may accept it by now
	case s.bad || s.refused && !there || refers && !parentThere:
		if !put {
			w.fail("LOST: %s can't be written, and is not parked", t.key)
		}
	case put && refers, put && referred && !there: // it was parked before the other row came
	case put && w.isParked(t.key):
		w.fail("%s is parked, and can be written", t.key)
	case !there || row.text != s.text:
		w.fail("DIVERGED: %s is %q in the database, and %q on Redis", t.key, row.text, s.text)
	}
}
