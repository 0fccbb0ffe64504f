package flush

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// This file simulates the mirror workload's tables and transactions.

// A simRow is the row of a key or stream entry, or all the rows of a set.
type simRow struct {
	text    string
	parent  string           // the key of the row that it references, or ""
	members map[string]int64 // for a set: the version of each member's row
}

func entryRowID(key, entryID string) string { return key + "|" + entryID }

func isReferenced(rows map[string]simRow, key string) bool {
	for _, row := range rows {
		if row.parent == key {
			return true
		}
	}
	return false
}

// A rowWrite is one row of a transaction.
type rowWrite struct {
	row   Row
	state int // the index of the key's state that the worker read
}

// writeMirrors runs a transaction in four steps: the statements, the fencing check, the commit and the reply.
func (t *simTerm) writeMirrors(number int64, rows []Row, step *dialect.CheckpointStep) error {
	w, db := t.world, t.db()
	writes := lists.Map(rows, func(row Row) rowWrite { return rowWrite{row, t.proc.readStates[row.origin.Mark.Key]} })
	heldClaimAtStart := t.holdsClaim()
	r := &request{proc: t.proc, name: "write", isSQL: true, args: describeRows(rows)}

	runStatements := func() bool {
		w.checkBatch(t.proc, rows)
		_, r.err = db.rowsAfter(writes, t.rowVersion(number))
		w.log(t.proc.name, "writes", fmt.Sprint(r.args, " error ", r.err))
		if errors.Is(r.err, errForeignKey) && len(rows) == 1 {
			t.proc.referenceErrors[rows[0].origin.ParkedName()]++
		}
		return r.err != nil
	}
	lockClaim := func() bool {
		switch {
		case w.bug == noFence, w.bug == fenceOutsideTx && heldClaimAtStart:
		case t.holdsClaim():
			r.err = db.validateStep(step)
		default:
			w.log(t.proc.name, writeFenced, nil)
			r.err = db.fencedError()
		}
		if r.err == nil && !w.bug.breaksFencing() {
			db.lockedBy = r
		}
		return r.err != nil
	}
	unlockClaim := func() {
		if db.lockedBy == r {
			db.lockedBy = nil
		}
	}
	commit := func() bool {
		defer unlockClaim()
		if w.bug == replyBeforeCommit && w.oneIn(2) {
			w.delay(t.proc, "commit", func() {
				if t.holdsClaim() && !t.proc.crashed {
					t.commitMirrors(number, writes, step)
				}
			})
			return true
		}
		t.commitMirrors(number, writes, step)
		return false
	}

	r.steps = []requestStep{runStatements, lockClaim, commit, deliverReply}
	r.blocked = func() bool { return r.stepsDone == 1 && db.isLocked() } // before lockClaim
	r.onAbandon = unlockClaim
	return w.submit(r)
}

func (t *simTerm) rowVersion(number int64) int64 { return t.epoch<<32 | number }

func describeRows(rows []Row) []string {
	return lists.Map(rows, func(row Row) string {
		name := row.origin.ParkedName() + "@" + row.origin.Mark.Version
		if row.Delete {
			name += " delete"
		}
		return name
	})
}

// commitMirrors applies a transaction, and has the oracle check it.
func (t *simTerm) commitMirrors(number int64, writes []rowWrite, step *dialect.CheckpointStep) {
	w := t.world
	for i := range writes {
		w.checkNotClone(t.proc, writes[i].row.Mapping.Table)
		w.checkNotPaused(t.proc, writes[i].row.Mapping.Table)
	}
	w.log(t.proc.name, workerCommits, number&0xff)
	if !t.holdsClaim() && !w.bug.breaksFencing() {
		w.failf("%s committed after a newer claim", t.proc.name)
	}

	// A schema change would have waited for this transaction, so it can't fail the commit.
	unconstrained := simDB{rows: w.db.rows, isLenient: true}
	rows, err := unconstrained.rowsAfter(writes, t.rowVersion(number))
	if err != nil {
		return // another worker wrote in the meantime, which takes an injected bug
	}

	w.db.rows = rows
	w.db.applyStep(step)
	for i := range writes {
		w.checkCommittedRow(&writes[i], step)
	}
}

// rowsAfter returns a copy of the rows with the writes applied.
func (db *simDB) rowsAfter(writes []rowWrite, version int64) (map[string]simRow, error) {
	rows := maps.Clone(db.rows)
	for i := range writes {
		row := &writes[i].row
		if err := db.applyRow(rows, row, version); err != nil {
			return nil, &TableError{row.origin.Route.Name, err}
		}
	}
	return rows, nil
}

func (db *simDB) applyRow(rows map[string]simRow, row *Row, version int64) error {
	id := row.origin.Mark.Key
	values := row.Values
	switch {
	case db.isBroken(row.Mapping.Table):
		return errNoSuchColumn
	case row.Delete && isReferenced(rows, id):
		return errForeignKey
	case row.Delete:
		delete(rows, id)
		return nil
	case row.origin.Entry != "":
		id = entryRowID(id, row.origin.Entry)
		values = row.Children[0][1:] // without the entry ID
	case values == nil:
		return db.applySet(rows, row, version)
	}

	if slices.ContainsFunc(values, db.rejects) {
		return errCheckConstraint
	}
	next := simRow{text: fmt.Sprint(values)}
	if parent := values[len(values)-1]; parent != nil && hasParent(row.Mapping.Table) {
		next.parent = fmt.Sprintf("parent:%d", parent)
		if _, exists := rows[next.parent]; !exists {
			return errForeignKey
		}
	}
	rows[id] = next
	return nil
}

// applySet upserts a set's members with the given version, and deletes the rows that have any other version.
func (db *simDB) applySet(rows map[string]simRow, row *Row, version int64) error {
	key := row.origin.Mark.Key
	members := make(map[string]int64)
	maps.Copy(members, rows[key].members)
	for _, child := range row.Children {
		if db.rejects(child[0]) {
			return errCheckConstraint
		}
		members[fmt.Sprint(child[0])] = version
	}

	maps.DeleteFunc(members, func(_ string, v int64) bool { return v != version })
	rows[key] = simRow{text: strings.Join(slices.Sorted(maps.Keys(members)), " "), members: members}
	return nil
}

func (db *simDB) rejects(value any) bool { return value == int64(rejectedValue) && !db.isLenient }
