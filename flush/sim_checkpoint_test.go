package flush

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/guard"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// This file has the checkpoint and the location of the simulated database, and the events that happen to it.

// noCheckpoint leaves a worker with what 7211ad763472 knew of its database: the identity and the claim.
const noCheckpoint flaw = "the database keeps no checkpoint, and does not tell where it is"

// flawsWithoutCheckpoint take out the checkpoint too, because it is a second safeguard against their harm.
var flawsWithoutCheckpoint = []flaw{noCheckpoint, forgetsMarks, noFence, fenceBefore, replyBeforeCommit, forgetsClaim, noSwap, unparkUnchecked}

var errAway = errors.New("the database does not answer")

func (s simSink) checkpointStore() guard.Store {
	if slices.Contains(flawsWithoutCheckpoint, s.world.flaw) {
		return nil
	}
	return s
}

// database returns the database that a process reaches. The slot may be nil.
func (w *world) database(s *slot) *simDB {
	if s != nil && s.db != nil {
		return s.db
	}
	return w.db
}

// ask runs f as a request to the database. An operator's request runs at once.
func (s simSink) ask(what string, f func(db *simDB) error) error {
	if s.slot == nil {
		return f(s.world.db)
	}
	r := s.slot.newTurn(what, func() error { return f(s.world.database(s.slot)) })
	r.isSQL = true
	if what == "move checkpoint" {
		r.writes = true
		r.blocked = func() bool { return r.phase == 0 && s.world.database(s.slot).locked != nil }
	}
	s.world.submit(r)
	return r.err
}

func (simSink) CheckConnections() error { return nil }

func (simSink) FindMissingTables(context.Context, []string) ([]string, error) { return nil, nil }

func (s simSink) ReadCheckpoint(context.Context, string) (c dialect.Checkpoint, err error) {
	err = s.ask("checkpoint", func(db *simDB) error {
		c = db.checkpoint
		return nil
	})
	return c, err
}

func (s simSink) AdvanceCheckpoint(_ context.Context, _ string, known int64, next dialect.Checkpoint) error {
	return s.ask("move checkpoint", func(db *simDB) error {
		if db.locked != nil { // only a late request gets here, and gives up
			return errCut
		}
		step := &dialect.CheckpointStep{Known: known, Next: next}
		if err := db.checkStep(step); err != nil {
			return err
		}
		db.applyStep(step)
		return nil
	})
}

func (simSink) HasIdentity(context.Context) (bool, error) { return true, nil }

func (s simSink) ReadLocation(context.Context, flushstate.Location) (p flushstate.Location, err error) {
	err = s.ask("location", func(db *simDB) error {
		p = db.location
		return nil
	})
	return p, err
}

// checkStep is the condition of dialect.DB.AdvanceCheckpoint. The step may be nil.
func (db *simDB) checkStep(step *dialect.CheckpointStep) error {
	if step != nil && (db.checkpoint.Commit < step.Known || db.checkpoint.Commit >= step.Next.Commit) {
		return dialect.ErrCheckpointMoved
	}
	return nil
}

func (db *simDB) applyStep(step *dialect.CheckpointStep) {
	if step == nil {
		return
	}
	old, next := db.checkpoint, step.Next
	db.checkpoint = dialect.Checkpoint{
		Commit: next.Commit, Position: cmp.Or(next.Position, old.Position), Proof: cmp.Or(next.Proof, old.Proof), Server: cmp.Or(next.Server, old.Server),
	}
}

// newLocation returns the location of a database on a server that has nothing to do with any other one.
func (w *world) newLocation() flushstate.Location {
	w.events.servers++
	name := fmt.Sprint("db-", w.events.servers)
	return flushstate.Location{Name: "app", Server: name, Instance: name, Address: name, Lineage: name}
}

// A dbBackup is the database at some time, with what the oracle knew of it then.
type dbBackup struct {
	db        simDB
	committed map[*truth]int
}

func (w *world) backUpDatabase() {
	b := &dbBackup{db: *w.db, committed: make(map[*truth]int)}
	for _, t := range w.truths {
		b.committed[t] = t.committed
	}
	w.events.backup = b
}

// cutDatabase ends the requests to the database. It reports whether no commit is on its way any more.
func (w *world) cutDatabase() bool {
	for _, r := range w.ready() {
		if r.isSQL && r.slot.db == nil {
			w.cut(r, errAway)
		}
	}
	return w.db.locked == nil
}

// restoreDatabase brings the backup back in place, with Lockkeeper's own tables. No commit may be on its way.
func (w *world) restoreDatabase() {
	w.note("-", databaseRestored, nil)
	w.rollBackDatabase(w.events.backup)
	if w.takes != nil {
		w.takes.mayHalt = true
	}
}

// failOverToLaggingDatabase promotes a standby that lacks the last second. No operator can bring that back.
func (w *world) failOverToLaggingDatabase() {
	if w.db.isAway || !w.cutDatabase() {
		return
	}
	w.backUpDatabase()
	staged := w.chain()[1:]
	commitsInBackup := len(w.events.committedBatches)
	w.keepBusy()
	if !w.cutDatabase() {
		return
	}
	w.note("-", databaseLags, nil)
	// This loss may add to an earlier one that no worker has seen yet. After an outage, it may also include old entries.
	// A batch that a stalled worker has only just staged is old too, because it is stamped with a time from before the stall.
	lostBatches := w.events.committedBatches[commitsInBackup:]
	if k := w.takes; k != nil && (k.wasRestored || slices.ContainsFunc(slices.Concat(staged, lostBatches), w.stagedLongAgo)) {
		k.mayHalt = true
	}
	w.rollBackDatabase(w.events.backup)
	w.failOverDatabase()
}

// stagedLongAgo reports whether a batch is older than the data that an ordinary failover loses. The third field of a
// batch ID is the Unix time at which the batch was staged.
func (w *world) stagedLongAgo(id string) bool {
	seconds, err := strconv.ParseInt(strings.Split(id, ".")[2], 16, 64)
	if err != nil {
		w.fail("batch ID %q: %v", id, err)
	}
	return time.UnixMicro(w.now).Sub(time.Unix(seconds, 0)) > flushstate.FailoverLoss
}

func (w *world) rollBackDatabase(b *dbBackup) {
	db := w.db
	for id := range b.db.items.seen {
		if _, exists := db.items.seen[id]; !exists {
			w.takes.reappeared = append(w.takes.reappeared, id)
		}
	}
	db.epoch, db.fence, db.owner, db.checkpoint = b.db.epoch, b.db.fence, b.db.owner, b.db.checkpoint
	db.rows, db.items = b.db.rows, b.db.items
	w.late = slices.DeleteFunc(w.late, func(r *request) bool { return r.isSQL })
	for _, t := range w.truths {
		t.committed = b.committed[t]
		t.restoredAt = len(t.states)
	}
	if w.takes != nil {
		w.takes.wasRestored = true
	}
}

// failOverDatabase puts a standby with all commits in the place of the database, at the same address or at another one.
func (w *world) failOverDatabase() {
	w.note("-", databaseFailsOver, nil)
	old, next := w.db.location, w.newLocation()
	next.Name, next.Ancestors = old.Name, append(slices.Clone(old.Ancestors), old.Lineage)
	if w.rng.IntN(2) == 0 {
		next.Address = old.Address
	}
	w.db.location = next
}

// copyDatabase returns a dump of the database, loaded on another server or under another name.
func (w *world) copyDatabase() *simDB {
	dump := *w.db
	dump.locked, dump.isAway, dump.location = nil, false, w.newLocation()
	if w.rng.IntN(3) == 0 {
		dump.location = w.db.location
		dump.location.Name = fmt.Sprint("staging-", w.events.servers)
		dump.location.Address += "/" + dump.location.Name
	}
	return &dump
}

// moveDatabase stops the workers, and moves the job to a dump. A forgotten standby keeps the old address.
func (w *world) moveDatabase() {
	w.crashAll()
	if w.db.locked != nil || w.db.isAway {
		return
	}
	w.note("-", jobMoves, nil)
	old, cfg := *w.db, w.admin.cfg
	w.db.location = w.copyDatabase().location
	cfg.AdoptDatabase = true
	adopter := w.newEngine(nil, cfg)
	if _, err := adopter.guard.BindDatabase(context.Background(), adopter.guard.Database); err != nil {
		w.fail("%s: the job can't adopt its new database: %v", needlessHold, err)
	}
	w.saveRedis()
	w.startWithCopy(&old)
}
