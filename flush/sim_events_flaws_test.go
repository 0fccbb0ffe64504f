package flush

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// TestSimulationOfEvents reads the same variables as TestSimulation.
func TestSimulationOfEvents(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	n, seed := fromEnv("LOCKKEEPER_SIM_SCHEDULES", 400), fromEnv("LOCKKEEPER_SIM_SEED", 1)
	seen := make(census)
	require.Equal(t, simulate(t, newEventWorld, uint64(seed), n, "", seen), nil)
	for _, what := range slices.Concat(eventsOfTake, actsOfOperator) {
		t.Logf("%7d %s", seen[what], what)
		if seen[what] == 0 && n >= 400 {
			t.Errorf("in no schedule: %s", what)
		}
	}
}

// A worker stalls after reading the control hash, and its successor writes a batch. A database failover then loses both
// that batch and the successor's claim, so the stalled worker isn't fenced and is the first to see the loss.
func TestStalledWorkerDoesNotHaltAfterDatabaseFailover(t *testing.T) {
	t.Parallel()
	w := worldsOf("queue")(1, "")
	g := w.admin.guard
	stale, err := g.BindDatabase(t.Context(), g.Database)
	require.NoError(t, err)
	w.now += (3 * time.Second).Microseconds()
	lostBatch := flushstate.StampBatch("0-LOST", "0", time.UnixMicro(w.now))
	w.failOverDatabase()

	isHalted, err := g.HandleMismatches(t.Context(), stale, []flushstate.Mismatch{{Written: "0", Dropped: lostBatch}})
	require.NoError(t, err)
	assert.False(t, isHalted, "the worker mistook the failover for a restore and halted the job")
	assert.NotEqual(t, w.redis.Peek(w.keys.Control).Fields["loss:entries"], "", "the loss was not reported")
}

var actsOfOperator = []string{"the operator accepts the loss", "the operator accepts the restore", "the operator pauses a table"}

// With each of these, the engine lacks a safeguard that 7211ad763472 lacked. See also noCheckpoint.
const (
	noMeanings      flaw = "a worker does not know what the keys have meant"
	editEndsPause   flaw = "any further edit ends a protective pause"
	pauseKeepsName  flaw = "an operator's pause does not follow its mapping"
	noRegistry      flaw = "a job does not know of other jobs"
	dropsWithoutRow flaw = "a mapping that has never found a row drops all values"
	forgetsMarks    flaw = "marks that find no room among the tasks are removed"
)

// fea1057bde3a lacked this one.
const ignoresAOF flaw = "a worker does not ask whether Redis has started from its append-only file"

// plantAtStart removes from Redis what a flawed worker would not know when it starts.
func (w *world) plantAtStart(s *slot) {
	fields, names := w.redis.Peek(w.keys.Control).Fields, Names(s.cfg.Mappings)
	isEdited := !strings.Contains(fields["mappings"], hashMappings(s.cfg.Mappings...))
	forgets := w.flaw == noMeanings
	for field, text := range fields {
		name, isPause := strings.CutPrefix(field, "pause:")
		forgets = forgets || (w.flaw == editEndsPause && isPause && isEdited && strings.Contains(text, `"change":`))
		if w.flaw == pauseKeepsName && isPause && !slices.Contains(names, name) {
			w.command("HDEL", w.keys.Control, field)
		}
	}
	if forgets {
		w.command("HDEL", w.keys.Control, "meanings", "mappings")
	}
}

// plantAfterScript undoes what a flawed script would not have done.
func (w *world) plantAfterScript(script string, keys []string) {
	switch {
	case w.flaw == noCheckpoint: // an epoch that is behind would tell of some restores too
		delete(w.redis.Peek(w.keys.Control).Fields, "rewrite-due")
	case w.flaw == noRegistry:
		w.redis.Delete(w.admin.job.Keys.Registry)
	case w.flaw == forgetsMarks && script == "hold" && keys[3] == w.keys.Waiting:
		for key := range w.redis.Peek(w.keys.Waiting).Scores {
			w.command("HDEL", w.keys.Versions, key)
		}
		w.redis.Delete(w.keys.Waiting)
	}
}

// eventWorldsOf returns a newWorld with some events, for the mappings of these tables of takeMappings, or for mirrors.
func eventWorldsOf(tables string, kinds ...string) func(uint64, flaw) *world {
	return func(seed uint64, f flaw) *world {
		if tables == "" {
			return newWorld(seed, f).withEvents(kinds...)
		}
		mappings := slices.DeleteFunc(takeMappings(), func(m Mapping) bool { return !strings.Contains(tables, m.Table) })
		return newTakeWorldOf(seed, f, mappings).withEvents(kinds...)
	}
}

// TestSimulationFindsFlawsOfEvents takes out one safeguard at a time, and wants the harm that an event then does.
func TestSimulationFindsFlawsOfEvents(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	for _, c := range []struct {
		name     string
		newWorld func(uint64, flaw) *world
		flaw     flaw
		harm     string
	}{
		{"a snapshot turns rows back", eventWorldsOf("", redisRestored), noCheckpoint, harmed},
		{"a snapshot turns rows of a mixed job back", eventWorldsOf("views seen", redisRestored), noCheckpoint, harmed},
		{"a stale replica turns rows back", eventWorldsOf("seen", staleFailover), noCheckpoint, harmed},
		{"a power cut halts the job", eventWorldsOf("", powerCut), ignoresAOF, needlessHold},
		{"a failover is not reported", eventWorldsOf("", ordinaryFailover), noCheckpoint, unreported},
		{"FLUSHDB halts a job that only takes", eventWorldsOf("views", redisEmptied), noCheckpoint, needlessHold},
		{"a restored database stays behind", eventWorldsOf("", databaseRestored), noCheckpoint, diverged},
		{"a standby writes to the old database", eventWorldsOf("", jobMoves), noCheckpoint, usesCopy},
		{"a copy takes increments", eventWorldsOf("views", workerWithCopy), noCheckpoint, usesCopy},
		{"take doubles totals", eventWorldsOf("seen", takeAdded), noMeanings, doubled},
		{"increments replace totals", eventWorldsOf("views hits", addRemoved), noMeanings, harmed},
		{"a later edit ends a protective pause", eventWorldsOf("views hits", takeRemoved, unrelatedEdit), editEndsPause, harmed},
		{"a second mapping ends a pause", eventWorldsOf("views", secondMapping), pauseKeepsName, endsPause},
		{"a second mapping ends the deletes", eventWorldsOf("", secondMapping), noMeanings, diverged},
		{"a renamed job strands entries", eventWorldsOf("queue", jobRenamed), noRegistry, stranded},
		{"two jobs take the same keys", eventWorldsOf("views", secondJob), noRegistry, sharesKeys},
		{"a wrong key destroys counters", eventWorldsOf("views", wrongKey), dropsWithoutRow, dropsValues},
		{"an outage forgets marked keys", eventWorldsOf("hits", marksPileUp), forgetsMarks, hangs + ": Redis has the key hits:"},
	} {
		t.Run(c.name, func(t *testing.T) { findFlaw(t, c.newWorld, c.flaw, c.harm) })
	}
}
