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

// mixedMappings has one mapping for each source type.
const mixedMappings = `mappings:
  - {keys: "player:{id}", table: player, create: true, key: {id: int64}, columns: {points: int64}}
  - {keys: "word:{id}", source: string, table: word, create: true, key: {id: int64}, columns: {value: text}}
  - {keys: "doc:{id}", source: json, table: doc, create: true, key: {id: int64}, columns: {n: int64}}
  - {keys: "tags:{id}", source: set, table: tag, create: true, key: {id: int64}, columns: {member: text}}
  - {keys: "rank:{id}", source: zset, table: rank, create: true, scan: {every: 1h},
     key: {id: int64}, columns: {member: text, score: float64}}
  - {keys: "list:{id}", source: list, table: list, create: true,
     key: {id: int64}, columns: {position: int64, value: text}}
  - {keys: "log:{id}", source: stream, table: log, create: true,
     key: {id: int64}, columns: {entry: {type: text, field: id}, n: int64}}
`

func TestUpgradeFlush(t *testing.T) {
	t.Parallel()
	clitest.Upgrade(t, func(t *testing.T, first, second clitest.Version) {
		t.Run("takeovers", func(t *testing.T) { testMixedFlush(t, first, second) })
		t.Run("halt", func(t *testing.T) { testMixedHalt(t, first, cmp.Or(first, second)) })
		t.Run("both take", func(t *testing.T) { testBothVersionsTake(t, first, second) })
	})
}

// testMixedHalt checks that a job halts without another migration, whichever version started it, and that a released
// worker respects the halt.
func testMixedHalt(t *testing.T, first, released clitest.Version) {
	env := clitest.NewFlushEnv(t, "")
	first.Program(t, env.Args("migrate")...).Assert(t, cli.ExitOK, "is ready", "")
	env.App = clitest.NewApplication(t, env.Redis, "", env.Database)
	worker := first.Start(t, env.Args("run")...)
	flushPlayers(env)
	worker.SignalAndWait(syscall.SIGTERM)

	emptyRedis(env)
	worker = startActiveWorker(env)
	worker.WaitForLog(haltLog)
	worker.SignalAndWait(syscall.SIGTERM)

	worker = released.Start(t, env.Args("run")...)
	worker.WaitForLog("term began")
	env.Flush("resume").Assert(t, cli.ExitFailed, "", recoveryAdvice(env))
	released.Program(t, env.Args("status")...).Assert(t, cli.ExitOK, "REDIS EMPTIED: Redis has lost its data", "")
	env.Flush("step-down").Assert(t, cli.ExitOK, "has stepped down", "") // so the worker has polled the job
	assertQuery(env, playersQuery, goodPlayers)
	worker.SignalAndWait(syscall.SIGTERM)

	env.Flush("load", "--prefer=database").Assert(t, cli.ExitOK, "cleared the data-loss halt for players", "")
	released.Start(t, env.Args("run")...)
	writeMarked(env, "player:1", "HINCRBY", "points", "1")
	awaitQuery(env, playersQuery, "Ann 1001,Bob 5")
}

// testMixedFlush has workers of both versions take over from each other while keys of every type change.
func testMixedFlush(t *testing.T, first, second clitest.Version) {
	env := clitest.NewFlushEnv(t, "")
	writeConfig(env, endlessTTL+mixedMappings)
	first.Program(t, env.Args("migrate")...).Assert(t, cli.ExitOK, "is ready", "")
	stopWriting := keepWriting(t, clitest.Producer(t, env.Redis, ""))
	start := func(version clitest.Version) *clitest.Process {
		t.Helper()
		worker := version.Start(t, env.Args("run")...)
		worker.WaitForLog("started; stands by")
		redistest.WaitFor(t, "the worker is queued or active", func() bool {
			isQueued := env.Server.Do(t, "ZCARD", lockKey+":lk-line") == int64(1)
			return isQueued || strings.Contains(worker.Stderr(), "term began")
		})
		return worker
	}

	killed := start(first)
	killed.WaitForLog("term began")
	stopped := start(second)
	killed.SignalAndWait(syscall.SIGKILL)
	expireLock(env)
	stopped.WaitForLog("term began")

	active := start(first)
	stopped.Stop()
	active.WaitForLog("term began")

	standby := start(second)
	for _, version := range []clitest.Version{first, second} {
		redistest.WaitFor(t, "the status shows both processes", func() bool {
			var s jobStatus
			version.Read(t, &s, env.Args("status")...)
			roles := make(map[string]string)
			for _, p := range s.Processes {
				roles[p.Role] = p.Label
			}
			return strings.HasSuffix(roles["active"], pidSuffix(active)) &&
				strings.HasSuffix(roles["standby"], pidSuffix(standby))
		})
	}

	first.Program(t, env.Args("pause", "--reason=upgrade")...).Assert(t, cli.ExitOK, "players is paused", "")
	second.Program(t, env.Args("step-down")...).Assert(t, cli.ExitOK, pidSuffix(standby)+" is active (epoch ", "")
	entries := stopWriting()
	second.Program(t, env.Args("now")...).Assert(t, cli.ExitFailed, "", " paused by ")
	app := clitest.NewApplication(t, env.Redis, "", env.Database)
	app.SetPoints(1000, 1)
	time.Sleep(200 * time.Millisecond) // gives a worker that ignores the pause time to flush
	got := queryColumn(t, app.DB, "SELECT id FROM player WHERE id = 1000")
	assert.Equal(t, got, "", "no key may be flushed during a pause")

	first.Program(t, env.Args("resume")...).
		Assert(t, cli.ExitOK, "players resumed", "")
	first.Program(t, env.Args("drain", "--timeout=1m")...).
		Assert(t, cli.ExitOK, "is drained: no pending changes\n", "")
	for _, version := range []clitest.Version{first, second} {
		version.Program(t, env.Args("verify")...).
			Assert(t, cli.ExitOK, "database match\n", "")
	}
	assert.Equal(t, queryColumn(t, app.DB, "SELECT count(*) FROM log"), fmt.Sprint(entries), "one row per stream entry")

	// Each version recognizes the keys that the other has scanned.
	active.SignalAndWait(syscall.SIGTERM)
	standby.SignalAndWait(syscall.SIGTERM)
	for i, version := range []clitest.Version{first, second, first} {
		worker := start(version)
		awaitStatus(env, "the worker has scanned the sorted sets", func(s *jobStatus) bool {
			w := s.Worker()
			if w == nil || !strings.HasSuffix(w.Label, pidSuffix(worker)) || len(w.Scans) == 0 {
				return false
			}
			if i > 0 {
				assert.Equal(t, w.Scans[0].Changed, 0, "nothing was written since the previous scan")
			}
			return true
		})
		worker.SignalAndWait(syscall.SIGTERM)
	}
}

// keepWriting creates, changes and deletes keys of every type until end is called, which returns the number of rounds.
func keepWriting(t *testing.T, p *flush.Producer) (end func() int) {
	t.Helper()
	ctx := clitest.Context(t)
	stop := make(chan struct{})
	failed := make(chan error, 1)
	n := 0
	round := func(id, text string) (err error) {
		for _, args := range [][]string{
			{"player:" + id, "HSET", "points", text},
			{"word:" + id, "SET", text},
			{"doc:" + id, "SET", `{"n": ` + text + `}`},
			{"tags:" + id, "SADD", text},
			{"rank:" + id, "ZADD", text + ".1", text},
			{"list:" + id, "LPUSH", text},
			{"log:" + id, "XADD", "*", "n", text},
		} {
			_, writeErr := p.Do(ctx, args[0], args[1], args[2:]...)
			err = errors.Join(err, writeErr)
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
