package flushcmd

import (
	"encoding/json"
	"maps"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

const (
	haltLog         = "so the job is halted; run flush status"
	playersQuery    = "SELECT coalesce(name, 'NULL') || ' ' || score FROM player ORDER BY id"
	goodPlayers     = "Ann 1000,Bob 5"
	replacedPlayers = "NULL 1,Bob 5" // after flushing the key that emptyRedis writes
)

// flushPlayers writes a set and two players, and waits for their rows.
func flushPlayers(env *clitest.FlushEnv) {
	env.T.Helper()
	writeMarked(env, "tags:1", "SADD", "red", "blue")
	writeMarked(env, "player:1", "HSET", "name", "Ann", "points", "1000")
	writeMarked(env, "player:2", "HSET", "name", "Bob", "points", "5")
	awaitQuery(env, playersQuery, goodPlayers)
}

// emptyRedis deletes all data, and then recreates one player, as a running application would.
func emptyRedis(env *clitest.FlushEnv) {
	env.T.Helper()
	env.Server.Do(env.T, "FLUSHALL")
	writeMarked(env, "player:1", "HINCRBY", "points", "1")
}

// newEmptiedEnv returns a job that has no worker, and whose data Redis has lost.
func newEmptiedEnv(t *testing.T, settings string) *clitest.FlushEnv {
	t.Helper()
	env := clitest.NewFlushEnv(t, settings).Migrate()
	worker := startActiveWorker(env)
	flushPlayers(env)
	worker.SignalAndWait(syscall.SIGTERM)
	emptyRedis(env)
	return env
}

// recoveryAdvice returns part of what commands print about a job that is halted after a data loss.
func recoveryAdvice(env *clitest.FlushEnv) string {
	return "start with a dry run.\n  This changes nothing.\n      " + commandLine(env, "load --dry-run")
}

// Every command lists the recovery options. Nothing else ends the halt or marks a row for deletion.
func TestDataLossHaltsJobUntilAccepted(t *testing.T) {
	t.Parallel()
	env := newEmptiedEnv(t, "")
	assertWarnings := func() {
		env.Flush("plan").Assert(t, cli.ExitOK, "1000 -> 1", recoveryAdvice(env))
		env.Flush("drain").Assert(t, cli.ExitFailed, "", recoveryAdvice(env))
		env.Flush("verify").Assert(t, cli.ExitFailed, "player:2", recoveryAdvice(env))
		env.Flush("verify", "--sample=5", "--json").Assert(t, cli.ExitFailed, `"ok": false`, recoveryAdvice(env))
		env.Flush("verify", "--repair", "--deletes=100%").Assert(t, cli.ExitFailed, "", "refusing to repair")
	}

	assertWarnings() // no worker has noticed the loss yet

	startActiveWorker(env).WaitForLog(haltLog)
	assertWarnings()
	for _, command := range []string{"now", "drain", "resume"} {
		env.Flush(command).Assert(t, cli.ExitFailed, "", recoveryAdvice(env))
	}
	env.Flush("resume", "--accept-empty", "--table=tag").Assert(t, cli.ExitUsage, "", "applies to the whole job")

	env.Flush("status").Assert(t, cli.ExitOK, "REDIS EMPTIED: ", "")
	env.Flush("status").Assert(t, cli.ExitOK, recoveryAdvice(env), "")
	env.Flush("status", "--check").
		Assert(t, cli.ExitFailed, "for recovery options: lockkeeper flush status -f "+env.File, "")
	status := readStatus(env)
	assert.NotEqual(t, status.Emptied, nil)
	assert.Len(t, status.Pauses, 0)
	assertQuery(env, playersQuery, goodPlayers)

	env.Flush("resume", "--accept-empty").
		Assert(t, cli.ExitOK, "players resumed with the current contents of Redis", "")
	env.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")
	assertQuery(env, playersQuery, replacedPlayers)
}

func TestHaltedJobWithConfigFileIsNotReferredToGo(t *testing.T) {
	t.Parallel()
	env := newEmptiedEnv(t, "")

	worker := startRegisteredWorker(env)
	worker.WaitForLog(haltLog)

	assert.Contains(t, worker.Stderr(), strings.TrimSpace(commandLine(env, "status")))
	clitest.Run(t, "flush", "status", "players", "--redis", env.Server.URL()).
		Assert(t, cli.ExitOK, "lockkeeper flush load --dry-run -f FILE --redis "+env.Server.URL()+"\n", "")
}

func TestResyncEndsHaltOnceRedisIsRefilled(t *testing.T) {
	t.Parallel()
	env := newEmptiedEnv(t, "")
	startActiveWorker(env).WaitForLog(haltLog)

	env.Flush("resync").Assert(t, cli.ExitOK, "1 key in players", "Redis lacks 2 of the keys that have rows")
	env.Flush("drain").Assert(t, cli.ExitFailed, "", recoveryAdvice(env))

	env.Server.Do(t, "HSET", "player:2", "name", "Bob", "points", "5")
	env.Server.Do(t, "SADD", "tags:1", "red")
	env.Flush("resync", "--table=player").Assert(t, cli.ExitOK, "so the job has resumed", "")
	env.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")
	assertQuery(env, playersQuery, replacedPlayers)
}

func TestAcceptEmptySettingPreventsHalt(t *testing.T) {
	t.Parallel()
	env := newEmptiedEnv(t, "interval: 10ms\naccept_empty: true\n")

	startActiveWorker(env).WaitForLog("accept_empty is set")
	awaitQuery(env, playersQuery, replacedPlayers)
	env.Flush("status", "--check").Assert(t, cli.ExitOK, "", "")
}

func TestAcceptEmptyBeforeAWorkerStarts(t *testing.T) {
	t.Parallel()
	env := newEmptiedEnv(t, "")

	env.Flush("resume", "--accept-empty").Assert(t, cli.ExitOK, "there was no halt to end", "")
	env.Flush("verify", "--repair", "--ignore-orphans").Assert(t, cli.ExitOK, "", "")

	startActiveWorker(env)
	awaitQuery(env, playersQuery, replacedPlayers)
}

func TestLoadRestoresKeysAndEndsHalt(t *testing.T) {
	t.Parallel()
	env := newEmptiedEnv(t, "")
	before := dumpRedis(env)

	for flag, want := range map[string]string{
		"--prefer=both": `not "both"`, "--expire=-1s": "the shortest TTL", "--table=none": "none",
	} {
		env.Flush("load", flag).Assert(t, cli.ExitUsage, "", want)
	}
	dryRun := env.Flush("load", "--dry-run", "--prefer=database")
	dryRun.Assert(t, cli.ExitOK, "would write 3 keys and clear the data-loss halt for players", "")
	assert.Contains(t, dryRun.Stdout, "1 key differs from its rows because of writes since the data loss; "+
		"--prefer database discards these Redis values, for example:\n  player:1  player.")
	assert.True(t, maps.Equal(before, dumpRedis(env)), "a dry run or a rejected load must not change Redis")

	startActiveWorker(env).WaitForLog(haltLog)
	env.Flush("load", "--table=tag", "--expire=1h").
		Assert(t, cli.ExitOK, "stays halted until these tables are loaded: player\n", "")
	assertReply(env, int64(2), "SCARD", "tags:1")
	assertReply(env, int64(0), "EXISTS", "player:2")
	ttl := env.Redis.TTL(t.Context(), "tags:1").Val()
	assert.Greater(t, ttl, 0)
	assert.LessOrEqual(t, ttl, time.Hour)

	env.Flush("load").Assert(t, cli.ExitFailed, "player:1  player.", "1 key differs from its rows")
	assertReply(env, "1", "HGET", "player:1", "points")
	assertReply(env, "Bob", "HGET", "player:2", "name")
	assertReply(env, int64(-1), "TTL", "player:2") // no TTL
	env.Flush("status", "--check").Assert(t, cli.ExitFailed, "loaded so far: tag", "")

	env.Flush("load", "--prefer=database").
		Assert(t, cli.ExitOK, "loaded 1 key; cleared the data-loss halt for players", "")
	env.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")
	assertQuery(env, playersQuery, goodPlayers)

	env.Flush("load").Assert(t, cli.ExitOK,
		"loaded 0 keys; no data loss was detected in Redis, so there was no halt for the load to end\n", "")
	writeMarked(env, "player:1", "HINCRBY", "points", "1")
	awaitQuery(env, playersQuery, "Ann 1001,Bob 5")
}

func TestLoadPrintsJSON(t *testing.T) {
	t.Parallel()
	env := newEmptiedEnv(t, "")
	type counts struct{ Rows, Created, Differ, Kept int }
	type output struct {
		OK        bool
		DryRun    bool `json:"dry_run"`
		HoldEnded bool `json:"hold_ended"`
		Tables    [2]counts
	}
	assertLoad := func(flag string, code int, want output) {
		result := env.Flush("load", "--json", flag)
		var got output
		err := json.Unmarshal([]byte(result.Stdout), &got)
		assert.NoError(t, err, flag)
		assert.Equal(t, result.Code, code, flag)
		assert.Equal(t, got, want, flag)
	}

	tags := counts{Rows: 2, Created: 1}
	assertLoad("--dry-run", cli.ExitFailed,
		output{DryRun: true, Tables: [2]counts{{Rows: 2, Created: 1, Differ: 1}, tags}})
	assertLoad("--prefer=redis", cli.ExitOK,
		output{OK: true, HoldEnded: true, Tables: [2]counts{{Rows: 2, Created: 1, Kept: 1}, tags}})
	startActiveWorker(env)
	awaitQuery(env, playersQuery, replacedPlayers)

	env.Server.Kill()
	env.Flush("load").Assert(t, cli.ExitUnavailable, "", "you can run the load again")
}

func TestDrainScansForUnmarkedChanges(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").Migrate()
	editConfig(env, "    key:", "    scan: {every: 1h}\n    key:")
	startActiveWorker(env)
	awaitFirstScan(env)

	seedPlayers(env, 2)
	env.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")
	assertQuery(env, playersQuery, "n1 1,n2 1")
	env.Flush("verify").Assert(t, cli.ExitOK, "Redis and the database match", "")
	env.Flush("status", "--check").Assert(t, cli.ExitOK, "as of the scan", "")

	env.Server.Do(t, "ACL", "SETUSER", "default", "-scan")
	env.Flush("drain").Assert(t, cli.ExitFailed, "", "a scan has failed: table player")
	env.Flush("status", "--check").Assert(t, cli.ExitFailed, "SCAN FAILED: changes may not reach table player", "")
}

// Redis loaded no snapshot, so any entries must have been written since the data loss.
func TestLoadEndsHaltDespiteNewEntries(t *testing.T) {
	redistest.SkipOnRedis6(t, "the INFO field that shows whether it loaded a snapshot")
	t.Parallel()
	const mirror = `  - {keys: "player:{id}", table: player, create: true, key: {id: int64}, columns: {name: text}}`
	env := clitest.NewFlushEnv(t, "").UseTakeMappings(mirror)
	startActiveWorker(env).Stop()
	env.Server.Restart()
	env.Server.Do(t, "SET", "likes:1", "5")
	startWorker(env).WaitForLog(haltLog)

	env.Flush("load").Assert(t, cli.ExitOK, "cleared the data-loss halt for players", "")
	env.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")
	assertQuery(env, postsQuery, "100 15")
}

// Redis restarts from a snapshot that predates the job's first run, and holds likes that were already flushed.
func TestLoadKeepsHaltIfEntriesMayBeCountedTwice(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").UseTakeMappings("interval: 1h\n")
	env.Server.Do(t, "SET", "likes:1", "5")
	worker := startRegisteredWorker(env)
	env.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")
	worker.SignalAndWait(syscall.SIGTERM)

	env.Server.Do(t, "FLUSHALL")
	env.Server.Do(t, "SET", "likes:1", "5")
	env.Server.Do(t, "SAVE")
	env.Server.Restart()

	advice := "the entries in that snapshot are counted twice.\n      lockkeeper flush resume --accept-empty -f " + env.File
	env.Flush("load", "--dry-run", "--json").Assert(t, cli.ExitFailed, `"ok": false`, advice)
	env.Flush("load").Assert(t, cli.ExitFailed, `for example in "likes:1"`, advice)

	startWorker(env).WaitForLog(haltLog)
	env.Flush("status").Assert(t, cli.ExitOK, advice, "")
	env.Flush("drain").Assert(t, cli.ExitFailed, "", advice)

	env.Server.Do(t, "DEL", "likes:1")
	env.Flush("resume", "--accept-empty").Assert(t, cli.ExitOK, "resumed with the current contents of Redis\n", "")
	assertQuery(env, postsQuery, "100 15")
}

func TestResumeAcceptsBothFlagsAfterSnapshotRestore(t *testing.T) {
	testcost.Long(t, "the restores from a snapshot")
	t.Parallel()
	const mirror = `  - {keys: "player:{id}", scan: {every: 1h}, table: player, create: true,
     key: {id: int64}, columns: {points: int64}}`
	for state, tt := range map[string]struct{ mappings, advice string }{
		"RESTORED":      {advice: "accept_restored: true"},
		"REDIS EMPTIED": {mappings: mirror, advice: "resume --accept-empty --accept-restored"},
	} {
		t.Run(state, func(t *testing.T) {
			t.Parallel()
			env := clitest.NewFlushEnv(t, "").UseTakeMappings(tt.mappings)
			drainAndStop := func() {
				env.Server.Do(t, "HINCRBY", "player:1", "points", "1")
				worker := startRegisteredWorker(env)
				env.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")
				worker.Stop()
			}

			env.Server.Do(t, "INCR", "likes:1")
			drainAndStop()
			env.Server.Do(t, "INCRBY", "likes:1", "5")
			env.Server.Do(t, "SAVE")
			drainAndStop()

			env.Server.Restart()
			startWorker(env)
			awaitStatus(env, "the job is halted", func(s *jobStatus) bool {
				return s.State == state && !s.Restored.IsZero()
			})

			status := env.Flush("status")
			status.Assert(t, cli.ExitOK, tt.advice, "")
			assert.NotContains(t, status.Stdout, "goes on")
			assert.NotContains(t, status.Stdout, "also RESTORED", "only one halt must be reported")
			assertQuery(env, postsQuery, "100 16")

			env.Flush("resume", "--accept-empty", "--accept-restored").
				Assert(t, cli.ExitOK, "are written a second time", "")
			env.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")
			assertQuery(env, postsQuery, "100 21")
		})
	}
}
