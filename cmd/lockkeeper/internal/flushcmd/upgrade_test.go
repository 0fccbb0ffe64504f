package flushcmd

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// mixedMappings has each source.
const mixedMappings = `mappings:
  - {keys: "player:{id}", table: player, create: true, key: {id: int64}, columns: {points: int64}}
  - {keys: "word:{id}", source: string, table: word, create: true, key: {id: int64}, columns: {value: text}}
  - {keys: "doc:{id}", source: json, table: doc, create: true, key: {id: int64}, columns: {n: int64}}
  - {keys: "tags:{id}", source: set, table: tag, create: true, key: {id: int64}, columns: {member: text}}
  - {keys: "rank:{id}", source: zset, table: rank, create: true, scan: {every: 1h}, key: {id: int64}, columns: {member: text, score: float64}}
  - {keys: "list:{id}", source: list, table: list, create: true, key: {id: int64}, columns: {position: int64, value: text}}
  - {keys: "log:{id}", source: stream, table: log, create: true, key: {id: int64}, columns: {entry: {type: text, field: id}, n: int64}}
`

func TestUpgradeFlush(t *testing.T) {
	t.Parallel()
	clitest.Upgrade(t, func(t *testing.T, first, second clitest.Version) {
		t.Run("takeovers", func(t *testing.T) { testMixedFlush(t, first, second) })
		t.Run("hold", func(t *testing.T) { testMixedHold(t, first, cmp.Or(first, second)) })
		if first.IsBefore("7211ad763472") { // the test goes both ways; that release has take
			t.Run("take", func(t *testing.T) { testMixedTake(t, first) })
		}
		if !cmp.Or(first, second).IsBefore("7211ad763472") {
			t.Run("both take", func(t *testing.T) { testBothVersionsTake(t, first, second) })
		}
	})
}

// testMixedTake: released workers whose file mirrors a counter would replace its total, or delete its row. They write
// nothing while the job takes that counter, and work again when it no longer does.
func testMixedTake(t *testing.T, released clitest.Version) {
	const excluded, total = "need a newer version of Lockkeeper", "SELECT n FROM hit"
	env := clitest.NewFlushEnv(t, "")
	old := new(clitest.FlushEnv)
	*old = *env
	head := "job: players\n" + endlessTTL + "database: sqlite:" + env.Database + "\nmappings:\n" +
		`  - {keys: "hits:{id}", source: string, table: hit, create: true, key: {id: int64}, `
	old.File = clitest.WriteFile(t, "old.yaml", head+"missing: delete, scan: {every: 1s}, columns: {n: int64}}\n")
	env.File = clitest.WriteFile(t, "new.yaml", head+"take: true, columns: {n: {type: int64, merge: add}}}\n")
	released.Program(t, old.Args("migrate")...).Assert(t, cli.ExitOK, "is ready", "")
	env.Migrate()
	awaitTotal := func(want string) {
		t.Helper()
		redistest.WaitFor(t, "the total is "+want, func() bool { return rows(t, env.App.DB, total) == want })
	}
	awaitLine := func(n int64) {
		redistest.WaitFor(t, "it is in line", func() bool { return env.Server.Do(t, "ZCARD", lockKey+":lk-line") == n })
	}

	wasActive := released.Start(t, old.Args("run")...)
	do(env, "hits:1", "SET", "0")
	awaitTotal("0")
	taker := runs(env)
	awaitLine(1)
	stoodBy := released.Start(t, old.Args("run")...)
	awaitLine(2)
	expireLock(env) // wasActive does not notice that
	redistest.WaitFor(t, "a worker takes over", func() bool { return strings.Contains(taker.Stderr()+stoodBy.Stderr(), "term began") })
	if strings.Contains(stoodBy.Stderr(), "term began") { // a slow process loses its place in the line
		expireLock(env)
	}
	taker.WaitForLog("term began")
	do(env, "hits:1", "INCRBY", "100")
	awaitTotal("100")
	taker.SignalAndWait(syscall.SIGKILL)
	do(env, "hits:1", "INCRBY", "5")
	expireLock(env)
	for _, process := range []*clitest.Process{wasActive, stoodBy, released.Start(t, old.Args("run")...)} {
		process.WaitForLog(excluded)
	}
	wantQuery(env, total, "100")
	wantReply(env, "5", "GET", "hits:1")
	taker = works(env)
	awaitTotal("105")
	taker.SignalAndWait(syscall.SIGTERM)

	// One term of this version with the old file admits the releases, and pauses the mapping until the keys have their totals.
	works(old).SignalAndWait(syscall.SIGTERM)
	do(env, "hits:1", "INCRBY", "1")
	until(old, "a released worker has put the key aside", func(j *jobStatus) bool { return len(j.Held) == 1 })
	wantQuery(env, total, "105")
	do(env, "hits:1", "INCRBY", "105")
	released.Program(t, old.Args("resume", "--table=hit")...).Assert(t, cli.ExitOK, "goes on", "")
	awaitTotal("106")
}

// testMixedHold: a job holds without a new migrate, whichever version began it, and a released worker respects that.
func testMixedHold(t *testing.T, first, released clitest.Version) {
	env := clitest.NewFlushEnv(t, "")
	first.Program(t, env.Args("migrate")...).Assert(t, cli.ExitOK, "is ready", "")
	env.App = clitest.NewApplication(t, env.Redis, "", env.Database)
	process := first.Start(t, env.Args("run")...)
	flushPlayers(env)
	process.SignalAndWait(syscall.SIGTERM)
	emptyRedis(env)
	process = works(env)
	process.WaitForLog(holdLog)
	process.SignalAndWait(syscall.SIGTERM)

	process = released.Start(t, env.Args("run")...)
	process.WaitForLog("term began")
	env.Flush("resume").Assert(t, cli.ExitFailed, "", waysOut(env))
	halt := "REDIS EMPTIED: Redis has lost its data"
	if released.IsBefore("82f1c142f492") {
		halt = "Redis has lost the job's data"
	}
	released.Program(t, env.Args("status")...).Assert(t, cli.ExitOK, halt, "")
	env.Flush("step-down").Assert(t, cli.ExitOK, "has stepped down", "") // so the worker has looked at the job
	wantPlayers(env, goodPlayers)
	process.SignalAndWait(syscall.SIGTERM)

	env.Flush("load", "--prefer=database").Assert(t, cli.ExitOK, "cleared the data-loss halt for players", "")
	released.Start(t, env.Args("run")...)
	do(env, "player:1", "HINCRBY", "points", "1")
	awaitPlayers(env, "Ann 1001,Bob 5")
}

// testMixedFlush: processes of both versions take over from each other while keys of all kinds change.
func testMixedFlush(t *testing.T, first, second clitest.Version) {
	env := clitest.NewFlushEnv(t, "")
	env.File = clitest.WriteFile(t, "players.yaml", "job: players\n"+endlessTTL+"database: sqlite:"+env.Database+"\n"+mixedMappings)
	first.Program(t, env.Args("migrate")...).Assert(t, cli.ExitOK, "is ready", "")
	written := writes(t, clitest.Producer(t, env.Redis, ""))
	runs := func(v clitest.Version) *clitest.Process {
		t.Helper()
		process := v.Start(t, env.Args("run")...)
		process.WaitForLog("started; stands by")
		redistest.WaitFor(t, "it is in line, or active", func() bool {
			return env.Server.Do(t, "ZCARD", lockKey+":lk-line") == int64(1) || strings.Contains(process.Stderr(), "term began")
		})
		return process
	}
	a := runs(first)
	a.WaitForLog("term began")
	b := runs(second)
	a.SignalAndWait(syscall.SIGKILL)
	expireLock(env)
	b.WaitForLog("term began")
	c := runs(first)
	b.Stop()
	c.WaitForLog("term began")
	d := runs(second)
	for _, v := range []clitest.Version{first, second} {
		redistest.WaitFor(t, "the status shows both processes", func() bool {
			var j jobStatus
			v.Read(t, &j, env.Args("status")...)
			roles := make(map[string]string)
			for _, p := range j.Processes {
				roles[p.Role] = p.Label
			}
			return strings.HasSuffix(roles["active"], fmt.Sprint("/", c.Cmd.Process.Pid)) && strings.HasSuffix(roles["standby"], fmt.Sprint("/", d.Cmd.Process.Pid))
		})
	}
	first.Program(t, env.Args("pause", "--reason=upgrade")...).Assert(t, cli.ExitOK, "players is paused", "")
	second.Program(t, env.Args("step-down")...).Assert(t, cli.ExitOK, fmt.Sprintf("/%d is active (epoch ", d.Cmd.Process.Pid), "")
	entries := written()
	second.Program(t, env.Args("now")...).Assert(t, cli.ExitFailed, "", " paused by ")
	app := clitest.NewApplication(t, env.Redis, "", env.Database)
	app.SetPoints(1000, 1)
	time.Sleep(200 * time.Millisecond) // time for a worker that ignores the pause; a right one needs none
	got := rows(t, app.DB, "SELECT id FROM player WHERE id = 1000")
	assert.Equal(t, got, "", "a key is flushed during a pause")
	first.Program(t, env.Args("resume")...).Assert(t, cli.ExitOK, first.Wording("players goes on", "players resumed"), "")
	first.Program(t, env.Args("drain", "--timeout=1m")...).Assert(t, cli.ExitOK, first.Wording("is drained: nothing waits\n", "is drained: no pending changes\n"), "")
	for _, v := range []clitest.Version{first, second} {
		v.Program(t, env.Args("verify")...).Assert(t, cli.ExitOK, v.Wording("are the same\n", "database match\n"), "")
	}
	if got := rows(t, app.DB, "SELECT count(*) FROM log"); got != fmt.Sprint(entries) {
		t.Errorf("%s entries of streams are in the database, and %d were written", got, entries)
	}

	// Each version knows again what the other one has compared.
	c.SignalAndWait(syscall.SIGTERM)
	d.SignalAndWait(syscall.SIGTERM)
	for i, v := range []clitest.Version{first, second, first} {
		process := runs(v)
		until(env, "it has compared the sorted sets", func(j *jobStatus) bool {
			w := j.Worker()
			if w == nil || !strings.HasSuffix(w.Label, fmt.Sprint("/", process.Cmd.Process.Pid)) || len(w.Scans) == 0 {
				return false
			}
			if n := w.Scans[0].Changed; n != 0 && i > 0 {
				t.Errorf("%d of %d sorted sets have changed, and nobody has written", n, w.Scans[0].Keys)
			}
			return true
		})
		process.SignalAndWait(syscall.SIGTERM)
	}
}

// writes has keys of all kinds changed, made and deleted. What it returns ends that, and says how many rounds there were.
func writes(t *testing.T, p *flush.Producer) (end func() int) {
	t.Helper()
	ctx := clitest.Context(t)
	stop, n, failed := make(chan struct{}), 0, make(chan error, 1)
	round := func(id, text string) (err error) {
		for _, c := range [][]string{
			{"player:" + id, "HSET", "points", text},
			{"word:" + id, "SET", text},
			{"doc:" + id, "SET", `{"n": ` + text + `}`},
			{"tags:" + id, "SADD", text},
			{"rank:" + id, "ZADD", text + ".1", text},
			{"list:" + id, "LPUSH", text},
			{"log:" + id, "XADD", "*", "n", text},
		} {
			_, failed := p.Do(ctx, c[0], c[1], c[2:]...)
			err = errors.Join(err, failed)
		}
		return err
	}
	go func() {
		var err error
		for ; err == nil; n++ {
			select {
			case <-stop:
				failed <- nil
				return
			case <-time.After(10 * time.Millisecond):
			}
			id := strconv.Itoa(n % 10)
			err = round(id, strconv.Itoa(n))
			if n%7 == 0 {
				err = errors.Join(err, p.Delete(ctx, "player:"+id), p.Delete(ctx, "tags:"+id))
			}
		}
		failed <- err
	}()
	return func() int {
		t.Helper()
		close(stop)
		require.NoError(t, <-failed)
		return n
	}
}
