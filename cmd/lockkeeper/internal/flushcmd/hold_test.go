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
)

const (
	holdLog         = "so the job is halted; run flush status"
	playersQuery    = "SELECT coalesce(name, 'NULL') || ' ' || score FROM player ORDER BY id"
	goodPlayers     = "Ann 1000,Bob 5"
	replacedPlayers = "NULL 1,Bob 5" // if the key of emptyRedis is flushed
)

// flushPlayers writes a set and two players, and waits for their rows.
func flushPlayers(env *clitest.FlushEnv) {
	env.T.Helper()
	do(env, "tags:1", "SADD", "red", "blue")
	do(env, "player:1", "HSET", "name", "Ann", "points", "1000")
	do(env, "player:2", "HSET", "name", "Bob", "points", "5")
	awaitPlayers(env, goodPlayers)
}

// emptyRedis empties Redis, and lets the application go on.
func emptyRedis(env *clitest.FlushEnv) {
	env.T.Helper()
	env.Server.Do(env.T, "FLUSHALL")
	do(env, "player:1", "HINCRBY", "points", "1")
}

// newEmptiedStage returns a job without a worker whose data Redis has lost.
func newEmptiedStage(t *testing.T, settings string) *clitest.FlushEnv {
	t.Helper()
	env := clitest.NewFlushEnv(t, settings).Migrate()
	process := works(env)
	flushPlayers(env)
	process.SignalAndWait(syscall.SIGTERM)
	emptyRedis(env)
	return env
}

func wantPlayers(env *clitest.FlushEnv, want string) {
	env.T.Helper()
	assert.Equal(env.T, rows(env.T, env.App.DB, playersQuery), want)
}

func awaitPlayers(env *clitest.FlushEnv, want string) {
	env.T.Helper()
	redistest.WaitFor(env.T, "the players are "+want, func() bool { return rows(env.T, env.App.DB, playersQuery) == want })
}

func wantReply(env *clitest.FlushEnv, want any, command ...string) {
	env.T.Helper()
	assert.Equal(env.T, env.Server.Do(env.T, command...), want, command)
}

func waysOut(env *clitest.FlushEnv) string {
	return "start with a dry run.\n  This changes nothing.\n      lockkeeper flush load --dry-run -f " + env.File + " --redis " + env.Server.URL() + "\n"
}

// TestHold: every command names the ways out of a hold, and none but these ends it or marks a delete.
func TestHold(t *testing.T) {
	t.Parallel()
	env := newEmptiedStage(t, "")
	wantWarnings := func() {
		env.Flush("plan").Assert(t, cli.ExitOK, "1000 -> 1", waysOut(env))
		env.Flush("drain").Assert(t, cli.ExitFailed, "", waysOut(env))
		env.Flush("verify").Assert(t, cli.ExitFailed, "player:2", waysOut(env))
		env.Flush("verify", "--sample=5", "--json").Assert(t, cli.ExitFailed, `"ok": false`, waysOut(env))
		env.Flush("verify", "--repair", "--deletes=100%").Assert(t, cli.ExitFailed, "", "refusing to repair")
	}
	wantWarnings() // no worker has noticed the loss yet
	works(env).WaitForLog(holdLog)
	wantWarnings()
	for _, command := range []string{"now", "drain", "resume"} {
		env.Flush(command).Assert(t, cli.ExitFailed, "", waysOut(env))
	}
	env.Flush("resume", "--accept-empty", "--table=tag").Assert(t, cli.ExitUsage, "", "applies to the whole job")
	env.Flush("status").Assert(t, cli.ExitOK, "REDIS EMPTIED: ", "")
	env.Flush("status").Assert(t, cli.ExitOK, waysOut(env), "")
	env.Flush("status", "--check").Assert(t, cli.ExitFailed, "for recovery options: lockkeeper flush status -f "+env.File, "")
	if status := statusOf(env); status.Emptied == nil || len(status.Pauses) > 0 {
		t.Errorf("emptied %v, pauses %v", status.Emptied, status.Pauses)
	}
	wantPlayers(env, goodPlayers)

	env.Flush("resume", "--accept-empty").Assert(t, cli.ExitOK, "players resumed with the current contents of Redis", "")
	env.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")
	wantPlayers(env, replacedPlayers)
}

func TestResyncAfterARefill(t *testing.T) {
	t.Parallel()
	env := newEmptiedStage(t, "")
	works(env).WaitForLog(holdLog)
	env.Flush("resync").Assert(t, cli.ExitOK, "1 key in players", "Redis lacks 2 of the keys that have rows")
	env.Flush("drain").Assert(t, cli.ExitFailed, "", waysOut(env))
	env.Server.Do(t, "HSET", "player:2", "name", "Bob", "points", "5")
	env.Server.Do(t, "SADD", "tags:1", "red")
	env.Flush("resync", "--table=player").Assert(t, cli.ExitOK, "so the job has resumed", "")
	env.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")
	wantPlayers(env, replacedPlayers)
}

func TestAcceptEmptyInTheFile(t *testing.T) {
	t.Parallel()
	env := newEmptiedStage(t, "interval: 10ms\naccept_empty: true\n")
	works(env).WaitForLog("accept_empty is set")
	awaitPlayers(env, replacedPlayers)
	env.Flush("status", "--check").Assert(t, cli.ExitOK, "", "")
}

func TestAcceptEmptyBeforeAWorkerStarts(t *testing.T) {
	t.Parallel()
	env := newEmptiedStage(t, "")
	env.Flush("resume", "--accept-empty").Assert(t, cli.ExitOK, "there was no halt to end", "")
	env.Flush("verify", "--repair", "--ignore-orphans").Assert(t, cli.ExitOK, "", "")
	works(env)
	awaitPlayers(env, replacedPlayers)
}

func TestLoad(t *testing.T) {
	t.Parallel()
	env := newEmptiedStage(t, "")
	before := contents(env)
	for flag, want := range map[string]string{"--prefer=both": `not "both"`, "--expire=-1s": "the shortest TTL", "--table=none": "none"} {
		env.Flush("load", flag).Assert(t, cli.ExitUsage, "", want)
	}
	env.Flush("load", "--dry-run", "--prefer=database").Assert(t, cli.ExitOK, "would write 3 keys and clear the data-loss halt for players", "")
	env.Flush("load", "--dry-run", "--prefer=database").Assert(t, cli.ExitOK, "1 key differs from its rows because of writes since the data loss; "+
		"--prefer database discards these Redis values, for example:\n  player:1  player.", "")
	if !maps.Equal(before, contents(env)) {
		t.Error("a dry run or a refused load has changed Redis")
	}

	works(env).WaitForLog(holdLog)
	env.Flush("load", "--table=tag", "--expire=1h").Assert(t, cli.ExitOK, "stays halted until these tables are loaded: player\n", "")
	wantReply(env, int64(2), "SCARD", "tags:1")
	wantReply(env, int64(0), "EXISTS", "player:2")
	ttl := env.Redis.TTL(t.Context(), "tags:1").Val()
	assert.Greater(t, ttl, 0)
	assert.LessOrEqual(t, ttl, time.Hour)
	env.Flush("load").Assert(t, cli.ExitFailed, "player:1  player.", "1 key differs from its rows")
	wantReply(env, "1", "HGET", "player:1", "points")
	wantReply(env, "Bob", "HGET", "player:2", "name")
	wantReply(env, int64(-1), "TTL", "player:2")
	env.Flush("status", "--check").Assert(t, cli.ExitFailed, "loaded so far: tag", "")

	env.Flush("load", "--prefer=database").Assert(t, cli.ExitOK, "loaded 1 key; cleared the data-loss halt for players", "")
	env.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")
	wantPlayers(env, goodPlayers)
	env.Flush("load").Assert(t, cli.ExitOK, "loaded 0 keys; no data loss was detected in Redis, so there was no halt for the load to end\n", "")
	do(env, "player:1", "HINCRBY", "points", "1")
	awaitPlayers(env, "Ann 1001,Bob 5")
}

func TestLoadPrintsJSON(t *testing.T) {
	t.Parallel()
	env := newEmptiedStage(t, "")
	type counts struct{ Rows, Created, Differ, Kept int }
	type result struct {
		OK        bool
		DryRun    bool `json:"dry_run"`
		HoldEnded bool `json:"hold_ended"`
		Tables    [2]counts
	}
	wantResult := func(flag string, code int, want result) {
		r := env.Flush("load", "--json", flag)
		var got result
		err := json.Unmarshal([]byte(r.Stdout), &got)
		assert.NoError(t, err, flag)
		assert.Equal(t, r.Code, code, flag)
		assert.Equal(t, got, want, flag)
	}
	tags := counts{Rows: 2, Created: 1}
	wantResult("--dry-run", cli.ExitFailed, result{DryRun: true, Tables: [2]counts{{Rows: 2, Created: 1, Differ: 1}, tags}})
	wantResult("--prefer=redis", cli.ExitOK, result{OK: true, HoldEnded: true, Tables: [2]counts{{Rows: 2, Created: 1, Kept: 1}, tags}})
	works(env)
	awaitPlayers(env, replacedPlayers)
	env.Server.Kill()
	env.Flush("load").Assert(t, cli.ExitUnavailable, "", "you can run the load again")
}

// TestDrainScans: a drain covers changes without a mark, or says that it can't.
func TestDrainScans(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").Migrate()
	env.File = clitest.WriteFile(t, "scans.yaml", strings.Replace(clitest.ReadFile(t, env.File), "    key:", "    scan: {every: 1h}\n    key:", 1))
	works(env)
	until(env, "the first scan has ended", func(j *jobStatus) bool { return j.Worker() != nil && len(j.Worker().Scans) > 0 })
	fill(env, 2)
	env.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")
	wantPlayers(env, "n1 1,n2 1")
	env.Flush("verify").Assert(t, cli.ExitOK, "Redis and the database match", "")
	env.Flush("status", "--check").Assert(t, cli.ExitOK, "as of the scan", "")

	env.Server.Do(t, "ACL", "SETUSER", "default", "-scan")
	env.Flush("drain").Assert(t, cli.ExitFailed, "", "a scan has failed: table player")
	env.Flush("status", "--check").Assert(t, cli.ExitFailed, "SCAN FAILED: changes may not reach table player", "")
}

// TestLoadEndsTheHaltBesideNewEntries: Redis has loaded no snapshot, so the application has written the entries since.
func TestLoadEndsTheHaltBesideNewEntries(t *testing.T) {
	redistest.SkipOnRedis6(t, "the INFO field that shows whether it loaded a snapshot")
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").UseTakeMappings(`  - {keys: "player:{id}", table: player, create: true, key: {id: int64}, columns: {name: text}}`)
	worker := works(env)
	worker.Stop()
	env.Server.Restart()
	env.Server.Do(t, "SET", "likes:1", "5")
	runs(env).WaitForLog(holdLog)
	env.Flush("load").Assert(t, cli.ExitOK, "cleared the data-loss halt for players", "")
	env.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")
	wantQuery(env, postsQuery, "100 15")
}

// TestHoldOfTake: Redis starts from a snapshot from before the job's first run, with likes that are written.
func TestHoldOfTake(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").UseTakeMappings("interval: 1h\n")
	env.Server.Do(t, "SET", "likes:1", "5")
	process := reports(env)
	env.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")
	process.SignalAndWait(syscall.SIGTERM)
	env.Server.Do(t, "FLUSHALL")
	env.Server.Do(t, "SET", "likes:1", "5")
	env.Server.Do(t, "SAVE")
	env.Server.Restart()
	wayOut := "the entries in that snapshot are counted twice.\n      lockkeeper flush resume --accept-empty -f " + env.File
	env.Flush("load", "--dry-run", "--json").Assert(t, cli.ExitFailed, `"ok": false`, wayOut)
	env.Flush("load").Assert(t, cli.ExitFailed, `for example in "likes:1"`, wayOut)

	runs(env).WaitForLog(holdLog)
	env.Flush("status").Assert(t, cli.ExitOK, wayOut, "")
	env.Flush("drain").Assert(t, cli.ExitFailed, "", wayOut)
	env.Server.Do(t, "DEL", "likes:1")
	env.Flush("resume", "--accept-empty").Assert(t, cli.ExitOK, "resumed with the current contents of Redis\n", "")
	wantQuery(env, postsQuery, "100 15")
}

func TestBothAcceptFlagsAfterASnapshot(t *testing.T) {
	t.Parallel()
	const mirror = `  - {keys: "player:{id}", scan: {every: 1h}, table: player, create: true, key: {id: int64}, columns: {points: int64}}`
	for state, tt := range map[string]struct{ mappings, advice string }{
		"RESTORED":      {"", "accept_restored: true"},
		"REDIS EMPTIED": {mirror, "resume --accept-empty --accept-restored"},
	} {
		t.Run(state, func(t *testing.T) {
			t.Parallel()
			env := clitest.NewFlushEnv(t, "").UseTakeMappings(tt.mappings)
			drainAndStop := func() {
				env.Server.Do(t, "HINCRBY", "player:1", "points", "1")
				worker := reports(env)
				env.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")
				worker.Stop()
			}
			env.Server.Do(t, "INCR", "likes:1")
			drainAndStop()
			env.Server.Do(t, "INCRBY", "likes:1", "5")
			env.Server.Do(t, "SAVE")
			drainAndStop()
			env.Server.Restart()
			runs(env)
			until(env, "the job is halted", func(j *jobStatus) bool { return j.State == state && !j.Restored.IsZero() })
			status := env.Flush("status")
			status.Assert(t, cli.ExitOK, tt.advice, "")
			if strings.Contains(status.Stdout, "goes on") || strings.Contains(status.Stdout, "also RESTORED") {
				t.Errorf("want one halt, and no claim that the job continues:\n%s", status.Stdout)
			}
			wantQuery(env, postsQuery, "100 16")

			env.Flush("resume", "--accept-empty", "--accept-restored").Assert(t, cli.ExitOK, "are written a second time", "")
			env.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")
			wantQuery(env, postsQuery, "100 21")
		})
	}
}
