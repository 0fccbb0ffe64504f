package flush

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/flush/internal/take"
	"github.com/lockkeeper/lockkeeper/internal/memredis"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// itemTables are the tables of takeMappings, and those for taken entries. Each transaction makes a new copy.
type itemTables struct {
	totals   amounts // with the entries that an operator has dropped
	seen     map[int64]int64
	position string
	parked   map[int64]dialect.ParkedEntry

	lastInQueue int64
	wasRefused  map[account]bool // these may be written out of order
}

func newItemTables() itemTables {
	return itemTables{totals: amounts{}, seen: map[int64]int64{}, parked: map[int64]dialect.ParkedEntry{}, wasRefused: map[account]bool{}}
}

func (t itemTables) clone() itemTables {
	t.totals, t.seen, t.parked, t.wasRefused = maps.Clone(t.totals), maps.Clone(t.seen), maps.Clone(t.parked), maps.Clone(t.wasRefused)
	return t
}

// received returns all that is written, dropped or parked.
func (t itemTables) received() amounts {
	all := maps.Clone(t.totals)
	for _, e := range t.parked {
		a, n := amountOf(e)
		all[a] += n
	}
	return all
}

// received returns what both jobs have received.
func (w *world) received() amounts {
	all := w.db.items.received()
	if other := w.events.otherJob; other != nil {
		for a, n := range other.db.items.received() {
			all[a] += n
		}
	}
	return all
}

func amountOf(e dialect.ParkedEntry) (account, int64) {
	if a, n, isShaped := amountOfShaped(e); isShaped {
		return a, n
	}
	table, id, _ := strings.Cut(e.Key, ":")
	if e.Kind == "stream" {
		e.Value = batch.ItemOf(&e).Fields[1]
	}
	n, _ := strconv.ParseInt(strings.TrimPrefix(e.Value, "x"), 10, 64)
	if table == "queue" {
		return account{table, n}, 1
	}
	row, _ := strconv.ParseInt(id+e.Name, 10, 64)
	return account{table, row}, n
}

func (s simSink) takeStore() take.Store { return s }

func originsOf(rows []Row) []batch.Change {
	return lists.Map(rows, func(r Row) batch.Change { return *r.origin })
}

// inTurn runs f as a request of a process.
func (s *slot) inTurn(what string, f func() error) error {
	r := s.newTurn(what, f)
	s.world.submit(r)
	return r.err
}

func (s *slot) newTurn(what string, f func() error) *request {
	r := &request{slot: s, what: what}
	r.steps = []func() bool{
		func() bool {
			r.err = f()
			s.world.note(s.name, what, r.err)
			return false
		},
		func() bool { return true },
	}
	return r
}

func (s simSink) CheckWrites(_ context.Context, r *route.Route) error {
	return s.ask("check", func(*simDB) error { return s.world.db.checkTable(r.Table.Name) })
}

func (s simSink) ReadPositions(context.Context, string) (map[int]string, error) {
	w, positions := s.world, make(map[int]string)
	return positions, s.ask("positions", func(db *simDB) error {
		at := &db.items.position
		if chain := w.chain(); w.flaw == noHold && *at != "" && !slices.Contains(chain, strings.Fields(*at)[0]) {
			*at = chain[0]
		}
		if *at != "" {
			positions[source.OwnSlot] = *at
		}
		return nil
	})
}

func (s simSink) MovePositions(_ context.Context, _ string, moves []dialect.Move) error {
	return s.ask("repair", func(db *simDB) error {
		if db.locked != nil || db.items.position != moves[0].From {
			return dialect.ErrMoved
		}
		db.items.position = moves[0].To
		return nil
	})
}

func (s simSink) ListParked(_ context.Context, _ string, afterID int64, _ bool) ([]dialect.ParkedEntry, error) {
	return s.selectParked(func(id int64) bool { return id > afterID })
}

func (simSink) IsBusy(error) bool { return false }

func (s simSink) CountParked(context.Context, string, int64) (map[string]int, int64, error) {
	panic("no schedule parks more entries than Redis lists")
}

func (s simSink) ReadParked(_ context.Context, _ string, ids []int64) ([]dialect.ParkedEntry, int, error) {
	ids = ids[:min(len(ids), 7)] // as if the others had too many bytes
	entries, err := s.selectParked(func(id int64) bool { return slices.Contains(ids, id) })
	return entries, len(ids), err
}

func (s simSink) selectParked(where func(id int64) bool) (entries []dialect.ParkedEntry, err error) {
	err = s.ask("parked", func(db *simDB) error {
		parked := db.items.parked
		for _, id := range slices.Sorted(maps.Keys(parked)) {
			if where(id) {
				entries = append(entries, parked[id])
			}
		}
		return nil
	})
	return entries, err
}

// writeItems is Write for takeMappings. If the worker gives up during the commit, the database may finish it later.
func (t *simTerm) writeItems(rows []Row, step *dialect.CheckpointStep) error {
	w, db := t.slot.world, t.slot.world.database(t.slot)
	var next itemTables
	var disorder string
	_, unparked := batch.TakenSources(originsOf(rows))
	r := &request{slot: t.slot, what: "write", isSQL: true, unparks: len(unparked) > 0}
	r.blocked = func() bool { return r.phase == 0 && db.locked != nil }
	commit := func() bool {
		w.note(t.slot.name, "commits", next.position)
		if !t.stands() {
			w.checkStaleCommit(next.seen)
		}
		w.checkItems(t.slot, rows, next.seen, step)
		db.applyStep(step)
		before := db.items.position
		if db == w.db && next.position != before {
			w.events.committedBatches = append(w.events.committedBatches, strings.Fields(next.position)[0])
		}
		if db.items, db.locked = next, nil; w.flaw == positionApart {
			db.items.position = before
		}
		w.checkCommit(disorder)
		return false
	}
	r.undo = func() {
		switch {
		case r.phase == 2:
			w.note(t.slot.name, "the answer to a commit is lost", nil)
		case db.locked != r:
		case w.rng.IntN(3) == 0:
			db.locked = nil
		default:
			w.note(t.slot.name, "a commit is on its way", nil)
			w.late = append(w.late, &request{slot: t.slot, what: "commit", steps: []func() bool{commit}})
		}
	}
	r.steps = []func() bool{
		func() bool {
			if !t.stands() && w.flaw != noFence {
				w.note(t.slot.name, "write is fenced", nil)
				r.err = sqlfence.ErrFenced
				return true
			}
			next = db.items.clone()
			disorder, r.err = w.runStatements(&next, rows)
			r.err = cmp.Or(r.err, db.checkStep(step))
			if w.note(t.slot.name, "writes", itemsDetail{rows, r.err}); r.err == nil {
				db.locked = r
			}
			return r.err != nil
		},
		commit,
		func() bool {
			if w.flaw == positionApart && t.stands() {
				db.items.position = next.position
			}
			return true
		},
	}
	w.submit(r)
	return r.err
}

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

func (w *world) runStatements(t *itemTables, rows []Row) (disorder string, err error) {
	if err := w.claimItems(t, rows); err != nil {
		return "", err
	}
	return w.applyItems(t, rows)
}

// checkItems checks the rows of a transaction just before its commit. seen has the next values of that table.
func (w *world) checkItems(s *slot, rows []Row, seen map[int64]int64, step *dialect.CheckpointStep) {
	for i := range rows {
		row := &rows[i]
		if !row.origin.IsForTable() || row.origin.TableResult != batch.Written {
			continue
		}
		w.checkWriter(s, row.Mapping.Table, row.origin.Taken == nil)
		w.checkMeaning(row)
		w.checkShaped(row)
		if id := row.origin.Cells[0].(int64); row.Mapping.Table == "seen" && w.events.kinds != nil && !row.Delete {
			w.checkOverwrite(fmt.Sprint("seen/", id), int(w.db.items.seen[id]), int(seen[id]), step)
		}
	}
}

// claimItems does what sink.Writer.markProcessed does.
func (w *world) claimItems(t *itemTables, rows []Row) error {
	moves, unparked := batch.TakenSources(originsOf(rows))
	for _, move := range moves {
		if t.position != move.From && w.flaw != noSwap && w.flaw != noPosition {
			return dialect.ErrMoved
		}
		if w.flaw != noPosition {
			t.position = move.To
		}
		if w.flaw == dropBeforeCommit {
			_, _ = w.redis.Run(memredis.Compile(luaSources()["parcels"]), []string{simParcels}, []string{move.To})
		}
	}
	for _, id := range unparked {
		if _, isParked := t.parked[id]; !isParked && w.flaw != unparkUnchecked {
			return dialect.ErrMoved
		}
		if w.flaw != noUnpark {
			delete(t.parked, id)
		}
	}
	return nil
}

// applyItems writes and parks rows. disorder describes an entry of the queue that comes after a later one.
func (w *world) applyItems(t *itemTables, rows []Row) (disorder string, err error) {
	isBusy := w.chooseBusyRows()
	for i := range rows {
		row := &rows[i]
		row.origin.ClearResult()
		if row.origin.Taken != nil && row.origin.Taken.Retry != nil && row.origin.Taken.Retry.IsDrop && w.takes.mayDrop[row.origin.Taken.ID] {
			w.note("-", "an entry is dropped", row.origin.Taken.ID)
			a, n := amountOf(w.db.items.parked[row.origin.Taken.ID])
			t.totals[a] += n
		}
		if !row.origin.IsForTable() {
			continue
		}
		a, n := account{row.Mapping.Table, row.origin.Cells[0].(int64)}, amountOfRow(row)
		if err := w.db.checkItem(a); err != nil {
			return "", &TableError{row.origin.Route.Name, errors.Unwrap(err)}
		}
		switch lacksRow := (a == missingRow && !w.db.takes) || (a.table == "views" && row.Mapping.Key[0].Name == wrongColumn); {
		case lacksRow && w.flaw == dropsWithoutRow && row.origin.Route.DropsWithoutRow:
			row.origin.TableResult = batch.Dropped
		case lacksRow:
			row.origin.TableResult = row.origin.IfMissing
		case isBusy(a):
			row.origin.TableResult = batch.Waiting
		}
		switch {
		case row.origin.TableResult == batch.Parked:
		case row.origin.TableResult == batch.Dropped:
			t.totals[a] += n // the file asks to drop it, and countDrops judges that
		case row.origin.TableResult == batch.Waiting:
			w.note("-", "a row is busy", a)
		case row.Delete:
			w.note("-", "an entry loses its row", a)
			delete(t.seen, a.id)
		case a.table == "seen":
			t.seen[a.id] = n
		case a.table != "queue":
			t.totals[a] += n
		case t.wasRefused[a]:
			w.note("-", "a refused entry is written", a)
			t.totals[a] += n
		default:
			if a.id < t.lastInQueue {
				disorder = fmt.Sprintf("entry %d is written after %d", a.id, t.lastInQueue)
			}
			t.totals[a] += n
			t.lastInQueue = a.id
		}
	}
	for _, e := range batch.ParkedEntries(originsOf(rows)) {
		if a, _ := amountOf(e); e.Waits {
			w.note("-", "an entry waits for its table", a)
		} else {
			t.wasRefused[a] = true
		}
		if e.Waits = e.Waits && w.flaw != forgetsWaiting; w.flaw != noParking {
			t.parked[e.ID] = e
		}
	}
	return disorder, nil
}

// chooseBusyRows returns which rows the application has locked during one transaction. The queue counts as one row.
func (w *world) chooseBusyRows() func(account) bool {
	locked := int64(w.rng.IntN(12))
	return func(a account) bool {
		if a.table == "queue" {
			return !w.db.takes && locked < 2
		}
		return !w.db.takes && a.id%4 == locked
	}
}

// Unless simDB.takes is set, one row is missing, one refers to a missing row, and a check refuses some IDs.
var missingRow, orphanRow = account{"views", 9}, account{"hits", 9}

const refusedEvery = 7

func (db *simDB) checkItem(a account) error {
	switch err := db.checkTable(a.table); {
	case err != nil || db.takes:
		return err
	case a.id%refusedEvery == 0:
		return &TableError{a.table, &refusal{BadRow, "a check refuses it"}}
	case a == orphanRow:
		return &TableError{a.table, &refusal{BadReference, "it refers to a missing row"}}
	}
	return nil
}
