package flush

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/guard"
	"github.com/lockkeeper/lockkeeper/flush/internal/sink"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// This file simulates the database's claim and checkpoint. Each workload's tables and transactions are in
// sim_mirror_db_test.go and sim_take_db_test.go.

// A simDB is a simulated database. Commits replace rows and items instead of mutating them, so a shallow copy works
// as a backup.
type simDB struct {
	// The claim. A transaction locks its row from the fencing check until it ends.
	epoch    int64
	fence    uint64
	owner    string
	lockedBy *request

	checkpoint dialect.Checkpoint
	location   flushstate.Location
	rows       map[string]simRow // the mirror workload's tables, by Redis key or entryRowID
	items      itemTables        // the take workload's tables

	brokenTables map[string]bool // these reject every write
	isLenient    bool            // it accepts the values and items that it otherwise rejects
	isDown       bool
}

// databaseOf returns the database that a process is connected to. p may be nil.
func (w *world) databaseOf(p *process) *simDB {
	if p != nil && p.db != nil {
		return p.db
	}
	return w.db
}

func (db *simDB) isLocked() bool { return db.lockedBy != nil }

func (db *simDB) fencedError() error {
	return fmt.Errorf("%w: claimed by %s", sqlfence.ErrFenced, db.owner)
}

type simDBError struct {
	class   Class
	message string
}

func (e *simDBError) Error() string { return e.message }

var (
	errNoSuchColumn    = &simDBError{BadSchema, "no such column"}
	errCheckConstraint = &simDBError{BadRow, "check constraint violated"}
	errForeignKey      = &simDBError{BadReference, "foreign key violated"}
)

// missingTable is a table that doesn't exist.
const missingTable = "typo"

func (db *simDB) isBroken(table string) bool { return db.brokenTables[table] || table == missingTable }

// validateStep applies the condition of dialect.DB.AdvanceCheckpoint. step may be nil.
func (db *simDB) validateStep(step *dialect.CheckpointStep) error {
	if step != nil && (db.checkpoint.Commit < step.Known || db.checkpoint.Commit >= step.Next.Commit) {
		return dialect.ErrCheckpointMoved
	}
	return nil
}

func (db *simDB) applyStep(step *dialect.CheckpointStep) {
	if step == nil {
		return
	}
	db.checkpoint = dialect.Checkpoint{
		Commit:   step.Next.Commit,
		Position: cmp.Or(step.Next.Position, db.checkpoint.Position),
		Proof:    cmp.Or(step.Next.Proof, db.checkpoint.Proof),
		Server:   cmp.Or(step.Next.Server, db.checkpoint.Server),
	}
}

// A simSink is a connection to the simulated database.
type simSink struct {
	world *world
	proc  *process // if nil, requests run immediately
}

var _ Sink = simSink{}

// query runs f as a request to the database.
func (s simSink) query(name string, f func(db *simDB) error) error {
	w := s.world
	if s.proc == nil {
		return f(w.db)
	}

	r := s.proc.newRequest(name, func() error { return f(w.databaseOf(s.proc)) })
	r.isSQL = true
	if name == "move checkpoint" {
		r.canArriveLate = true
		r.blocked = func() bool { return !r.started() && w.databaseOf(s.proc).isLocked() }
	}
	return w.submit(r)
}

// read is like query, for a request that only a fault can fail.
func (s simSink) read(name string, f func(db *simDB)) error {
	return s.query(name, func(db *simDB) error {
		f(db)
		return nil
	})
}

func (simSink) Identity(context.Context) (string, error)                      { return "sim", nil }
func (simSink) HasIdentity(context.Context) (bool, error)                     { return true, nil }
func (simSink) CheckConnections() error                                       { return nil }
func (simSink) FindMissingTables(context.Context, []string) ([]string, error) { return nil, nil }

func (s simSink) Check(context.Context) error { return s.read("ping", func(*simDB) {}) }

func (simSink) Class(err error) Class {
	if dbErr, ok := errors.AsType[*simDBError](err); ok {
		return dbErr.class
	}
	return Transient
}

func (s simSink) checkpointStore() guard.Store {
	if slices.Contains(bugsWithoutCheckpoint, s.world.bug) {
		return nil
	}
	return s
}

func (s simSink) ReadCheckpoint(context.Context, string) (checkpoint dialect.Checkpoint, err error) {
	err = s.read("checkpoint", func(db *simDB) { checkpoint = db.checkpoint })
	return checkpoint, err
}

func (s simSink) AdvanceCheckpoint(_ context.Context, _ string, known int64, next dialect.Checkpoint) error {
	return s.query("move checkpoint", func(db *simDB) error {
		if db.isLocked() { // only a delayed request gets here, and it gives up
			return errConnLost
		}

		step := &dialect.CheckpointStep{Known: known, Next: next}
		if err := db.validateStep(step); err != nil {
			return err
		}
		db.applyStep(step)
		return nil
	})
}

func (s simSink) ReadLocation(context.Context, flushstate.Location) (location flushstate.Location, err error) {
	err = s.read("location", func(db *simDB) { location = db.location })
	return location, err
}

func (s simSink) Current(context.Context, string) (claim sqlfence.Row, err error) {
	if s.world.bug == forgetsClaim {
		return sqlfence.Row{}, nil
	}
	if s.world.bug == staleWorkerHalts && s.proc != nil {
		return sqlfence.Row{Epoch: s.proc.epoch}, nil
	}

	err = s.read("current", func(db *simDB) { claim.Epoch = db.epoch })
	return claim, err
}

func (s simSink) Claim(_ context.Context, _ string, holder sqlfence.Holder) (Term, error) {
	db := s.world.databaseOf(s.proc)
	term := &simTerm{world: s.world, proc: s.proc}
	fence, owner := uint64(holder.Fence()), holder.Owner()
	r := &request{proc: s.proc, name: "claim", isSQL: true, blocked: db.isLocked}
	r.steps = executeThenReply(func() {
		switch {
		case fence < db.fence:
			r.err = db.fencedError()
		case fence > db.fence:
			db.fence, db.owner = fence, owner
			db.epoch++
		}
		term.epoch, s.proc.epoch = db.epoch, db.epoch
		s.world.log(s.proc.name, workerClaims, fmt.Sprint("epoch ", db.epoch, " error ", r.err))
	})

	if err := s.world.submit(r); err != nil {
		return nil, err
	}
	return term, nil
}

// A simTerm writes to the database under one worker's claim.
type simTerm struct {
	world *world
	proc  *process
	epoch int64
}

func (t *simTerm) Epoch() int64 { return t.epoch }

func (t *simTerm) db() *simDB { return t.world.databaseOf(t.proc) }

func (t *simTerm) holdsClaim() bool { return t.proc.fence == t.db().fence }

func (t *simTerm) RaiseEpoch(_ context.Context, seen int64) error {
	db := t.db()
	var raised int64
	r := &request{proc: t.proc, name: "raise", isSQL: true, blocked: db.isLocked}
	r.steps = executeThenReply(func() {
		if !t.holdsClaim() {
			r.err = sqlfence.ErrFenced
			return
		}
		raised = max(db.epoch, seen) + 1
		db.epoch, t.proc.epoch = raised, raised
	})

	if err := t.world.submit(r); err != nil {
		return err
	}
	t.epoch = raised
	return nil
}

func (t *simTerm) Write(ctx context.Context, number int64, rows []Row) (err error) {
	step := sink.TxOptionsFrom(ctx).Step
	var stepCopy *dialect.CheckpointStep // a delayed commit must not see the worker's later changes to step
	if step != nil {
		stepCopy = &dialect.CheckpointStep{Known: step.Known, Next: step.Next}
	}

	if t.world.takes != nil {
		err = t.writeItems(rows, stepCopy)
	} else {
		err = t.writeMirrors(number, rows, stepCopy)
	}
	if err == nil {
		step.NoteCommitted()
		t.world.checkDroppedValues(t.proc, rows)
	}
	return err
}
