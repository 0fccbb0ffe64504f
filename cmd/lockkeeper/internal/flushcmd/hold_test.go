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
func flushPlayers(s *clitest.FlushEnv) {
	s.T.Helper()
	do(s, "tags:1", "SADD", "red", "blue")
	do(s, "player:1", "HSET", "name", "Ann", "points", "1000")
	do(s, "player:2", "HSET", "name", "Bob", "points", "5")
	awaitPlayers(s, goodPlayers)
}

// emptyRedis empties Redis, and lets the application go on.
func emptyRedis(s *clitest.FlushEnv) {
	s.T.Helper()
	s.Server.Do(s.T, "FLUSHALL")
	do(s, "player:1", "HINCRBY", "points", "1")
}

// newEmptiedStage returns a job without a worker whose data Redis has lost.
func newEmptiedStage(t *testing.T, settings string) *clitest.FlushEnv {
	t.Helper()
	s := clitest.NewFlushEnv(t, settings).Migrate()
	p := works(s)
	flushPlayers(s)
	p.SignalAndWait(syscall.SIGTERM)
	emptyRedis(s)
	return s
}

func wantPlayers(s *clitest.FlushEnv, want string) {
	s.T.Helper()
	assert.Equal(s.T, rows(s.T, s.App.DB, playersQuery), want)
}

func awaitPlayers(s *clitest.FlushEnv, want string) {
	s.T.Helper()
	redistest.WaitFor(s.T, "the players are "+want, func() bool { return rows(s.T, s.App.DB, playersQuery) == want })
}

func wantReply(s *clitest.FlushEnv, want any, command ...string) {
	s.T.Helper()
	assert.Equal(s.T, s.Server.Do(s.T, command...), want, command)
}

func waysOut(s *clitest.FlushEnv) string {
	return "start with a dry run.\n  This changes nothing.\n      lockkeeper flush load --dry-run -f " + s.File + " --redis " + s.Server.URL() + "\n"
}

// TestHold: every command names the ways out of a hold, and none but these ends it or marks a delete.
func TestHold(t *testing.T) {
	t.Parallel()
	s := newEmptiedStage(t, "")
	wantWarnings := func() {
		s.Flush("plan").Assert(t, cli.ExitOK, "1000 -> 1", waysOut(s))
		s.Flush("drain").Assert(t, cli.ExitFailed, "", waysOut(s))
		s.Flush("verify").Assert(t, cli.ExitFailed, "player:2", waysOut(s))
		s.Flush("verify", "--sample=5", "--json").Assert(t, cli.ExitFailed, `"ok": false`, waysOut(s))
		s.Flush("verify", "--repair", "--deletes=100%").Assert(t, cli.ExitFailed, "", "refusing to repair")
	}
	wantWarnings() // no worker has noticed the loss yet
	works(s).WaitForLog(holdLog)
	wantWarnings()
	for _, command := range []string{"now", "drain", "resume"} {
		s.Flush(command).Assert(t, cli.ExitFailed, "", waysOut(s))
	}
	s.Flush("resume", "--accept-empty", "--table=tag").Assert(t, cli.ExitUsage, "", "applies to the whole job")
	s.Flush("status").Assert(t, cli.ExitOK, "REDIS EMPTIED: ", "")
	s.Flush("status").Assert(t, cli.ExitOK, waysOut(s), "")
	s.Flush("status", "--check").Assert(t, cli.ExitFailed, "for recovery options: lockkeeper flush status -f "+s.File, "")
	if status := statusOf(s); status.Emptied == nil || len(status.Pauses) > 0 {
		t.Errorf("emptied %v, pauses %v", status.Emptied, status.Pauses)
	}
	wantPlayers(s, goodPlayers)

	s.Flush("resume", "--accept-empty").Assert(t, cli.ExitOK, "players resumed with the current contents of Redis", "")
	s.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")
	wantPlayers(s, replacedPlayers)
}

func TestResyncAfterARefill(t *testing.T) {
	t.Parallel()
	s := newEmptiedStage(t, "")
	works(s).WaitForLog(holdLog)
	s.Flush("resync").Assert(t, cli.ExitOK, "1 key in players", "Redis lacks 2 of the keys that have rows")
	s.Flush("drain").Assert(t, cli.ExitFailed, "", waysOut(s))
	s.Server.Do(t, "HSET", "player:2", "name", "Bob", "points", "5")
	s.Server.Do(t, "SADD", "tags:1", "red")
	s.Flush("resync", "--table=player").Assert(t, cli.ExitOK, "so the job has resumed", "")
	s.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")
	wantPlayers(s, replacedPlayers)
}

func TestAcceptEmptyInTheFile(t *testing.T) {
	t.Parallel()
	s := newEmptiedStage(t, "interval: 10ms\naccept_empty: true\n")
	works(s).WaitForLog("accept_empty is set")
	awaitPlayers(s, replacedPlayers)
	s.Flush("status", "--check").Assert(t, cli.ExitOK, "", "")
}

func TestAcceptEmptyBeforeAWorkerStarts(t *testing.T) {
	t.Parallel()
	s := newEmptiedStage(t, "")
	s.Flush("resume", "--accept-empty").Assert(t, cli.ExitOK, "there was no halt to end", "")
	s.Flush("verify", "--repair", "--ignore-orphans").Assert(t, cli.ExitOK, "", "")
	works(s)
	awaitPlayers(s, replacedPlayers)
}

func TestLoad(t *testing.T) {
	t.Parallel()
	s := newEmptiedStage(t, "")
	before := contents(s)
	for flag, want := range map[string]string{"--prefer=both": `not "both"`, "--expire=-1s": "the shortest TTL", "--table=none": "none"} {
		s.Flush("load", flag).Assert(t, cli.ExitUsage, "", want)
	}
	s.Flush("load", "--dry-run", "--prefer=database").Assert(t, cli.ExitOK, "would write 3 keys and clear the data-loss halt for players", "")
	s.Flush("load", "--dry-run", "--prefer=database").Assert(t, cli.ExitOK, "1 key differs from its rows because of writes since the data loss; "+
		"--prefer database discards these Redis values, for example:\n  player:1  player.", "")
	if !maps.Equal(before, contents(s)) {
		t.Error("a dry run or a refused load has changed Redis")
	}

	works(s).WaitForLog(holdLog)
	s.Flush("load", "--table=tag", "--expire=1h").Assert(t, cli.ExitOK, "stays halted until these tables are loaded: player\n", "")
	wantReply(s, int64(2), "SCARD", "tags:1")
	wantReply(s, int64(0), "EXISTS", "player:2")
	ttl := s.Redis.TTL(t.Context(), "tags:1").Val()
	assert.Greater(t, ttl, 0)
	assert.LessOrEqual(t, ttl, time.Hour)
	s.Flush("load").Assert(t, cli.ExitFailed, "player:1  player.", "1 key differs from its rows")
	wantReply(s, "1", "HGET", "player:1", "points")
	wantReply(s, "Bob", "HGET", "player:2", "name")
	wantReply(s, int64(-1), "TTL", "player:2")
	s.Flush("status", "--check").Assert(t, cli.ExitFailed, "loaded so far: tag", "")

	s.Flush("load", "--prefer=database").Assert(t, cli.ExitOK, "loaded 1 key; cleared the data-loss halt for players", "")
	s.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")
	wantPlayers(s, goodPlayers)
	s.Flush("load").Assert(t, cli.ExitOK, "loaded 0 keys; no data loss was detected in Redis, so there was no halt for the load to end\n", "")
	do(s, "player:1", "HINCRBY", "points", "1")
	awaitPlayers(s, "Ann 1001,Bob 5")
}

func TestLoadPrintsJSON(t *testing.T) {
	t.Parallel()
	s := newEmptiedStage(t, "")
	type counts struct{ Rows, Created, Differ, Kept int }
	type result struct {
		OK        bool
		DryRun    bool `json:"dry_run"`
		HoldEnded bool `json:"hold_ended"`
		Tables    [2]counts
	}
	wantResult := func(flag string, code int, want result) {
		r := s.Flush("load", "--json", flag)
		var got result
		err := json.Unmarshal([]byte(r.Stdout), &got)
		assert.NoError(t, err, flag)
		assert.Equal(t, r.Code, code, flag)
		assert.Equal(t, got, want, flag)
	}
	tags := counts{Rows: 2, Created: 1}
	wantResult("--dry-run", cli.ExitFailed, result{DryRun: true, Tables: [2]counts{{Rows: 2, Created: 1, Differ: 1}, tags}})
	wantResult("--prefer=redis", cli.ExitOK, result{OK: true, HoldEnded: true, Tables: [2]counts{{Rows: 2, Created: 1, Kept: 1}, tags}})
	works(s)
	awaitPlayers(s, replacedPlayers)
	s.Server.Kill()
	s.Flush("load").Assert(t, cli.ExitUnavailable, "", "you can run the load again")
}

// TestDrainScans: a drain covers changes without a mark, or says that it can't.
func TestDrainScans(t *testing.T) {
	t.Parallel()
	s := clitest.NewFlushEnv(t, "").Migrate()
	s.File = clitest.WriteFile(t, "scans.yaml", strings.Replace(clitest.ReadFile(t, s.File), "    key:", "    scan: {every: 1h}\n    key:", 1))
	works(s)
	until(s, "the first scan has ended", func(j *jobStatus) bool { return j.Worker() != nil && len(j.Worker().Scans) > 0 })
	fill(s, 2)
	s.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")
	wantPlayers(s, "n1 1,n2 1")
	s.Flush("verify").Assert(t, cli.ExitOK, "Redis and the database match", "")
	s.Flush("status", "--check").Assert(t, cli.ExitOK, "as of the scan", "")

	s.Server.Do(t, "ACL", "SETUSER", "default", "-scan")
	s.Flush("drain").Assert(t, cli.ExitFailed, "", "a scan has failed: table player")
	s.Flush("status", "--check").Assert(t, cli.ExitFailed, "SCAN FAILED: changes may not reach table player", "")
}

// TestLoadEndsTheHaltBesideNewEntries: Redis has loaded no snapshot, so the application has written the entries since.
func TestLoadEndsTheHaltBesideNewEntries(t *testing.T) {
	t.Parallel()
	s := clitest.NewFlushEnv(t, "").UseTakeMappings(`  - {keys: "player:{id}", table: player, create: true, key: {id: int64}, columns: {name: text}}`)
	worker := works(s)
	worker.Stop()
	s.Server.Restart()
	s.Server.Do(t, "SET", "likes:1", "5")
	runs(s).WaitForLog(holdLog)
	s.Flush("load").Assert(t, cli.ExitOK, "cleared the data-loss halt for players", "")
	s.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")
	wantQuery(s, postsQuery, "100 15")
}

// TestHoldOfTake: Redis starts from a snapshot from before the job's first run, with likes that are written.
func TestHoldOfTake(t *testing.T) {
	t.Parallel()
	s := clitest.NewFlushEnv(t, "").UseTakeMappings("interval: 1h\n")
	s.Server.Do(t, "SET", "likes:1", "5")
	p := reports(s)
	s.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")
	p.SignalAndWait(syscall.SIGTERM)
	s.Server.Do(t, "FLUSHALL")
	s.Server.Do(t, "SET", "likes:1", "5")
	s.Server.Do(t, "SAVE")
	s.Server.Restart()
	wayOut := "the entries in that snapshot are counted twice.\n      lockkeeper flush resume --accept-empty -f " + s.File
	s.Flush("load", "--dry-run", "--json").Assert(t, cli.ExitFailed, `"ok": false`, wayOut)
	s.Flush("load").Assert(t, cli.ExitFailed, `for example in "likes:1"`, wayOut)

	runs(s).WaitForLog(holdLog)
	s.Flush("status").Assert(t, cli.ExitOK, wayOut, "")
	s.Flush("drain").Assert(t, cli.ExitFailed, "", wayOut)
	s.Server.Do(t, "DEL", "likes:1")
	s.Flush("resume", "--accept-empty").Assert(t, cli.ExitOK, "resumed with the current contents of Redis\n", "")
	wantQuery(s, postsQuery, "100 15")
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
			s := clitest.NewFlushEnv(t, "").UseTakeMappings(tt.mappings)
			drainAndStop := func() {
				s.Server.Do(t, "HINCRBY", "player:1", "points", "1")
				worker := reports(s)
				s.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")
				worker.Stop()
			}
			s.Server.Do(t, "INCR", "likes:1")
			drainAndStop()
			s.Server.Do(t, "INCRBY", "likes:1", "5")
			s.Server.Do(t, "SAVE")
			drainAndStop()
			s.Server.Restart()
			runs(s)
			until(s, "the job is halted", func(j *jobStatus) bool { return j.State == state && !j.Restored.IsZero() })
			status := s.Flush("status")
			status.Assert(t, cli.ExitOK, tt.advice, "")
			if strings.Contains(status.Stdout, "goes on") || strings.Contains(status.Stdout, "also RESTORED") {
				t.Errorf("want one halt, and no claim that the job continues:\n%s", status.Stdout)
			}
			wantQuery(s, postsQuery, "100 16")

			s.Flush("resume", "--accept-empty", "--accept-restored").Assert(t, cli.ExitOK, "are written a second time", "")
			s.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")
			wantQuery(s, postsQuery, "100 21")
		})
	}
}
