package flush

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/sink"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// A simDB is the database of a world. A transaction locks the row of the claim from its check of the
// fence to its end.
type simDB struct {
	epoch  int64
	fence  uint64
	owner  string
	locked *request
	rows   map[string]simRow // by key; for a stream by key and entry
	broken map[string]bool   // tables that refuse every write
	takes  bool              // accepts refusedValue too
	items  itemTables

	checkpoint dialect.Checkpoint
	location   flushstate.Location
	isAway     bool
}

// A simRow is the row, or the rows, of a key.
type simRow struct {
	text   string
	parent string // the key of the row that it refers to, or ""
	kids   map[string]int64
}

// A refusal is an error of the database.
type refusal struct {
	class Class
	text  string
}

func (e *refusal) Error() string { return e.text }

// Mistakes that can be planted in the database, or in the order of its steps.
const (
	noFence           flaw = "no fence: a transaction does not look at the claim"
	fenceBefore       flaw = "the fence is checked before the transaction, not in it"
	replyBeforeCommit flaw = "a write says that it is done before it is committed"
)

// simSink is one worker's connection to the database.
type simSink struct {
	world *world
	slot  *slot
}

var _ Sink = simSink{}

func (s simSink) Check(context.Context) error {
	return s.ask("ping", func(*simDB) error { return nil })
}

func (s simSink) Identity(context.Context) (string, error) { return "sim", nil }

// forgetsClaim is what a worker knows without the claim in the database.
const forgetsClaim flaw = "the database does not tell that the job was claimed before"

func (s simSink) Current(context.Context, string) (row sqlfence.Row, err error) {
	if s.world.flaw == forgetsClaim {
		return sqlfence.Row{}, nil
	}
	if s.world.flaw == staleHold && s.slot != nil {
		return sqlfence.Row{Epoch: s.slot.epoch}, nil
	}
	err = s.ask("current", func(db *simDB) error {
		row.Epoch = db.epoch
		return nil
	})
	return row, err
}

func (s simSink) Class(err error) Class {
	var refused *refusal
	if errors.As(err, &refused) {
		return refused.class
	}
	return Transient
}

func (s simSink) Claim(_ context.Context, _ string, holder sqlfence.Holder) (Term, error) {
	db, t := s.world.database(s.slot), &simTerm{slot: s.slot}
	fence, owner := uint64(holder.Fence()), holder.Owner()
	r := &request{slot: s.slot, what: "claim", isSQL: true, blocked: func() bool { return db.locked != nil }}
	r.steps = []func() bool{
		func() bool {
			switch {
			case fence < db.fence:
				r.err = fmt.Errorf("%w: the claim of %s stands", sqlfence.ErrFenced, db.owner)
			case fence > db.fence:
				db.fence, db.owner = fence, owner
				db.epoch++
			}
			t.epoch, t.slot.epoch = db.epoch, db.epoch
			s.slot.world.note(s.slot.name, "claims", fmt.Sprint("epoch ", db.epoch, " error ", r.err))
			return false
		},
		func() bool { return true },
	}
	s.slot.world.submit(r)
	if r.err != nil {
		return nil, r.err
	}
	return t, nil
}

type simTerm struct {
	slot  *slot
	epoch int64
}

func (t *simTerm) Epoch() int64 { return t.epoch }

func (t *simTerm) stands() bool { return t.slot.fence == t.slot.world.database(t.slot).fence }

func (t *simTerm) RaiseEpoch(_ context.Context, seen int64) error {
	db := t.slot.world.database(t.slot)
	r := &request{slot: t.slot, what: "raise", isSQL: true, blocked: func() bool { return db.locked != nil }}
	raised := int64(0)
	r.steps = []func() bool{
		func() bool {
			if !t.stands() {
				r.err = sqlfence.ErrFenced
				return false
			}
			db.epoch = max(db.epoch, seen) + 1
			raised, t.slot.epoch = db.epoch, db.epoch
			return false
		},
		func() bool { return true },
	}
	t.slot.world.submit(r)
	if r.err == nil {
		t.epoch = raised
	}
	return r.err
}

// A change is a row to write in a transaction.
type change struct {
	row   Row
	state int // of its key, when the worker read it
}

func (t *simTerm) Write(ctx context.Context, number int64, rows []Row) (err error) {
	w, step := t.slot.world, sink.TxOptionsFrom(ctx).Step
	var sent *dialect.CheckpointStep // a late commit must not see what the worker does to its step
	if step != nil {
		sent = &dialect.CheckpointStep{Known: step.Known, Next: step.Next}
	}
	if w.takes != nil {
		err = t.writeItems(rows, sent)
	} else {
		err = t.writeMirrors(number, rows, sent)
	}
	if err == nil {
		step.NoteCommitted()
		w.countDrops(t.slot, rows)
	}
	return err
}

func (t *simTerm) writeMirrors(number int64, rows []Row, step *dialect.CheckpointStep) error {
	w, db := t.slot.world, t.slot.world.database(t.slot)
	changes := make([]change, len(rows))
	for i := range rows {
		changes[i] = change{rows[i], t.slot.reads[rows[i].origin.Mark.Key]}
	}
	r := &request{slot: t.slot, what: "write", isSQL: true, args: namesOf(rows)}
	r.undo = func() {
		if db.locked == r {
			db.locked = nil
		}
	}
	r.blocked = func() bool { return r.phase == 1 && db.locked != nil }
	fencedBefore := !t.stands()
	r.steps = []func() bool{
		func() bool {
			t.checkBatch(rows)
			_, r.err = db.apply(t.epoch<<32|number, changes)
			w.note(t.slot.name, "write, first step", fmt.Sprint(r.args, " error ", r.err))
			if r.err != nil {
				w.countRefusal(t.slot, rows, r.err)
			}
			return r.err != nil
		},
		func() bool {
			r.err = t.checkClaim(fencedBefore, step)
			if r.err == nil && w.flaw != noFence && w.flaw != fenceBefore {
				db.locked = r
			}
			return r.err != nil
		},
		func() bool {
			if w.flaw == replyBeforeCommit && w.rng.IntN(2) == 0 {
				w.late = append(w.late, t.lateCommit(number, changes, step))
				r.undo()
				return true
			}
			t.commit(number, changes, step)
			r.undo()
			return false
		},
		func() bool { return true },
	}
	w.submit(r)
	return r.err
}

// checkBatch checks the rows that a worker sends.
func (t *simTerm) checkBatch(rows []Row) {
	w, names := t.slot.world, namesOf(rows)
	inOrder := slices.IsSortedFunc(rows, func(a, b Row) int {
		return cmp.Or(cmp.Compare(a.origin.Route.Rank, b.origin.Route.Rank), cmp.Compare(a.Key[0].(int64), b.Key[0].(int64)))
	})
	if !inOrder {
		w.fail("the rows of %s are in no order: %v", t.slot.name, names)
	}
	for i := range rows {
		if !t.slot.paged[rows[i].origin.Mark.Key+" "+rows[i].origin.Mark.Version] {
			w.fail("%s writes what it has read in a pause: %s", t.slot.name, names[i])
		}
	}
}

// checkClaim is the end of a transaction.
func (t *simTerm) checkClaim(fencedBefore bool, step *dialect.CheckpointStep) error {
	w, db := t.slot.world, t.slot.world.database(t.slot)
	switch {
	case w.flaw == noFence, w.flaw == fenceBefore && !fencedBefore:
		return nil
	case t.stands():
		return db.checkStep(step)
	}
	w.note(t.slot.name, "write is fenced", nil)
	return fmt.Errorf("%w: the claim of %s stands", sqlfence.ErrFenced, db.owner)
}

// lateCommit is the commit of a write that has already reported success.
func (t *simTerm) lateCommit(number int64, changes []change, step *dialect.CheckpointStep) *request {
	r := &request{slot: t.slot, what: "late commit"}
	r.steps = []func() bool{func() bool {
		if t.stands() && !t.slot.crashed {
			t.commit(number, changes, step)
		}
		return true
	}}
	return r
}

func namesOf(rows []Row) []string {
	names := make([]string, len(rows))
	for i := range rows {
		names[i] = rows[i].origin.ParkedName() + "@" + rows[i].origin.Mark.Version
		if rows[i].Delete {
			names[i] += " delete"
		}
	}
	return names
}

// commit makes changes in the database, and checks them.
func (t *simTerm) commit(number int64, changes []change, step *dialect.CheckpointStep) {
	w := t.slot.world
	for i := range changes {
		w.checkWriter(t.slot, changes[i].row.Mapping.Table, true)
	}
	w.note(t.slot.name, "commits", number&0xff)
	if !t.stands() && w.flaw != noFence && w.flaw != fenceBefore {
		w.fail("%s has written after a newer claim", t.slot.name)
	}
	broken, takes := w.db.broken, w.db.takes
	w.db.broken, w.db.takes = nil, true // a change of a table has to wait for the transaction
	rows, err := w.db.apply(t.epoch<<32|number, changes)
	w.db.broken, w.db.takes = broken, takes
	if err != nil {
		return // only with a planted mistake: another worker has written meanwhile
	}
	w.db.rows = rows
	w.db.applyStep(step)
	for i := range changes {
		w.checkRow(&changes[i], step)
	}
}

// apply returns the rows after some changes.
func (db *simDB) apply(version int64, changes []change) (map[string]simRow, error) {
	rows := maps.Clone(db.rows)
	for i := range changes {
		row := &changes[i].row
		if err := db.checkTable(row.Mapping.Table); err != nil {
			return nil, &TableError{row.origin.Route.Name, errors.Unwrap(err)}
		}
		if err := db.applyRow(rows, row, version); err != nil {
			return nil, &TableError{row.origin.Route.Name, err}
		}
	}
	return rows, nil
}

func (db *simDB) checkTable(table string) error {
	if db.broken[table] || table == wrongTable {
		return &TableError{table, &refusal{BadSchema, "no such column"}}
	}
	return nil
}

func (db *simDB) applyRow(rows map[string]simRow, row *Row, version int64) error {
	key := row.origin.Mark.Key
	switch {
	case row.Delete:
		for _, other := range rows {
			if other.parent == key {
				return &refusal{BadReference, "a row refers to it"}
			}
		}
		delete(rows, key)
		return nil
	case row.origin.Entry != "":
		key += "|" + row.origin.Entry
	case row.Values == nil:
		return db.applyKids(rows, row, version)
	}
	values := row.Values
	if row.origin.Entry != "" {
		values = row.Children[0][1:]
	}
	next := simRow{text: fmt.Sprint(values)}
	if slices.Contains(values, any(int64(refusedValue))) && !db.takes {
		return &refusal{BadRow, "a check refuses it"}
	}
	if parent := values[len(values)-1]; parent != nil && hasParent(row.Mapping.Table) {
		next.parent = fmt.Sprintf("parent:%d", parent)
		if _, there := rows[next.parent]; !there {
			return &refusal{BadReference, "there is no " + next.parent}
		}
	}
	rows[key] = next
	return nil
}

// applyKids replaces the rows of a set: it deletes those that do not get the version.
func (db *simDB) applyKids(rows map[string]simRow, row *Row, version int64) error {
	kids := make(map[string]int64)
	maps.Copy(kids, rows[row.origin.Mark.Key].kids)
	for _, child := range row.Children {
		if child[0] == any(int64(refusedValue)) && !db.takes {
			return &refusal{BadRow, "a check refuses it"}
		}
		kids[fmt.Sprint(child[0])] = version
	}
	maps.DeleteFunc(kids, func(_ string, v int64) bool { return v != version })
	rows[row.origin.Mark.Key] = simRow{text: textOfKids(kids), kids: kids}
	return nil
}

func textOfKids(kids map[string]int64) string {
	return strings.Join(slices.Sorted(maps.Keys(kids)), " ")
}

func (w *world) countRefusal(s *slot, rows []Row, err error) {
	var refused *refusal
	if errors.As(err, &refused) && refused.class == BadReference && len(rows) == 1 {
		s.refusals[rows[0].origin.ParkedName()]++
	}
}
