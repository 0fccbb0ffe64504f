package flush

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// This file simulates database outages, restores, failovers, clones and migrations.

// newLocation returns the location of a database on a new, unrelated server.
func (w *world) newLocation() flushstate.Location {
	w.events.databaseServers++
	name := fmt.Sprint("db-", w.events.databaseServers)
	return flushstate.Location{Name: "app", Server: name, Instance: name, Address: name, Lineage: name}
}

// A dbBackup is a copy of the database, together with the model at the time of the copy.
type dbBackup struct {
	db        simDB
	committed map[*keyModel]int
}

func (w *world) backUpDatabase() {
	backup := &dbBackup{db: *w.db, committed: make(map[*keyModel]int)}
	for _, key := range w.mirror.keys {
		backup.committed[key] = key.committed
	}
	w.events.backup = backup
}

// disconnectDatabase fails the runnable requests to the job's database. It returns false if a commit is still in flight.
func (w *world) disconnectDatabase() (isQuiet bool) {
	for _, r := range w.runnable() {
		if r.isSQL && r.proc.db == nil {
			w.failRequest(r, errDatabaseDown)
		}
	}
	return !w.db.isLocked()
}

func (w *world) startOutage(event string) {
	w.log(noActor, event, nil)
	w.db.isDown = true
	w.disconnectDatabase()
}

// restoreDatabase restores the backup in place, including Lockkeeper's own tables. No commit may be in flight.
func (w *world) restoreDatabase() {
	w.log(noActor, databaseRestored, nil)
	w.rollBackDatabase(w.events.backup)
	if w.takes != nil {
		w.takes.mayHalt = true
	}
}

// failOverToLaggingDatabase promotes a replica that is missing the last second of commits. No operator could recover
// them, so the job should normally report the loss and continue.
func (w *world) failOverToLaggingDatabase() {
	if w.db.isDown || !w.disconnectDatabase() {
		return
	}
	w.backUpDatabase()
	alreadyStaged := w.stagedBatches()
	commitsInBackup := len(w.events.committedBatches)
	w.keepBusy()
	if !w.disconnectDatabase() {
		return
	}
	w.log(noActor, laggingFailover, nil)

	// The job may halt if this loss adds to an earlier one that no worker has seen, or includes an old batch (see
	// docs/reference/flush-failures.md). A batch is old if it waited out an outage, or if a stalled worker has just
	// staged it with a timestamp from before the stall.
	lostBatches := w.events.committedBatches[commitsInBackup:]
	batches := slices.Concat(alreadyStaged, lostBatches)
	if w.takes != nil && (w.takes.wasRestored || slices.ContainsFunc(batches, w.stagedLongAgo)) {
		w.takes.mayHalt = true
	}

	w.rollBackDatabase(w.events.backup)
	w.failOverDatabase()
}

// stagedLongAgo reports whether a batch is older than the data that an ordinary failover loses. The third field of a
// batch ID is the Unix time at which the batch was staged.
func (w *world) stagedLongAgo(id string) bool {
	seconds, err := strconv.ParseInt(strings.Split(id, ".")[2], 16, 64)
	if err != nil {
		w.failf("batch ID %q: %v", id, err)
	}
	return time.UnixMicro(w.now).Sub(time.Unix(seconds, 0)) > flushstate.FailoverLoss
}

func (w *world) rollBackDatabase(backup *dbBackup) {
	db, old := w.db, &backup.db
	for id := range old.items.seen {
		if _, exists := db.items.seen[id]; !exists {
			w.takes.reappeared = append(w.takes.reappeared, id)
		}
	}

	db.epoch, db.fence, db.owner = old.epoch, old.fence, old.owner
	db.checkpoint = old.checkpoint
	db.rows, db.items = old.rows, old.items
	w.delayed = slices.DeleteFunc(w.delayed, func(r *request) bool { return r.isSQL })

	for _, key := range w.mirror.keys {
		key.committed = backup.committed[key]
		key.restoredAt = len(key.states)
	}
	if w.takes != nil {
		w.takes.wasRestored = true
	}
}

// failOverDatabase promotes a replica that has every commit, at either the same address or a new one.
func (w *world) failOverDatabase() {
	w.log(noActor, databaseFailover, nil)
	old, next := w.db.location, w.newLocation()
	next.Name = old.Name
	next.Ancestors = append(slices.Clone(old.Ancestors), old.Lineage)
	if w.oneIn(2) {
		next.Address = old.Address
	}
	w.db.location = next
}

// cloneDatabase returns a dump of the database, loaded on another server or under another name.
func (w *world) cloneDatabase() *simDB {
	clone := *w.db
	clone.lockedBy = nil
	clone.isDown = false
	clone.location = w.newLocation()
	if w.oneIn(3) {
		clone.location = w.db.location
		clone.location.Name = fmt.Sprint("staging-", w.events.databaseServers)
		clone.location.Address += "/" + clone.location.Name
	}
	return &clone
}

// migrateDatabase stops the workers, and moves the job to a clone. A forgotten standby keeps the old address.
func (w *world) migrateDatabase() {
	w.crashAll()
	if w.db.isLocked() || w.db.isDown {
		return
	}
	w.log(noActor, databaseMigrated, nil)
	old := *w.db
	w.db.location = w.cloneDatabase().location

	cfg := w.admin.cfg
	cfg.AdoptDatabase = true
	adopter := w.newEngine(nil, cfg)
	if _, err := adopter.guard.BindDatabase(context.Background(), adopter.guard.Database); err != nil {
		w.failf("%s: the job can't adopt its new database: %v", needlessHalt, err)
	}
	w.saveRedis()
	w.startWorkerOnClone(&old)
}
