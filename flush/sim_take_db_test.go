package flush

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/flush/internal/take"
	"github.com/lockkeeper/lockkeeper/internal/memredis"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// This file simulates the take workload's tables and transactions.

// itemTables holds the tables of takeMappings and Lockkeeper's own. Each transaction works on a clone.
type itemTables struct {
	totals   amounts // includes entries that were dropped on purpose
	seen     map[int64]int64
	position string // starts with the ID of the last batch written
	parked   map[int64]dialect.ParkedEntry

	lastQueueID int64
	wasRejected map[account]bool // these may be written out of order
}

func newItemTables() itemTables {
	return itemTables{
		totals:      amounts{},
		seen:        map[int64]int64{},
		parked:      map[int64]dialect.ParkedEntry{},
		wasRejected: map[account]bool{},
	}
}

func (t itemTables) clone() itemTables {
	t.totals = maps.Clone(t.totals)
	t.seen = maps.Clone(t.seen)
	t.parked = maps.Clone(t.parked)
	t.wasRejected = maps.Clone(t.wasRejected)
	return t
}

func (t itemTables) lastBatch() string { return strings.Fields(t.position)[0] }

// received returns the amounts that are written, dropped or parked.
func (t itemTables) received() amounts {
	all := maps.Clone(t.totals)
	for _, entry := range t.parked {
		acct, amount := parseParked(entry)
		all[acct] += amount
	}
	return all
}

// parseParked returns a parked entry's account and amount.
func parseParked(entry dialect.ParkedEntry) (account, int64) {
	if acct, amount, ok := parseShapedParked(entry); ok {
		return acct, amount
	}

	table, idInKey, _ := strings.Cut(entry.Key, ":")
	if entry.Kind == "stream" {
		entry.Value = batch.ItemOf(&entry).Fields[1]
	}
	value, _ := strconv.ParseInt(strings.TrimPrefix(entry.Value, notANumber), 10, 64)
	if table == "queue" {
		return account{table, value}, 1
	}
	id, _ := strconv.ParseInt(idInKey+entry.Name, 10, 64) // one of the two is empty
	return account{table, id}, value
}

func accountOf(row *Row) account { return account{row.Mapping.Table, row.origin.Cells[0].(int64)} }

// amountOf returns the amount that a row adds or sets.
func amountOf(row *Row) int64 {
	switch {
	case row.Delete:
		return 0
	case row.Mapping.Table == "queue":
		return int64(len(row.origin.TableRows()))
	}
	return row.Values[0].(int64)
}

func resultsOf(rows []Row) []batch.Change {
	return lists.Map(rows, func(r Row) batch.Change { return *r.result })
}

func (s simSink) takeStore() take.Store { return s }

func (simSink) IsBusy(error) bool { return false }

func (s simSink) CheckWrites(_ context.Context, r *route.Route) error {
	return s.query("check", func(*simDB) error {
		if s.world.db.isBroken(r.Table.Name) {
			return &TableError{r.Table.Name, errNoSuchColumn}
		}
		return nil
	})
}

func (s simSink) ReadPositions(context.Context, string) (map[int]string, error) {
	positions := make(map[int]string)
	err := s.read("positions", func(db *simDB) {
		if db.items.position == "" {
			return
		}
		if log := s.world.stagingLog(); s.world.bug == noHalt && !slices.Contains(log, db.items.lastBatch()) {
			db.items.position = log[0]
		}
		positions[source.OwnSlot] = db.items.position
	})
	return positions, err
}

func (s simSink) MovePositions(_ context.Context, _ string, moves []dialect.Move) error {
	return s.query("repair", func(db *simDB) error {
		if db.isLocked() || db.items.position != moves[0].From {
			return dialect.ErrMoved
		}
		db.items.position = moves[0].To
		return nil
	})
}

func (s simSink) ListParked(_ context.Context, _ string, afterID int64, _ bool) ([]dialect.ParkedEntry, error) {
	return s.selectParked(func(id int64) bool { return id > afterID })
}

func (simSink) CountParked(context.Context, string, int64) (map[string]int, int64, error) {
	panic("no run parks more entries than Redis lists")
}

func (s simSink) ReadParked(_ context.Context, _ string, ids []int64) ([]dialect.ParkedEntry, int, error) {
	const pageSize = 7 // stands in for the size limit
	ids = ids[:min(len(ids), pageSize)]
	entries, err := s.selectParked(func(id int64) bool { return slices.Contains(ids, id) })
	return entries, len(ids), err
}

func (s simSink) selectParked(where func(id int64) bool) (entries []dialect.ParkedEntry, err error) {
	err = s.read("parked", func(db *simDB) {
		for _, id := range slices.Sorted(maps.Keys(db.items.parked)) {
			if where(id) {
				entries = append(entries, db.items.parked[id])
			}
		}
	})
	return entries, err
}

func (s simSink) rowFinder() batch.RowFinder { return s }

func (s simSink) FindSurplus(_ context.Context, contents []batch.Contents) (surplus [][][]any, err error) {
	err = s.read("surplus", func(db *simDB) {
		surplus = make([][][]any, 1) // seen is the only Redis key
		for _, id := range slices.Sorted(maps.Keys(db.items.seen)) {
			hasField := slices.ContainsFunc(contents[0].PrimaryKeys, func(key []any) bool { return key[0] == id })
			if (!hasField && s.world.bug != keepsSurplusRows) || s.world.bug == deletesAllRows {
				surplus[0] = append(surplus[0], []any{id})
			}
		}
	})
	return surplus, err
}

func (s simSink) CountRows(context.Context, *route.Route, int) (count int, err error) {
	err = s.read("count", func(db *simDB) { count = len(db.items.seen) })
	return count, err
}

// stepsThroughCommit is how many steps a request of writeItems has taken once it is committed.
const stepsThroughCommit = 2

// writeItems runs a transaction in three steps: the statements, the commit and the reply. If the worker gives up
// during the commit, the database may still complete it later.
func (t *simTerm) writeItems(rows []Row, step *dialect.CheckpointStep) error {
	w, db := t.world, t.db()
	_, unparked := batch.TakenSources(resultsOf(rows))
	r := &request{proc: t.proc, name: "write", isSQL: true, unparks: len(unparked) > 0}
	var next itemTables
	var reordering string

	runStatements := func() bool {
		if !t.holdsClaim() && w.bug != noFence {
			w.log(t.proc.name, writeFenced, nil)
			r.err = sqlfence.ErrFenced
			return true
		}

		next = db.items.clone()
		r.err = w.markProcessed(&next, rows)
		if r.err == nil {
			reordering, r.err = w.applyItems(&next, rows)
		}
		r.err = cmp.Or(r.err, db.validateStep(step))
		w.log(t.proc.name, "writes", itemsDetail{rows, r.err})
		if r.err == nil {
			db.lockedBy = r
		}
		return r.err != nil
	}
	commit := func() bool {
		w.log(t.proc.name, workerCommits, next.position)
		if !t.holdsClaim() {
			w.checkStaleCommit(next.seen)
		}
		w.checkItems(t.proc, rows, next.seen, step)
		w.commitItems(db, next, step)
		w.checkCommittedItems(reordering)
		return false
	}
	reply := func() bool {
		if w.bug == positionOutsideTx && t.holdsClaim() {
			db.items.position = next.position
		}
		return true
	}

	r.steps = []requestStep{runStatements, commit, reply}
	r.blocked = func() bool { return !r.started() && db.isLocked() }
	r.onAbandon = func() {
		switch {
		case r.stepsDone == stepsThroughCommit:
			w.log(t.proc.name, commitReplyLost, nil)
		case db.lockedBy != r: // the transaction never began
		case w.oneIn(3): // roll back
			db.lockedBy = nil
		default:
			w.log(t.proc.name, commitDelayed, nil)
			w.delay(t.proc, "commit", func() { commit() })
		}
	}
	return w.submit(r)
}

func (w *world) commitItems(db *simDB, next itemTables, step *dialect.CheckpointStep) {
	if db == w.db && next.position != db.items.position {
		w.events.committedBatches = append(w.events.committedBatches, next.lastBatch())
	}
	if w.bug == positionOutsideTx {
		next.position = db.items.position
	}
	db.items = next
	db.applyStep(step)
	db.lockedBy = nil
}

// itemsDetail formats a transaction for the trace.
type itemsDetail struct {
	rows []Row
	err  error
}

func (d itemsDetail) String() (text string) {
	for _, row := range d.rows {
		if item := row.origin.Item; item != nil {
			text += fmt.Sprintf("%s/%s=%s ", item.Key, item.Name, item.Text())
		}
	}
	return fmt.Sprint(text, d.err)
}

// markProcessed advances the position and unparks retried entries, like sink.Writer.markProcessed.
func (w *world) markProcessed(tables *itemTables, rows []Row) error {
	moves, unparked := batch.TakenSources(resultsOf(rows))
	for _, move := range moves {
		if tables.position != move.From && w.bug != noCompareAndSwap && w.bug != noPosition {
			return dialect.ErrMoved
		}
		if w.bug != noPosition {
			tables.position = move.To
		}
		if w.bug == dropBeforeCommit {
			_, _ = w.redis.Run(memredis.Compile(luaSources()["parcels"]), []string{stagingLogKey}, []string{move.To})
		}
	}

	for _, id := range unparked {
		if _, isParked := tables.parked[id]; !isParked && w.bug != unparkUnchecked {
			return dialect.ErrMoved
		}
		if w.bug != noUnpark {
			delete(tables.parked, id)
		}
	}
	return nil
}

// applyItems writes, drops and parks rows. reordering describes a queue entry that was written out of order, if any.
func (w *world) applyItems(tables *itemTables, rows []Row) (reordering string, err error) {
	isLocked := w.drawLockedRows()
	for i := range rows {
		row := &rows[i]
		origin := row.origin
		if taken := origin.Taken; origin.Is(batch.Drop, batch.Requested) && w.takes.mayDrop[taken.ID] {
			w.log(noActor, entryDropped, taken.ID)
			acct, amount := parseParked(w.db.items.parked[taken.ID])
			tables.totals[acct] += amount
		}
		if !origin.IsForTable() {
			continue
		}

		acct := accountOf(row)
		if err := w.db.validateItem(acct); err != nil {
			return "", &TableError{origin.Route.Name, err}
		}
		usesWrongKey := acct.table == "views" && row.Mapping.Key[0].Name == wrongColumn
		switch hasNoRow := usesWrongKey || (acct == missingRow && !w.db.isLenient); {
		case hasNoRow && w.bug == dropsWithoutRow && origin.Route.DropsWithoutRow:
			row.result.Assign(batch.Fate{Action: batch.Drop, Why: batch.MissingRow})
		case hasNoRow:
			retry.Apply(row.result, retry.RowMissing, retry.Facts{})
		case isLocked(acct):
			retry.Apply(row.result, retry.RowLocked, retry.Facts{})
		}
		reordering = cmp.Or(w.applyItem(tables, row), reordering)
	}

	w.parkItems(tables, rows)
	return reordering, nil
}

func (w *world) applyItem(tables *itemTables, row *Row) (reordering string) {
	acct, amount := accountOf(row), amountOf(row)
	switch result := row.result.Fate().Action; {
	case result == batch.Park:
	case result == batch.Drop:
		tables.totals[acct] += amount // the config asks for this, and checkDroppedValues limits it
	case result == batch.Wait:
		w.log(noActor, rowLocked, acct)
	case row.Delete:
		w.log(noActor, "row is deleted", acct)
		delete(tables.seen, acct.id)
	case acct.table == "seen":
		tables.seen[acct.id] = amount
	case acct.table != "queue":
		tables.totals[acct] += amount
	case tables.wasRejected[acct]:
		w.log(noActor, rejectedEntryWritten, acct)
		tables.totals[acct] += amount
	default:
		if acct.id < tables.lastQueueID {
			reordering = fmt.Sprintf("entry %d was written after %d", acct.id, tables.lastQueueID)
		}
		tables.totals[acct] += amount
		tables.lastQueueID = acct.id
	}
	return reordering
}

func (w *world) parkItems(tables *itemTables, rows []Row) {
	for _, entry := range batch.ParkedEntries(resultsOf(rows)) {
		if acct, _ := parseParked(entry); entry.Waits {
			w.log(noActor, entryWaits, acct)
		} else {
			tables.wasRejected[acct] = true
		}

		if w.bug == forgetsWaiting {
			entry.Waits = false
		}
		if w.bug != noParking {
			tables.parked[entry.ID] = entry
		}
	}
}

// drawLockedRows picks the rows that the application has locked during one transaction. The queue counts as one row.
func (w *world) drawLockedRows() (isLocked func(account) bool) {
	roll := int64(w.rng.IntN(12))
	return func(acct account) bool {
		if acct.table == "queue" {
			return !w.db.isLenient && roll < 2
		}
		return !w.db.isLenient && acct.id%4 == roll
	}
}

// Unless the database is lenient, these rows can't be written.
var (
	missingRow = account{"views", 9} // there is no row to update
	orphanRow  = account{"hits", 9}  // violates a foreign key
)

// IDs that are multiples of rejectedEvery violate a check constraint.
const rejectedEvery = 7

func (db *simDB) validateItem(acct account) error {
	switch {
	case db.isBroken(acct.table):
		return errNoSuchColumn
	case db.isLenient:
		return nil
	case acct.id%rejectedEvery == 0:
		return errCheckConstraint
	case acct == orphanRow:
		return errForeignKey
	}
	return nil
}
