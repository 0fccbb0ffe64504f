package flushcmd

import (
	"strings"
	"syscall"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

const postsQuery = "SELECT views || ' ' || likes FROM post ORDER BY id"

func wantQuery(s *clitest.FlushEnv, query, want string) {
	s.T.Helper()
	assert.Equal(s.T, rows(s.T, s.App.DB, query), want, query)
}

// reports starts a worker, and waits until Redis knows of it. It may not be active yet.
func reports(s *clitest.FlushEnv, more ...string) *clitest.Process {
	s.T.Helper()
	p := runs(s, more...)
	until(s, "the worker reports", func(j *jobStatus) bool { return len(j.Processes) > 0 })
	return p
}

func TestDrainOfEntries(t *testing.T) {
	t.Parallel()
	s := clitest.NewFlushEnv(t, "").UseTakeMappings("interval: 1h\n")
	s.Server.Do(t, "HSET", "views", "post_1", "5", "total", "5")
	s.Server.Do(t, "MSET", "likes:1", "2", "likes:9", "1")
	s.Server.Do(t, "RPUSH", "log", `{"n":1}`, `{"n":2}`)
	s.Flush("status").Assert(t, cli.ExitOK, "NO ACTIVE PROCESS: backlog unknown", "")
	s.Flush("drain").Assert(t, cli.ExitFailed, "", "no worker is active")

	p := reports(s, clitest.WithMetrics...)
	s.Flush("drain").Assert(t, cli.ExitOK, "from before the drain; 1 entry matches no mapping and remains in Redis\n", "")
	wantQuery(s, postsQuery, "105 12")
	wantQuery(s, "SELECT n FROM event", "1,2")
	until(s, "all is counted", func(j *jobStatus) bool { return j.Processes[0].Total.Taken == 4 })
	s.Flush("status").Assert(t, cli.ExitOK, "4 entries consumed and sent to the database; 1 value dropped (no matching row)", "")
	s.Flush("status").Assert(t, cli.ExitOK, `1 left in Redis, such as "views": `, "")
	p.WaitForMetrics(`lockkeeper_flush_taken_entries_total{name="players",table="events"} 2`,
		`lockkeeper_flush_dropped_values_total{name="players",table="post:2"} 1`)

	s.Server.Do(t, "INCR", "likes:1")
	s.Flush("now").Assert(t, cli.ExitOK, "was asked to flush now\n", "")
	redistest.WaitFor(t, "the like is added", func() bool { return rows(t, s.App.DB, postsQuery) == "105 13" })
	s.Flush("resync").Assert(t, cli.ExitUsage, "", "does not apply to post:1, post:2, events")

	p.SignalAndWait(syscall.SIGTERM)
	reports(s) // it finds only the field total, but the mapping has fitted before
	s.Flush("drain").Assert(t, cli.ExitOK, "1 entry matches no mapping", "")
}

func TestStatusNamesDiscardedFields(t *testing.T) {
	t.Parallel()
	s := clitest.NewFlushEnv(t, "").UseTakeMappings("interval: 1h\n")
	s.Server.Do(t, "RPUSH", "log", `{"n":1,"total":5,"\u001b[2J":1}`)
	reports(s)
	until(s, "the fields are reported", func(j *jobStatus) bool { return len(j.DiscardNotes()) > 0 })
	s.Flush("status").Assert(t, cli.ExitOK, `note    events: take discards unmapped fields: "total", "\x1b[2J";`, "")
	s.Flush("status", "--check").Assert(t, cli.ExitOK, "", "")
}

func TestPausedQueueIsLate(t *testing.T) {
	t.Parallel()
	s := clitest.NewFlushEnv(t, "").UseTakeMappings("interval: 1h\n")
	s.Flush("pause", "--reason=test", "--table=post").Assert(t, cli.ExitOK, "is paused", "")
	s.Flush("resume", "--table=post:1").Assert(t, cli.ExitOK, "resumed; table post:2 of job players is still paused", "")
	s.Flush("resume", "--table=post").Assert(t, cli.ExitOK, "table post of job players resumed\n", "")
	s.Flush("pause", "--reason=test", "--table=event").Assert(t, cli.ExitUsage, "", "available mappings: post:1, post:2, events")

	s.Flush("pause", "--reason=test").Assert(t, cli.ExitOK, "is paused", "")
	s.Server.Do(t, "RPUSH", "log", `{"n":1}`, `{"n":2}`)
	runs(s)
	until(s, "the backlog is known", func(j *jobStatus) bool { return j.Entries() == 2 })
	s.Flush("status").Assert(t, cli.ExitOK, "backlog at least 2 entries for events; oldest ", "")
	s.Flush("status", "--check", "--max-age=500ms").Assert(t, cli.ExitFailed, "at least 2 entries pending, lag ", "")
	s.Flush("drain").Assert(t, cli.ExitFailed, "", "players is paused by ")
	s.Flush("resume").Assert(t, cli.ExitOK, "resumed", "")
	s.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")
	wantQuery(s, "SELECT n FROM event", "1,2")
}

func TestNothingFits(t *testing.T) {
	t.Parallel()
	s := clitest.NewFlushEnv(t, "").UseTakeMappings(`  - {keys: "stats:{id}", take: true, table: stats, create: true, key: {id: int64}, columns: {hits: {type: int64, merge: add}}}
  - {keys: seen, each: {name: "user_{id}"}, table: seen, create: true, key: {id: int64}, columns: {value: int64}}
`)
	cases := [][3]string{{"views", "article_1", "post_1"}, {"stats:1", "count", "hits"}, {"seen", "1", "user_1"}}
	for _, c := range cases {
		s.Server.Do(t, "HSET", c[0], c[1], "1")
	}
	reports(s)
	s.Flush("drain").Assert(t, cli.ExitFailed, "", "found 1 key but no matching data")
	s.Flush("status", "--check").Assert(t, cli.ExitFailed, "NOTHING FITS: ", "")
	for _, scan := range statusOf(s).Scans() {
		assert.Equal(t, scan.NothingFits, scan.Keys > 0, scan)
	}
	for _, c := range cases {
		s.Server.Do(t, "HSET", c[0], c[2], "1")
	}
	s.Server.Do(t, "HSET", "seen", "user_2", "yesterday")
	s.Flush("drain").Assert(t, cli.ExitOK, "1 entry is parked", "")
	s.Flush("parked show", "seen").Assert(t, cli.ExitOK, "field     user_2\nvalue     yesterday\n", "")

	s.Exec("DELETE FROM seen")
	s.Flush("resync").Assert(t, cli.ExitOK, "skipped take mappings: post:1, post:2, events, stats", "")
	s.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")
	wantQuery(s, "SELECT id FROM seen", "1")
}

func TestParkedEntries(t *testing.T) {
	t.Parallel()
	s := clitest.NewFlushEnv(t, "").UseTakeMappings("interval: 1h\n")
	s.Server.Do(t, "HSET", "views", "post_2", "5", "post_3", "6")
	s.Server.Do(t, "RPUSH", "log", "\x1b[2Jgrün", "\xff\xfe", "x"+strings.Repeat("ü", 600))
	reports(s)
	s.Flush("drain").Assert(t, cli.ExitOK, "5 entries are parked", "")
	s.Flush("status", "--check").Assert(t, cli.ExitFailed, "set no_row: drop", "")
	s.Flush("parked retry", "--in-doubt").Assert(t, cli.ExitOK, "0 keys", "")
	s.Flush("parked ls", "--table=post").Assert(t, cli.ExitOK, "post_2  5      post:1", "")
	for _, want := range []string{`value     \x1b[2Jgrün`, `value     "\xff\xfe"`, "üü...\ntaken     removed from Redis"} {
		s.Flush("parked show", "log").Assert(t, cli.ExitOK, want, "")
	}
	s.Flush("parked drop", "log").Assert(t, cli.ExitUsage, "", "destroys the only copy of 3 consumed values")
	s.Flush("parked drop", "log", "--yes").Assert(t, cli.ExitOK, "will delete the only copy of 3 consumed values\n", "")
	s.Exec("INSERT INTO post VALUES (2, 200, 0)")
	s.Flush("parked retry", "views").Assert(t, cli.ExitOK, "2 entries queued for retry", "")
	s.Flush("drain").Assert(t, cli.ExitOK, "1 entry is parked", "")
	wantQuery(s, postsQuery, "100 10,205 0")
	wantQuery(s, "SELECT count(*) FROM lockkeeper_parked", "1")
}

// TestRestored: only --accept-restored ends the hold, and no entry is written again unless the user names it.
func TestRestored(t *testing.T) {
	t.Parallel()
	s := clitest.NewFlushEnv(t, "").UseTakeMappings("interval: 1h\n")
	reports(s)
	s.Flush("resume", "--accept-restored").Assert(t, cli.ExitFailed, "", "nothing to accept")
	s.SimulateRestore()
	s.Server.Do(t, "INCR", "likes:1")
	for _, command := range []string{"resume", "now", "drain"} {
		s.Flush(command).Assert(t, cli.ExitFailed, "", "\n      lockkeeper flush resume --accept-restored")
	}
	s.Flush("resume", "--accept-empty").Assert(t, cli.ExitFailed, "", "--accept-restored")
	s.Flush("resume", "--accept-restored", "--table=post").Assert(t, cli.ExitUsage, "", "applies to the whole job")
	s.Flush("status", "--check").Assert(t, cli.ExitFailed, "RESTORED: ", "")
	wantQuery(s, postsQuery, "100 10")

	s.Flush("resume", "--accept-restored").Assert(t, cli.ExitOK, "are written a second time", "")
	s.Flush("drain").Assert(t, cli.ExitOK, "1 entry is parked", "")
	s.Flush("parked retry", "--all").Assert(t, cli.ExitOK, "0 entries queued for retry", "")
	wantQuery(s, postsQuery, "100 11")
	s.Flush("status").Assert(t, cli.ExitOK, "\n      lockkeeper flush parked retry --in-doubt -f "+s.File+" --redis "+s.Server.URL()+"\n", "")
	s.Flush("parked retry", "--in-doubt").Assert(t, cli.ExitOK, "1 entry queued for retry", "")
	s.Flush("drain").Assert(t, cli.ExitOK, "from before the drain\n", "")
	wantQuery(s, postsQuery, "107 11")
}

func TestTakeRefusesEviction(t *testing.T) {
	t.Parallel()
	s := clitest.NewFlushEnv(t, "", redistest.Args("--maxmemory", "100mb", "--maxmemory-policy", "allkeys-lru")).UseTakeMappings("")
	s.Flush("run", "--allow-eviction").Assert(t, cli.ExitUnavailable, "", "take mappings require noeviction")
}
