package flush

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// This file holds the take workload's model, and checks its invariants:
//
//   - The database never has more than the application wrote.
//   - After a drain, and at the end of a run, it has no less.
//   - Queue entries are written in order, except for retries of rejected entries.
//   - The rows of the copied hash, seen, eventually match its fields.

// An account is what the model keeps a total for: a counter, or a queue entry, whose amount is its number of rows.
type account struct {
	table string
	id    int64
}

type amounts map[account]int64

// A takeModel records what the application wrote in the take workload.
type takeModel struct {
	mappings   []Mapping
	written    amounts        // excludes writes that Redis has lost
	rolledBack amounts        // lost by Redis, but possibly in the database already
	writes     int            // the number of increments and entries
	mayDrop    map[int64]bool // the parked entries that the operator has asked to drop

	skipsDrains   bool           // drains would make most rounds full despite Recheck
	removedFields map[int64]bool // of seen; nil unless its mapping has missing: delete
	reappeared    []int64        // the deleted rows of seen that a database restore brought back

	mayRestore        bool   // this run's faults include a restore
	restore           func() // restores Redis or the database; nil until there is a backup
	wasRestored       bool
	mayHalt           bool // a restore justifies halting the take mappings
	isRestoreAccepted bool // entries from before the restore may be written twice
}

// mappingOf returns a table's mapping, or nil.
func (m *takeModel) mappingOf(table string) *Mapping {
	if i := indexOfTable(m.mappings, table); i >= 0 {
		return &m.mappings[i]
	}
	return nil
}

// received returns the amounts that any job has written, parked or deliberately dropped.
func (w *world) received() amounts {
	all := w.db.items.received()
	if other := w.events.otherJob; other != nil {
		for acct, amount := range other.db.items.received() {
			all[acct] += amount
		}
	}
	return all
}

// checkTakeScript checks that a process that staged a batch was allowed to.
func (w *world) checkTakeScript(p *process, call scriptCall) {
	reply, _ := call.reply.([]any)
	hasStaged := call.script == "take" && len(reply) > 0 && reply[0] != "" && reply[0] != nil
	if !hasStaged {
		return
	}

	table, _, _ := strings.Cut(call.keys[1], ":")
	w.checkNotClone(p, table)
	if !p.inLateRequest { // a delayed request may date from a term before the pause
		w.checkNotPaused(p, table)
	}
}

// checkItems checks a transaction's rows just before it commits. nextSeen is the seen table after the commit.
func (w *world) checkItems(p *process, rows []Row, nextSeen map[int64]int64, step *dialect.CheckpointStep) {
	for i := range rows {
		row := &rows[i]
		if !row.result.AltersRow() {
			continue
		}

		acct := accountOf(row)
		w.checkNotClone(p, acct.table)
		if row.origin.Taken == nil { // checkTakeScript covers consumed entries
			w.checkNotPaused(p, acct.table)
		}
		w.checkMergeRule(row)
		w.checkShapedRow(row)
		if acct.table == "seen" && w.events.enabled() && !row.Delete {
			w.checkOverwrite(fmt.Sprint("seen/", acct.id), int(w.db.items.seen[acct.id]), int(nextSeen[acct.id]), step)
		}
	}
}

// checkCommittedItems checks that a commit duplicated and reordered nothing. reordering comes from applyItems.
func (w *world) checkCommittedItems(reordering string) {
	model := w.takes
	if model.isRestoreAccepted {
		return
	}

	for acct, got := range w.received() {
		if limit := model.written[acct] + model.rolledBack[acct]; got > limit {
			w.failf("%s: %v: got %d in the database, want at most %d", duplicated, acct, got, limit)
		}
	}
	if reordering != "" && !model.wasRestored {
		w.failf("%s: %s", reordered, reordering)
	}
}

// checkStaleCommit checks that a superseded worker doesn't overwrite a correct row when no mark remains to repair it.
func (w *world) checkStaleCommit(nextSeen map[int64]int64) {
	for id, value := range w.db.items.seen {
		isCorrect := w.redis.Peek("seen").Fields[fmt.Sprint(id)] == fmt.Sprint(value)
		if isCorrect && nextSeen[id] != value && w.redis.Peek(w.keys.Versions).Len() == 0 {
			w.failf("%s: a superseded worker wrote an old value of field %d", diverged, id)
		}
	}
}

func (w *world) checkNothingLost(written amounts, when string) {
	received := w.received()
	for acct, want := range written {
		if got := received[acct]; got < want {
			w.failf("%s: %v: got %d in the database %s, want at least %d", lost, acct, got, when, want)
		}
	}
}

// checkDrain requests a scan, as a drain does. Once the worker reports that scan, the database must have everything
// that was written before the request. It runs in the worker's process, so it accesses the model through requests.
func (w *world) checkDrain(ctx context.Context, p *process) {
	model := w.takes
	var (
		want           amounts
		lossesBefore   int
		restoredBefore bool
		scanRequest    int64
	)
	err := w.submit(p.newRequest("drain", func() (err error) {
		want = maps.Clone(model.written)
		lossesBefore = len(w.events.losses)
		restoredBefore = model.wasRestored
		scanRequest, err = w.admin.job.Ledger.RequestScan(ctx)
		return err
	}))

	const maxPolls = 20
	var report Member
	for polls := 0; err == nil && report.ScanRequest < scanRequest && polls < maxPolls; polls++ {
		err = sleep(ctx, 2*tick+time.Millisecond) // between ticks, so that it can't race with the end of a scan
		p.engine.reporter.update(func(me *Member) { report = *me })
	}
	if err != nil || report.ScanRequest < scanRequest {
		return
	}

	maps.DeleteFunc(want, func(acct account, _ int64) bool { return !p.hasScanned(acct.table, report) })
	_ = w.submit(p.newRequest("drained", func() error {
		mayHaveLostData := len(w.events.losses) != lossesBefore || model.mayRestore || restoredBefore || model.wasRestored
		if !mayHaveLostData && w.events.otherJob == nil {
			w.checkNothingLost(want, "after a drain")
		}
		return nil
	}))
}

// hasScanned reports whether the worker consumes a table's keys, and reported no failed scan for them.
func (p *process) hasScanned(table string, report Member) bool {
	return slices.ContainsFunc(p.engine.job.Routes, func(r *route.Route) bool {
		hasFailed := slices.ContainsFunc(report.Scans, func(s ScanResult) bool {
			return s.Table == r.Name && s.Trouble != ""
		})
		return r.Take && strings.HasPrefix(r.Mapper.Keys.Text, table) && !hasFailed
	})
}

// maxScanSleep allows for two consecutive scans that each stalled for half a minute.
const maxScanSleep = job.PollSleepFactor * 30 * time.Second

// checkSeenConverges waits for the copied hash to match its rows. If Redis has lost writes, that takes a resync.
func (w *world) checkSeenConverges() {
	if w.redis.Peek("seen").Len() > 0 && w.events.losses != nil {
		_, _ = w.admin.Resync(context.Background(), "seen", nil)
		w.settleTakes()
	}

	// After two slow scans in a row, the worker sleeps nine times as long as the faster one. It must wake up by itself.
	deadline := time.Now().Add(maxScanSleep)
	for !w.failed() {
		difference := cmp.Or(w.findStaleRow(), w.findSurplusRow())
		if difference == "" {
			return
		}
		if time.Now().After(deadline) {
			w.failf("%s: %s, but the rows are %v", diverged, difference, w.db.items.seen)
		}
		w.settleTakes()
	}
}

// findStaleRow describes a field of seen whose row is missing or has another value, or returns "".
func (w *world) findStaleRow() string {
	for field, value := range w.redis.Peek("seen").Fields {
		id, _ := strconv.ParseInt(field, 10, 64)
		stored, exists := w.db.items.seen[id]
		isCurrent := exists && fmt.Sprint(stored) == strings.TrimPrefix(value, zeroPadding)
		isRejected := id == rejectedEvery && w.isParked(simEntryName("seen", field))
		if !isCurrent && !isRejected {
			return fmt.Sprintf("field %s is %s", field, value)
		}
	}
	return ""
}

// findSurplusRow describes a row of seen that should have been deleted with its field, or returns "".
func (w *world) findSurplusRow() string {
	fields := w.redis.Peek("seen").Fields
	// Even a resync can't find a key that Redis has lost together with its digest.
	mayBeUntraceable := len(fields) == 0 && (w.events.losses != nil || w.takes.wasRestored)
	if w.takes.removedFields == nil || mayBeUntraceable {
		return ""
	}

	for id := range w.db.items.seen {
		// Only existing Redis keys are written again. See docs/operations/flush.md#after-a-restore.
		if len(fields) == 0 && slices.Contains(w.takes.reappeared, id) {
			continue
		}
		if field := fmt.Sprint(id); fields[field] == "" && !w.isParked(simEntryName("seen", field)) {
			return fmt.Sprintf("field %d is gone", id)
		}
	}
	return ""
}
