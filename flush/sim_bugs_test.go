package flush

import (
	"slices"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/memredis"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// These tests check the simulations themselves. Each case disables one safeguard, and expects the oracle to report
// the damage that the safeguard prevents.

// An injectedBug is a deliberate defect in a script, a producer or the simulated database.
type injectedBug string

const noBug injectedBug = ""

// Bugs in copying keys.
const (
	noFence              injectedBug = "transactions ignore the claim"
	fenceOutsideTx       injectedBug = "the claim is checked before the transaction"
	replyBeforeCommit    injectedBug = "a write reports success before it commits"
	forgetsClaim         injectedBug = "the database hides earlier claims"
	intakeNotAtomic      injectedBug = "intake pops and marks keys in two steps"
	markNotAtomic        injectedBug = "a producer writes and marks in two steps"
	ackBeforeWrite       injectedBug = "marks are removed before the write"
	ackIgnoresVersion    injectedBug = "marks are acknowledged without comparing versions"
	deferIgnoresVersion  injectedBug = "marks are deferred without comparing versions"
	cursorBeforeCommit   injectedBug = "a stream cursor advances before the commit"
	reusedVersions       injectedBug = "versions are per-key counters"
	onlyScanStoresDigest injectedBug = "only scans store digests"
	scanTrustsMark       injectedBug = "a scan trusts a mark whose value is being written"
)

// Bugs in consuming entries.
const (
	noWaitAfterTake   injectedBug = "a new batch is written before it is replicated"
	noWaitAfterList   injectedBug = "a leftover batch is written before it is replicated"
	noPosition        injectedBug = "the database stores no position"
	positionOutsideTx injectedBug = "the position advances after the transaction"
	noCompareAndSwap  injectedBug = "the position advances unconditionally"
	noNewestCheck     injectedBug = "take ignores the newest staged batch"
	noStaging         injectedBug = "take stages nothing"
	dropsAllBatches   injectedBug = "dropping one batch drops them all"
	dropBeforeCommit  injectedBug = "a batch is dropped before the commit"
	noHalt            injectedBug = "a worker continues from a position outside the staging log"
	staleWorkerHalts  injectedBug = "a superseded worker can halt the job"
	noParking         injectedBug = "rejected entries are discarded"
	forgetsWaiting    injectedBug = "the database forgets which entries wait for their table"
	noUnpark          injectedBug = "a retry leaves its entry parked"
	unparkUnchecked   injectedBug = "a retry assumes that its entry is still parked"
	keepsSurplusRows  injectedBug = "the rows of removed entries are kept"
	deletesAllRows    injectedBug = "the rows of existing entries are deleted"
	noCounterReset    injectedBug = "a kept counter is not reset"
	losesTTL          injectedBug = "a kept counter loses its TTL"
	trimIgnoresGroups injectedBug = "trimming a stream ignores other consumer groups"
	skipsPending      injectedBug = "the former group's pending entries are skipped"
)

// Bugs in handling operational events. Commit fea1057bde3a had ignoresAOF, and 7211ad763472 had the others.
const (
	noCheckpoint    injectedBug = "the database has no checkpoint or location"
	noMeanings      injectedBug = "workers forget how earlier configs interpreted the keys"
	editEndsPause   injectedBug = "any config change ends a protective pause"
	renameEndsPause injectedBug = "an operator's pause does not follow a renamed mapping"
	noRegistry      injectedBug = "jobs are unaware of each other"
	dropsWithoutRow injectedBug = "a mapping that has never matched a row drops all values"
	forgetsMarks    injectedBug = "marks that overflow the task queue are removed"
	ignoresAOF      injectedBug = "workers ignore that Redis started from its append-only file"
)

// bugsWithoutCheckpoint also disable the checkpoint, which would otherwise mask them.
var bugsWithoutCheckpoint = []injectedBug{
	noCheckpoint, forgetsMarks, noFence, fenceOutsideTx, replyBeforeCommit, forgetsClaim, noCompareAndSwap,
	unparkUnchecked,
}

func TestSimulationDetectsMirrorBugs(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	for _, bug := range []injectedBug{
		noFence, fenceOutsideTx, replyBeforeCommit, forgetsClaim, intakeNotAtomic, markNotAtomic, ackBeforeWrite,
		ackIgnoresVersion, deferIgnoresVersion, cursorBeforeCommit, reusedVersions, onlyScanStoresDigest, scanTrustsMark,
	} {
		t.Run(string(bug), func(t *testing.T) { requireDetected(t, newMirrorWorld, bug, anyViolation) })
	}
}

// Where a case expects needlessHalt, the halt is a second safeguard that stops the bug from duplicating or losing data.
func TestSimulationDetectsTakeBugs(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	testcost.Long(t, "the simulations with injected bugs")
	for bug, want := range map[injectedBug]string{
		noWaitAfterTake:   needlessHalt,
		noWaitAfterList:   needlessHalt,
		noPosition:        duplicated,
		positionOutsideTx: duplicated,
		noCompareAndSwap:  duplicated,
		noNewestCheck:     lost,
		noStaging:         lost,
		dropsAllBatches:   needlessHalt,
		dropBeforeCommit:  needlessHalt,
		noHalt:            duplicated,
		staleWorkerHalts:  needlessHalt,
		noParking:         lost,
		forgetsWaiting:    reordered,
		noUnpark:          duplicated,
		unparkUnchecked:   duplicated,
	} {
		t.Run(string(bug), func(t *testing.T) { requireDetected(t, takeWorlds("queue"), bug, want) })
	}

	// Fencing and the position's compare-and-swap each stop a superseded worker from duplicating an entry. Only the
	// compare-and-swap stops the active worker's own delayed commit. Only fencing protects copied keys, and keeps the
	// staging log from advancing while the active worker inspects it.
	t.Run(string(noFence), func(t *testing.T) {
		requireDetected(t, takeWorlds("seen"), noFence, diverged)
		requireDetected(t, takeWorlds("views"), noFence, needlessHalt)
	})
}

func TestSimulationDetectsShapeBugs(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	testcost.Long(t, "the simulations with injected bugs")
	for bug, tt := range map[injectedBug]struct{ table, want string }{
		keepsSurplusRows: {table: "seen", want: diverged},
		deletesAllRows:   {table: "seen", want: corrupted},
		noPosition:       {table: "queue", want: duplicated},
		noParking:        {table: "hits", want: lost},
	} {
		t.Run(string(bug), func(t *testing.T) { requireDetected(t, shapedWorlds(tt.table), bug, tt.want) })
	}
}

func TestSimulationDetectsKeptKeyBugs(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	testcost.Long(t, "the simulations with injected bugs")
	for bug, tt := range map[injectedBug]struct{ table, want string }{
		noCounterReset:    {table: "hits", want: duplicated},
		losesTTL:          {table: "hits", want: lost},
		trimIgnoresGroups: {table: "queue", want: lost},
		skipsPending:      {table: "queue", want: lost},
	} {
		t.Run(string(bug), func(t *testing.T) { requireDetected(t, keptKeyWorlds(tt.table), bug, tt.want) })
	}
}

func TestSimulationDetectsEventBugs(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	mirrors := worldFactory(newMirrorWorld)
	for name, tt := range map[string]struct {
		worlds worldFactory
		bug    injectedBug
		want   string
	}{
		"a snapshot reverts rows": {
			worlds: mirrors.with(redisRestored), bug: noCheckpoint, want: corrupted,
		},
		"a snapshot reverts rows of a mixed job": {
			worlds: takeWorlds("views", "seen").with(redisRestored), bug: noCheckpoint, want: corrupted,
		},
		"a stale replica reverts rows": {
			worlds: takeWorlds("seen").with(staleFailover), bug: noCheckpoint, want: corrupted,
		},
		"a power failure halts the job": {
			worlds: mirrors.with(powerFailure), bug: ignoresAOF, want: needlessHalt,
		},
		"a failover is not reported": {
			worlds: mirrors.with(ordinaryFailover), bug: noCheckpoint, want: unreported,
		},
		"FLUSHDB halts a job that only consumes": {
			worlds: takeWorlds("views").with(redisFlushed), bug: noCheckpoint, want: needlessHalt,
		},
		"a restored database stays behind": {
			worlds: mirrors.with(databaseRestored), bug: noCheckpoint, want: diverged,
		},
		"a standby writes to the old database": {
			worlds: mirrors.with(databaseMigrated), bug: noCheckpoint, want: cloneUsed,
		},
		"a clone receives increments": {
			worlds: takeWorlds("views").with(workerOnClone), bug: noCheckpoint, want: cloneUsed,
		},
		"take doubles totals": {
			worlds: takeWorlds("seen").with(takeAdded), bug: noMeanings, want: duplicated,
		},
		"increments replace totals": {
			worlds: takeWorlds("views", "hits").with(addRemoved), bug: noMeanings, want: corrupted,
		},
		"a later edit ends a protective pause": {
			worlds: takeWorlds("views", "hits").with(takeRemoved, unrelatedEdit), bug: editEndsPause, want: corrupted,
		},
		"a second mapping ends a pause": {
			worlds: takeWorlds("views").with(secondMapping), bug: renameEndsPause, want: pauseIgnored,
		},
		"a second mapping stops the deletes": {
			worlds: mirrors.with(secondMapping), bug: noMeanings, want: diverged,
		},
		"a renamed job strands entries": {
			worlds: takeWorlds("queue").with(jobRenamed), bug: noRegistry, want: stranded,
		},
		"two jobs consume the same keys": {
			worlds: takeWorlds("views").with(secondJob), bug: noRegistry, want: keysShared,
		},
		"a wrong primary key destroys counters": {
			worlds: takeWorlds("views").with(wrongKey), bug: dropsWithoutRow, want: valuesDropped,
		},
		"an outage loses dirty keys": {
			worlds: takeWorlds("hits").with(marksPileUp), bug: forgetsMarks, want: stuck + ": Redis has the key hits:",
		},
	} {
		t.Run(name, func(t *testing.T) { requireDetected(t, tt.worlds, tt.bug, tt.want) })
	}
}

const anyViolation = ""

// requireDetected tries seeds until the bug causes a violation that starts with want.
func requireDetected(t *testing.T, newWorld worldFactory, bug injectedBug, want string) {
	t.Helper()
	for _, patch := range scriptPatches[bug] {
		matches := strings.Count(luaSources()[patch.script], patch.old)
		require.Equal(t, matches, 1, "the patch must match its script exactly once", patch)
	}

	const seedLimit = 10_000
	for seed := uint64(defaultSeed); ; {
		w, _ := findViolation(t, newWorld, bug, seed, seedLimit-int(seed))
		switch {
		case w == nil:
			t.Fatalf("got no matching violation below seed %d, want one that starts with %q", seedLimit, want)
		case strings.HasPrefix(w.violation, scriptFailed):
			t.Fatalf("got a script error, want a violation that starts with %q: %s", want, w)
		case strings.HasPrefix(w.violation, want):
			t.Logf("seed %d: %s", w.seed, w.violation)
			return
		}
		seed = w.seed + 1
	}
}

// A scriptPatch replaces text in a Lua script.
type scriptPatch struct{ script, old, new string }

// perKeyVersion is Lua for a version that restarts at 1 after each acknowledgement.
const perKeyVersion = "string.match(redis.call('HGET', '" + simPrefix + "versions', key) or '0', '%d+') + 1"

var scriptPatches = map[injectedBug][]scriptPatch{
	ackBeforeWrite: {{
		script: "page",
		old:    "unpack(dataKeys))",
		new: "unpack(dataKeys)) redis.call('HDEL', versionsKey, unpack(dataKeys)) " +
			"redis.call('ZREM', marksKey, unpack(dataKeys))",
	}},
	cursorBeforeCommit: {{
		script: "entries",
		old:    "list[#list + 1] = page[i]",
		new:    "list[#list + 1] = page[i] redis.call('HSET', KEYS[1], key, page[i][1])",
	}},
	reusedVersions: {
		{script: "mark", old: "version .. 'U'", new: perKeyVersion + " .. 'U'"},
		{script: "mark", old: "version .. 'D'", new: perKeyVersion + " - 1 .. 'D'"},
		{script: "intake", old: "number ..", new: perKeyVersion + " .."},
		{script: "touch", old: "number ..", new: perKeyVersion + " .."},
		{script: "digest", old: "number ..", new: perKeyVersion + " .."},
		{script: "written", old: "number ..", new: perKeyVersion + " .."},
	},
	ackIgnoresVersion:    {{script: "ack", old: "(versions[i] or '') ~= versionRead", new: "false"}},
	deferIgnoresVersion:  {{script: "hold", old: "== versionRead", new: ""}},
	onlyScanStoresDigest: {{script: "written", old: "(version or '') == versionRead", new: "false"}},
	scanTrustsMark:       {{script: "digest", old: "version and UNCONFIRMED .. scanned or scanned", new: "scanned"}},

	noNewestCheck:  {{script: "take", old: "if not knowsNewest then", new: "if false then"}},
	noStaging:      {{script: "take", old: "batchID, encoded,", new: "batchID, 'list -1\\n',"}},
	noCounterReset: {{script: "take", old: "{'SET', key, 0, 'KEEPTTL'}", new: "{'EXISTS', key}"}},
	losesTTL:       {{script: "take", old: ", 'KEEPTTL'}", new: "}"}},
	trimIgnoresGroups: {{
		script: "take",
		old:    "if id and (not oldestID",
		new:    "if id and group.name == OWN_GROUP and (not oldestID",
	}},
	skipsPending: {{
		script: "take",
		old:    "if not readsPending then",
		new:    "if former and isBefore(stream.cursor, former.lastID) then stream.cursor = former.lastID end if true then",
	}},
	dropsAllBatches: {{
		script: "parcels",
		old:    "local committedAt =",
		new:    "if committedID ~= '' then committedID = string.match(ids, '%S+$') end local committedAt =",
	}},
}

// patch returns a script's source with the bug injected.
func (bug injectedBug) patch(script, source string) string {
	for _, patch := range scriptPatches[bug] {
		if patch.script == script {
			source = strings.Replace(source, patch.old, patch.new, 1)
		}
	}
	return source
}

func (bug injectedBug) breaksFencing() bool { return bug == noFence || bug == fenceOutsideTx }

// injectBugAtStart deletes the state in Redis that a buggy worker would ignore when it starts.
func (w *world) injectBugAtStart(p *process) {
	control := w.control()
	names := Names(p.cfg.Mappings)
	isEdited := !strings.Contains(control["mappings"], hashMappings(p.cfg.Mappings...))
	forgetMeanings := w.bug == noMeanings
	for field, value := range control {
		if w.bug == editEndsPause && isEdited && isProtectivePause(field, value) {
			forgetMeanings = true
		}
		name, isPause := strings.CutPrefix(field, "pause:")
		if w.bug == renameEndsPause && isPause && !slices.Contains(names, name) {
			w.command("HDEL", w.keys.Control, field)
		}
	}

	if forgetMeanings {
		w.command("HDEL", w.keys.Control, "meanings", "mappings")
	}
}

// injectBugAfterScript undoes the writes that a buggy script would have omitted.
func (w *world) injectBugAfterScript(call scriptCall) {
	switch {
	case w.bug == noCheckpoint: // a lagging epoch would reveal some restores too
		delete(w.control(), "rewrite-due")
	case w.bug == noRegistry:
		w.redis.Delete(w.admin.job.Keys.Registry)
	case w.bug == forgetsMarks && call.script == "hold" && call.deferredSet() == w.keys.Waiting:
		for key := range w.redis.Peek(w.keys.Waiting).Scores {
			w.command("HDEL", w.keys.Versions, key)
		}
		w.redis.Delete(w.keys.Waiting)
	}
}

// runNonAtomicIntake empties the changed and deleted sets now, and marks their keys later, unless p crashes first.
func (w *world) runNonAtomicIntake(p *process, keys []string) {
	const firstSet, chunkSize = 3, "1000" // see intake.lua
	popped := map[string][]string{}
	for _, set := range keys[firstSet:] {
		popped[set] = w.redis.Peek(set).Members
		w.redis.Delete(set)
	}
	w.log(p.name, "intake, first half", popped)

	w.delay(p, "intake, second half", func() {
		if p.crashed {
			return
		}
		for set, members := range popped {
			for _, member := range members {
				w.command("SADD", set, member)
			}
		}
		before := w.snapshotMarks()
		_, _ = w.redis.Run(memredis.Compile(luaSources()["intake"]), keys, []string{chunkSize})
		w.recordNewMarks(before)
	})
}
