package flush

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/take"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// The kinds of failures.
const (
	lost         = "LOST"
	doubled      = "DOUBLED"
	reordered    = "REORDERED"
	diverged     = "DIVERGED"
	needlessHold = "HOLDS"
	hangs        = "HANGS"
)

// runTakes runs one schedule. At its end each total is exact, or else one side was restored and the job holds.
// Then the operator accepts the restore, and everything after that has to be exact.
func (w *world) runTakes() {
	k := w.takes
	w.elect(w.slots[0])
	for range 20 { // a failover that loses the job's first write looks like an emptied Redis
		w.goOn()
	}
	w.replicate()
	w.beginEvents()
	for n := 150 + w.rng.IntN(350); n > 0 && w.failure == ""; n-- {
		w.actOnTakes()
	}
	w.finished, w.frozen = true, nil
	w.note("-", "THE END OF FAULTS", nil)
	clear(w.db.broken)
	w.endEvents()
	w.retryOrDrop()
	if k.wasRestored { // an idle worker looks at the database only so often
		w.settleTakes()
		w.sleep(4 * take.SyncInterval)
	}
	w.settleTakes()
	for i := 0; i < 2 && w.failure == "" && w.followStatus(); i++ { // the halt of the job may come before that of take
		w.settleTakes()
	}
	hasReportedLoss := k.wasRestored && w.redis.Peek(w.keys.Control).Fields["loss:entries"] != ""
	if (k.isAccepting || hasReportedLoss) && w.failure == "" {
		k.written, k.undone, k.isAccepting, k.wasRestored, k.mayHalt = w.received(), nil, false, false, false
		if w.rng.IntN(2) == 0 {
			w.crashAll()
		}
		for i := range k.mappings {
			w.produceItems(&k.mappings[i])
		}
		w.settleTakes()
	}
	w.checkReceived(k.written, "at the end")
	if w.holds() {
		w.fail("%s: the commands that the status names do not end the halt", hangs)
	}
	w.checkLossIsReported()
	w.checkSeen()
	w.checkKeptKeys()
	w.crashAll()
}

func (w *world) holds() bool {
	fields := w.redis.Peek(w.keys.Control).Fields
	return fields["restored"] != "" || fields["emptied"] != ""
}

func (w *world) chain() []string {
	return strings.Fields(cmp.Or(w.redis.Peek(simParcels).Fields["ids"], "0"))
}

// settleTakes lets the workers go on without faults, until nothing is left to do or the job holds.
func (w *world) settleTakes() {
	for rounds, calm, steps := 0, 0, 0; calm < 3 && w.failure == ""; steps++ {
		switch ready := w.ready(); {
		case rounds > 60 || steps > 50_000:
			w.fail("%s: %s", hangs, w.workLeft())
		case len(w.late) > 0 && (len(ready) == 0 || w.rng.IntN(8) == 0):
			w.runLate()
		case len(ready) > 0:
			w.step(ready[w.rng.IntN(len(ready))])
		case !w.led() && slices.ContainsFunc(w.slots, func(s *slot) bool { return !s.running }):
			w.electAnother()
		default:
			if rounds, calm = rounds+1, calm+1; w.workLeft() != "" && !w.holds() {
				calm = 0
			}
			w.resumeAll()
			if calm < 3 {
				w.sleep(retry.MinDelay + time.Duration(rounds)*tick)
			}
		}
	}
}

// workLeft names something that the worker still has to do, or returns "".
func (w *world) workLeft() string {
	for _, key := range w.redis.Keys() {
		if key == simRequests || key == simListed || key == w.keys.Versions || (key != "seen" && !strings.Contains(key, "lockkeeper:") && !w.isAtRest(key)) {
			return "Redis has the key " + key
		}
	}
	shown := maps.Clone(w.redis.Peek(w.keys.Parked).Fields)
	for id, e := range w.db.items.parked {
		name := simEntryName(e.Key, strconv.FormatInt(id, 10))
		if e.Reason == batch.ReasonWaits || shown[name] == "" {
			return name + " waits, or is parked and not shown"
		}
		delete(shown, name)
	}
	for name := range shown {
		if !strings.HasPrefix(name, "seen") {
			return name + " is shown and not parked"
		}
	}
	if w.redis.Peek(simParcels).Len() > 1 || w.isPaused() {
		return "there is a parcel or a pause"
	}
	return ""
}

func (w *world) checkCommit(disorder string) {
	k := w.takes
	if k.isAccepting {
		return
	}
	for a, n := range w.received() {
		if n > k.written[a]+k.undone[a] {
			w.fail("%s: the database has %d of %v, and the producers wrote %d", doubled, n, a, k.written[a])
		}
	}
	if disorder != "" && !k.wasRestored {
		w.fail("%s: %s", reordered, disorder)
	}
}

// checkStaleCommit finds a former worker that spoils a right row while no mark is left to mend it.
func (w *world) checkStaleCommit(next map[int64]int64) {
	for id, n := range w.db.items.seen {
		if next[id] != n && w.redis.Peek("seen").Fields[fmt.Sprint(id)] == fmt.Sprint(n) && w.redis.Peek(w.keys.Versions).Len() == 0 {
			w.fail("%s: a former worker writes an old value of the field %d", diverged, id)
		}
	}
}

func (w *world) checkReceived(written amounts, when string) {
	received := w.received()
	for a, n := range written {
		if received[a] < n {
			w.fail("%s: %s the database has %d of %v, and the producers wrote %d", lost, when, received[a], a, n)
		}
	}
}

// checkDrain asks for a scan as a drain does. When the worker has answered, the database has all that was written before.
func (w *world) checkDrain(ctx context.Context, s *slot) {
	k, before, losses := w.takes, amounts{}, 0
	var request int64
	var wasRestored bool
	err := s.inTurn("drain", func() (err error) {
		before, losses, wasRestored = maps.Clone(k.written), len(w.events.losses), k.wasRestored
		request, err = w.admin.job.Ledger.RequestScan(ctx)
		return err
	})
	var report Member
	for waits := 0; err == nil && report.ScanRequest < request && waits < 20; waits++ {
		err = sleep(ctx, 2*tick+time.Millisecond) // no scan ends at this moment
		s.engine.reporter.update(func(me *Member) { report = *me })
	}
	if err != nil || report.ScanRequest < request {
		return
	}
	maps.DeleteFunc(before, func(a account, _ int64) bool {
		return !slices.ContainsFunc(s.engine.job.Routes, func(r *route.Route) bool {
			hasFailed := slices.ContainsFunc(report.Scans, func(scan ScanResult) bool { return scan.Table == r.Name && scan.Trouble != "" })
			return r.Take && strings.HasPrefix(r.Mapper.Keys.Text, a.table) && !hasFailed
		})
	})
	_ = s.inTurn("drained", func() error {
		if losses == len(w.events.losses) && !k.mayRestore && !wasRestored && !k.wasRestored && w.events.otherJob == nil {
			w.checkReceived(before, "after a drain")
		}
		return nil
	})
}

// checkSeen compares the hash that is not taken with its rows. If Redis has lost writes, that needs a resync first.
func (w *world) checkSeen() {
	if w.redis.Peek("seen").Len() > 0 && w.events.losses != nil {
		_, _ = w.admin.Resync(context.Background(), "seen", nil)
		w.settleTakes()
	}
	// After two slow scans in a row, the worker sleeps nine times as long as the faster one. It must wake up by itself.
	deadline := time.Now().Add(maxScanSleep)
	for w.failure == "" {
		difference := cmp.Or(w.findStaleRow(), w.findSurplusRow())
		if difference == "" {
			return
		}
		if time.Now().After(deadline) {
			w.fail("%s: %s, and the rows are %v", diverged, difference, w.db.items.seen)
		}
		w.settleTakes()
	}
}

// maxScanSleep allows for two consecutive scans that each stalled for half a minute.
const maxScanSleep = job.PollSleepFactor * 30 * time.Second

// findStaleRow describes a field whose row is missing or has another value, or returns "".
func (w *world) findStaleRow() string {
	for field, value := range w.redis.Peek("seen").Fields {
		id, _ := strconv.ParseInt(field, 10, 64)
		n, exists := w.db.items.seen[id]
		if (!exists || fmt.Sprint(n) != strings.TrimPrefix(value, simPadding)) && !(id == refusedEvery && w.isParked(simEntryName("seen", field))) {
			return fmt.Sprintf("the field %s is %s", field, value)
		}
	}
	return ""
}

// The events that a census counts for these schedules, beside those of counted.
var (
	takeFaults = []string{"fails", "crashes", "stops for a while", "the client repeats a request", "a failover", "a table breaks", "Redis is restored", "the database is restored"}
	takeEvents = []string{
		"comes late", "write is fenced", "a commit is on its way", "the answer to a commit is lost", "an entry waits for its table",
		"a row is busy", "a refused entry is written", "an entry is dropped", "the operator accepts the restore",
	}
)

// TestSimulationOfTake reads the same variables as TestSimulation.
func TestSimulationOfTake(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	n, seed := fromEnv("LOCKKEEPER_SIM_SCHEDULES", 60), fromEnv("LOCKKEEPER_SIM_SEED", 1)
	seen, faults := make(census), 0
	require.Equal(t, simulate(t, newTakeWorld, uint64(seed), n, "", seen), nil)
	for i, what := range slices.Concat(takeFaults, takeEvents) {
		if t.Logf("%7d %s", seen[what], what); i < len(takeFaults) {
			faults += seen[what]
		}
		if seen[what] == 0 && n >= 1000 {
			t.Errorf("in no schedule: %s", what)
		}
	}
	t.Logf("%d schedules: %d increments and entries through %d faults", n, seen["increments and entries"], faults)
}

// Each of these takes out one safeguard.
const (
	noWaitAfterTake  flaw = "a new parcel is written before the replica has it"
	noWaitAfterList  flaw = "a parcel that was left is written before the replica has it"
	noPosition       flaw = "the database stores no position"
	positionApart    flaw = "the position moves after the transaction"
	noSwap           flaw = "the position moves without a comparison"
	noNewestCheck    flaw = "a take does not check the newest parcel"
	noParcel         flaw = "a take keeps no parcel"
	dropWithoutID    flaw = "a drop removes all parcels"
	dropBeforeCommit flaw = "a parcel is dropped before the commit"
	noHold           flaw = "a worker goes on from a position that the chain lacks"
	staleHold        flaw = "a former worker may begin a hold"
	noParking        flaw = "a refused entry is not kept"
	forgetsWaiting   flaw = "the database forgets which entries wait for their table"
	noUnpark         flaw = "a retry leaves its entry parked"
	unparkUnchecked  flaw = "a retry does not check that its entry is still parked"
)

// TestSimulationFindsFlawsOfTake wants the harm that each safeguard is there to prevent. Where that is a hold, the
// hold is a second safeguard, which keeps the flaw from doubling or hiding anything.
func TestSimulationFindsFlawsOfTake(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	testcost.Long(t, "the simulations without safeguards")
	for f, harm := range map[flaw]string{
		noWaitAfterTake: needlessHold, noWaitAfterList: needlessHold, noPosition: doubled, positionApart: doubled, noSwap: doubled,
		noNewestCheck: lost, noParcel: lost, dropWithoutID: needlessHold, dropBeforeCommit: needlessHold, noHold: doubled,
		staleHold: needlessHold, noParking: lost, forgetsWaiting: reordered, noUnpark: doubled, unparkUnchecked: doubled,
	} {
		t.Run(string(f), func(t *testing.T) { findFlaw(t, worldsOf("queue"), f, harm) })
	}
	// Both the fence and the comparison of the position keep a former worker from doubling an entry. The comparison alone
	// stops the late commit of the current worker. The fence alone protects what is not taken, and keeps the chain from
	// moving on while the current worker looks at it.
	t.Run(string(noFence), func(t *testing.T) {
		findFlaw(t, worldsOf("seen"), noFence, diverged)
		findFlaw(t, worldsOf("views"), noFence, needlessHold)
	})
}

// A failover can lose the copy of a parked entry while no request of the worker fails.
func TestLostCopyOfParkedEntryReturns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := worldsOf("queue")(1, "")
		defer w.crashAll()
		w.finished, w.takes.written[account{"queue", 1}] = true, 1
		w.command("RPUSH", "queue", "x1")
		w.settleTakes()
		w.redis.Delete(w.keys.Parked)
		w.settleTakes()
		require.Equal(t, w.failure, "")
		require.Equal(t, w.redis.Peek(w.keys.Parked).Len(), 1)
	})
}

// In this schedule, the scan for a drain fails. The next scan finds no key, because a batch has the entries, and the
// commit of that batch is late.
func TestDrainAfterAFailedScanWaitsForStagedBatches(t *testing.T) {
	require.Equal(t, simulate(t, newTakeWorld, 1798510039, 1, "", make(census)), nil)
}
