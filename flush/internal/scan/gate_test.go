package scan_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

const (
	idleEntries   = 4000 // enough for three primaries
	quickInterval = 200 * time.Millisecond

	// With slowInterval, a wait times out before the repair poll can make up for a missed change.
	slowInterval = 1100 * time.Millisecond
	waitsLong    = "it waits for several polls"
)

// An idleJob is a running worker that polls one large Redis key.
type idleJob struct {
	*flushtest.Env
	interval time.Duration
	log      *flushtest.LogBuffer
	reads    atomic.Int64 // requests for the key
}

func startIdleJob(env *flushtest.Env, key string, interval time.Duration) *idleJob {
	j := &idleJob{Env: env, interval: interval}
	conn := &spyConn{NoDeadlineConn: env.Conn, key: key, onRequest: func() { j.reads.Add(1) }}
	j.log, _ = startWorkerOn(env, conn, interval)
	return j
}

func startIdleBoard(env *flushtest.Env, interval time.Duration) *idleJob {
	env.Do("EVAL", "for i = 1, ARGV[1] do redis.call('ZADD', KEYS[1], 1, i) end", 1, "board", idleEntries)
	j := startIdleJob(env, "board", interval)
	j.WaitForRows("SELECT count(*) FROM board", fmt.Sprint(idleEntries))
	return j
}

// awaitSkip waits until the key has gone unread for longer than the last scan's cooldown. It counts polls instead of time,
// because each cooldown is ten times as long as a scan, which can take seconds on a busy machine.
func (j *idleJob) awaitSkip() {
	j.T.Helper()
	const maxPolls = 30
	for range maxPolls {
		var took time.Duration
		j.WaitFor("the worker reports a scan", func() bool {
			members := j.ReadStatus().Members
			if len(members) != 1 || len(members[0].Scans) == 0 {
				return false
			}
			took = members[0].Scans[0].Took
			return true
		})

		reads := j.reads.Load()
		time.Sleep(3*j.interval + 10*took)
		if j.reads.Load() == reads {
			return
		}
	}
	j.T.Fatalf("the worker read the key in each of %d periods, want it to skip a poll", maxPolls)
}

// requireScore changes a score, and waits for its row.
func (j *idleJob) requireScore(points int) {
	j.T.Helper()
	j.Do("ZADD", "board", points, 7)
	j.WaitForRows(selectScore, fmt.Sprint(points))
}

const selectScore = "SELECT points FROM board WHERE name = '7'"

func skipWithoutGate(t *testing.T) { redistest.SkipOnRedis6(t, "redis.acl_check_cmd") }

func TestIdleLeaderboardIsReadOnlyAfterAChange(t *testing.T) {
	skipWithoutGate(t)
	t.Parallel()
	j := startIdleBoard(flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.Leaderboard()), quickInterval)
	j.awaitSkip()

	j.requireScore(2)
	j.awaitSkip()

	reads := j.reads.Load()
	j.WaitForScans()
	assert.Greater(t, j.reads.Load(), reads, "a drain must read the key")
	assert.False(t, j.log.Contains("level=WARN"))
}

func TestIdleCountersSkipPollsDespiteAParkedKey(t *testing.T) {
	testcost.Long(t, waitsLong)
	skipWithoutGate(t)
	t.Parallel()
	views := flushtest.ViewCounts()
	views.Keys = "views:{day}"
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), views).CreatePosts()
	env.Do("EVAL", "for i = 1, ARGV[1] do redis.call('HSET', KEYS[1], 'page_' .. i, 1) end", 1, "views:1", idleEntries)
	env.Do("SET", "views:2", "the wrong type")
	startIdleJob(env, "views:1", slowInterval).awaitSkip()

	env.Do("HINCRBY", "views:3", "post_1", 5)

	env.WaitForRows("SELECT views FROM post WHERE id = 1", "105")
}

// XREADGROUP and XACK cause no tracking message, because t_stream.c of Redis 7 doesn't call signalModifiedKey for them.
func TestStreamsArePolledOnlyWhileAnotherGroupKeepsEntries(t *testing.T) {
	testcost.Long(t, waitsLong)
	skipWithoutGate(t)
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flush.Mapping{
		Keys: "room:{room}", Source: flush.Streams, Take: true, Table: "event", Create: true, Write: flush.Insert,
		Columns: []flush.Column{{Name: "room", Type: flush.Int64}, {Name: "body", Type: flush.Text}},
	})
	env.Do("EVAL", "for i = 1, 600 do redis.call('XADD', 'room:' .. i, '*', 'body', 'first') end", 0)
	j := startIdleJob(env, "room:7", slowInterval)
	j.WaitForRows("SELECT count(*) FROM event", "600")
	j.awaitSkip()

	j.Do("XGROUP", "CREATE", "room:7", "search", "$")
	j.Do("XADD", "room:7", "*", "body", "second")
	j.WaitForRows("SELECT count(*) FROM event", "601")
	reads := j.reads.Load()
	j.WaitFor("the shared stream is still polled", func() bool { return j.reads.Load() > reads+3 })
	j.AssertReply("1", "XLEN", "room:7")

	j.Do("XREADGROUP", "GROUP", "search", "indexer", "NOACK", "STREAMS", "room:7", ">")

	j.WaitFor("the stream is trimmed", func() bool { return j.Do("XLEN", "room:7") == int64(0) })
}

func TestChangeArrivesAfterTheGateLosesItsSubscription(t *testing.T) {
	testcost.Long(t, waitsLong)
	skipWithoutGate(t)
	t.Parallel()
	j := startIdleBoard(flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.Leaderboard()), slowInterval)
	j.awaitSkip()

	j.DoInTransaction(func(tx redis.Pipeliner) {
		tx.Do(t.Context(), "CLIENT", "KILL", "TYPE", "pubsub")
		tx.Do(t.Context(), "ZADD", "board", 2, 7)
	})

	j.WaitForRows(selectScore, "2")
	j.awaitSkip()
}

func TestGateNoticesThatAnUnreadKeyHasExpired(t *testing.T) {
	testcost.Long(t, waitsLong)
	skipWithoutGate(t)
	t.Parallel()
	board := flushtest.Leaderboard()
	board.Missing = flush.Delete
	j := startIdleBoard(flushtest.NewEnv(t, flushtest.StartRedis(t), board), slowInterval)
	j.Do("DEBUG", "SET-ACTIVE-EXPIRE", "0") // as if it were busy with many other keys that have a TTL
	j.Do("EXPIRE", "board", 12)             // long enough for polls to be skipped again

	j.WaitForRows("SELECT count(*) FROM board", "0")
}

// Valkey 9 removes and reports expired fields only in its active expiry cycle, which DEBUG SET-ACTIVE-EXPIRE stops.
func TestHashKeepsPollingIfExpiredFieldsAreReportedLate(t *testing.T) {
	testcost.Long(t, waitsLong)
	t.Parallel()
	online := flushtest.Leaderboard()
	online.Keys = "online"
	online.Table = "online"
	online.Source = flush.Hashes
	online.Missing = flush.Delete
	online.Columns = []flush.Column{{Name: "points", Type: flush.Int64, Field: "value"}}
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.Leaderboard(), online)
	if !expiresFieldsAsKeys(env) {
		t.Skip("needs Valkey 9")
	}
	env.Do("DEBUG", "SET-ACTIVE-EXPIRE", "0") // as if it were busy with many other hashes
	env.Do("EVAL", "for i = 1, ARGV[1] do redis.call('HSET', KEYS[1], i, 1) end", 1, "online", idleEntries)
	j := startIdleBoard(env, slowInterval)
	j.WaitFor("the gate gives up on the hash", func() bool { return j.log.Contains("expired hash field") })
	j.awaitSkip() // of the sorted set

	j.Do("HPEXPIRE", "online", 1, "FIELDS", 1, 7)

	j.WaitForRows("SELECT count(*) FROM online", fmt.Sprint(idleEntries-1))
}

func TestGateOpensWhenARecheckIsDue(t *testing.T) {
	testcost.Long(t, waitsLong)
	skipWithoutGate(t)
	t.Parallel()
	board := flushtest.Leaderboard()
	board.Recheck = time.Hour
	j := startIdleBoard(flushtest.NewEnv(t, flushtest.StartRedis(t), board, flushtest.Players()), slowInterval)
	j.requireScore(2)
	j.awaitSkip()
	j.Exec("UPDATE board SET points = 99 WHERE name = '8'")

	// A pause makes all keys due without asking for a scan.
	j.RequireNoError(j.NewEngine(j.Conn, nil).Pause(t.Context(), flush.Pause{Table: "player", Reason: "test"}))

	j.WaitForRows("SELECT points FROM board WHERE name = '8'", "1")
}

func TestGateSendsNoDeniedCommand(t *testing.T) {
	skipWithoutGate(t)
	t.Parallel()
	for _, rule := range []string{"-client|tracking", "-client|id", "resetchannels"} {
		t.Run(rule, func(t *testing.T) {
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.Leaderboard())
			env.Do("ACL", "SETUSER", "default", rule)
			if rule == "resetchannels" {
				env.Do("ACL", "SETUSER", "default", "&lockkeeper:*")
			}
			j := startIdleBoard(env, quickInterval)

			j.WaitFor("the gate gives up", func() bool { return j.log.Contains("CLIENT TRACKING is denied") })

			j.requireScore(2)
			j.AssertReply("[]", "ACL", "LOG")
			assert.False(t, j.log.Contains("level=WARN"))
		})
	}
}

// Client output buffers count toward maxmemory: https://redis.io/docs/latest/develop/reference/clients/
func TestGateNeedsRoomForUnreadMessages(t *testing.T) {
	skipWithoutGate(t)
	t.Parallel()
	assertPollsInstead := func(j *idleJob) {
		j.WaitFor("the gate gives up", func() bool { return j.log.Contains("maxmemory leaves too little room") })
		j.requireScore(2)
		j.WaitFor("no prefix is tracked", func() bool {
			return strings.Contains(j.Do("INFO", "stats").(string), "tracking_total_prefixes:0")
		})
		assert.False(j.T, j.log.Contains("level=WARN"))
	}

	t.Run("small from the start", func(t *testing.T) {
		env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.Leaderboard())
		env.Do("CONFIG", "SET", "maxmemory", "60mb")

		assertPollsInstead(startIdleBoard(env, quickInterval))
	})

	t.Run("fills up during the subscription", func(t *testing.T) {
		testcost.Long(t, "it waits for the next check of the memory")
		env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.Leaderboard())
		env.Do("CONFIG", "SET", "maxmemory", "80mb")
		j := startIdleBoard(env, quickInterval)
		j.awaitSkip()

		j.Do("SETRANGE", "unrelated", 20<<20, "x")

		assertPollsInstead(j)
	})
}

func TestGateOnCluster(t *testing.T) {
	testcost.Long(t, "it starts a cluster")
	skipWithoutGate(t)
	t.Parallel()
	cluster := flushtest.StartCluster(t)
	j := startIdleBoard(flushtest.NewEnv(t, cluster.Client, flushtest.Leaderboard()), slowInterval)
	j.awaitSkip()

	cluster.MoveSlot(t, "board", func() { j.Do("ZADD", "board", 2, 7) })

	j.WaitForRows(selectScore, "2")
	j.awaitSkip()
	j.requireScore(3)
}

func TestGateSurvivesSentinelFailover(t *testing.T) {
	testcost.Long(t, "it waits for a failover")
	skipWithoutGate(t)
	t.Parallel()
	group := redistest.StartSentinel(t)
	rdb := redis.NewFailoverClient(&redis.FailoverOptions{MasterName: group.Name, SentinelAddrs: group.Addrs()})
	t.Cleanup(func() { _ = rdb.Close() })
	j := startIdleBoard(flushtest.NewEnv(t, rdb, flushtest.Leaderboard()), slowInterval)
	j.awaitSkip()

	group.Primary().Kill()
	j.WaitFor("the new primary accepts writes", func() bool { return rdb.Do(t.Context(), "ZADD", "board", 2, 7).Err() == nil })

	j.WaitForRows(selectScore, "2")
	j.awaitSkip()
	j.requireScore(3)
}
