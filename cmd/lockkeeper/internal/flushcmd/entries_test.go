package flushcmd

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

const postsQuery = "SELECT views || ' ' || likes FROM post ORDER BY id"

func TestDrainConsumesEntries(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").UseTakeMappings("interval: 1h\n")
	env.Server.Do(t, "HSET", "views", "post_1", "5", "total", "5")
	env.Server.Do(t, "MSET", "likes:1", "2", "likes:9", "1")
	env.Server.Do(t, "RPUSH", "log", `{"n":1}`, `{"n":2}`)

	env.Flush("status").Assert(t, cli.ExitOK, "NO ACTIVE PROCESS: backlog unknown", "")
	env.Flush("drain").Assert(t, cli.ExitFailed, "", "no worker is active")

	worker := startRegisteredWorker(env, clitest.WithMetrics...)
	env.Flush("drain").
		Assert(t, cli.ExitOK, "from before the drain; 1 entry matches no mapping and remains in Redis\n", "")
	assertQuery(env, postsQuery, "105 12")
	assertQuery(env, "SELECT n FROM event", "1,2")

	awaitStatus(env, "all entries are counted", func(s *jobStatus) bool { return s.Processes[0].Total.Taken == 4 })
	env.Flush("status").
		Assert(t, cli.ExitOK, "4 entries consumed and sent to the database; 1 value dropped (no matching row)", "")
	env.Flush("status").Assert(t, cli.ExitOK, `1 left in Redis, such as "views": `, "")
	worker.WaitForMetrics(`lockkeeper_flush_taken_entries_total{name="players",table="events"} 2`,
		`lockkeeper_flush_dropped_values_total{name="players",table="post:2"} 1`)

	env.Server.Do(t, "INCR", "likes:1")
	env.Flush("now").Assert(t, cli.ExitOK, "was asked to flush now\n", "")
	awaitQuery(env, postsQuery, "105 13")
	env.Flush("resync").Assert(t, cli.ExitUsage, "", "does not apply to post:1, post:2, events")

	worker.SignalAndWait(syscall.SIGTERM)
	startRegisteredWorker(env) // only the field "total" is left, which is fine because the mapping has matched before
	env.Flush("drain").Assert(t, cli.ExitOK, "1 entry matches no mapping", "")
}

func TestStatusNamesDiscardedFields(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").UseTakeMappings("interval: 1h\n")
	env.Server.Do(t, "RPUSH", "log", `{"n":1,"total":5,"\u001b[2J":1}`)

	worker := startRegisteredWorker(env, clitest.WithMetrics...)
	awaitStatus(env, "the fields are reported", func(s *jobStatus) bool { return len(s.DiscardNotes()) > 0 })
	worker.WaitForMetrics(`lockkeeper_flush_discarded_fields_total{name="players",table="events"} 2`)

	env.Flush("status").Assert(t, cli.ExitOK, `note    events: take discards unmapped fields: "total", "\x1b[2J";`, "")
	env.Flush("status", "--check").Assert(t, cli.ExitOK, "", "")
}

func TestCommandsNameWaitingMapping(t *testing.T) {
	testcost.Long(t, "the tests that wait for a paused mapping")
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").UseTakeMappings(`  - {keys: fixes, source: list, each: {value: json, oldest: left}, take: true, name: fixes,
     after: [events], values: {n: int64}, sql: ["UPDATE event SET n = n + 1 WHERE n = :n"]}
`)
	env.Flush("pause", "--reason=migration", "--table=events").Assert(t, cli.ExitOK, "is paused", "")
	env.Server.Do(t, "RPUSH", "log", `{"n":1}`)
	env.Server.Do(t, "RPUSH", "fixes", `{"n":1}`)
	startRegisteredWorker(env)
	awaitStatus(env, "the backlog is reported", func(s *jobStatus) bool { return s.WaitersNote("events") != "" })

	const waiters = "and the entries of fixes wait for it in Redis"
	env.Flush("status").Assert(t, cli.ExitOK, "migration, "+waiters, "")
	env.Flush("status").Assert(t, cli.ExitOK, "1 entry for fixes, to be written after events", "")
	env.Flush("drain").Assert(t, cli.ExitFailed, "", "(migration), "+waiters)

	env.Flush("resume", "--table=events").Assert(t, cli.ExitOK, "resumed", "")
	env.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")
	assertQuery(env, "SELECT n FROM event", "2")
}

func TestPausedQueueReportsLag(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").UseTakeMappings("interval: 1h\n")

	env.Flush("pause", "--reason=test", "--table=post").Assert(t, cli.ExitOK, "is paused", "")
	env.Flush("resume", "--table=post:1").
		Assert(t, cli.ExitOK, "resumed; table post:2 of job players is still paused", "")
	env.Flush("resume", "--table=post").Assert(t, cli.ExitOK, "table post of job players resumed\n", "")
	env.Flush("pause", "--reason=test", "--table=event").
		Assert(t, cli.ExitUsage, "", "available mappings: post:1, post:2, events")

	env.Flush("pause", "--reason=test").Assert(t, cli.ExitOK, "is paused", "")
	env.Server.Do(t, "RPUSH", "log", `{"n":1}`, `{"n":2}`)
	startWorker(env)
	awaitStatus(env, "the backlog is known", func(s *jobStatus) bool { return s.Entries() == 2 })
	env.Flush("status").Assert(t, cli.ExitOK, "backlog at least 2 entries for events; oldest ", "")
	env.Flush("status", "--check", "--max-age=500ms").Assert(t, cli.ExitFailed, "at least 2 entries pending, lag ", "")
	env.Flush("drain").Assert(t, cli.ExitFailed, "", "players is paused by ")

	env.Flush("resume").Assert(t, cli.ExitOK, "resumed", "")
	env.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")
	assertQuery(env, "SELECT n FROM event", "1,2")
}

func TestDrainFailsIfNoDataMatchesMapping(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").UseTakeMappings(`
  - {keys: "stats:{id}", take: true, table: stats, create: true,
     key: {id: int64}, columns: {hits: {type: int64, merge: add}}}
  - {keys: seen, each: {name: "user_{id}"}, missing: keep, table: seen, create: true, key: {id: int64}, columns: {value: int64}}
`)
	for key, unmatchedField := range map[string]string{"views": "article_1", "stats:1": "count", "seen": "1"} {
		env.Server.Do(t, "HSET", key, unmatchedField, "1")
	}

	startRegisteredWorker(env)
	env.Flush("drain").Assert(t, cli.ExitFailed, "", "found 1 key but no matching data")
	env.Flush("status", "--check").Assert(t, cli.ExitFailed, "NOTHING FITS: ", "")
	for _, scan := range readStatus(env).Scans() {
		assert.Equal(t, scan.NothingFits, scan.Keys > 0, scan)
	}

	for key, matchingField := range map[string]string{"views": "post_1", "stats:1": "hits", "seen": "user_1"} {
		env.Server.Do(t, "HSET", key, matchingField, "1")
	}
	env.Server.Do(t, "HSET", "seen", "user_2", "yesterday")
	env.Flush("drain").Assert(t, cli.ExitOK, "1 entry is parked", "")
	env.Flush("parked show", "seen").Assert(t, cli.ExitOK, "field     user_2\nvalue     yesterday\n", "")

	env.Exec("DELETE FROM seen")
	env.Flush("resync").Assert(t, cli.ExitOK, "skipped take mappings: post:1, post:2, events, stats", "")
	env.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")
	assertQuery(env, "SELECT id FROM seen", "1")
}

func TestParkedEntriesCanBeShownDroppedAndRetried(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").UseTakeMappings("interval: 1h\n")
	env.Server.Do(t, "HSET", "views", "post_2", "5", "post_3", "6")
	env.Server.Do(t, "RPUSH", "log", "\x1b[2Jgrün", "\xff\xfe", "x"+strings.Repeat("ü", 600))
	startRegisteredWorker(env)

	env.Flush("drain").Assert(t, cli.ExitOK, "5 entries are parked", "")
	env.Flush("status", "--check").Assert(t, cli.ExitFailed, "set no_row: drop", "")
	env.Flush("parked retry", "--in-doubt").Assert(t, cli.ExitOK, "0 keys", "")
	env.Flush("parked ls", "--table=post").Assert(t, cli.ExitOK, "post_2  5      post:1", "")
	for _, want := range []string{`value     \x1b[2Jgrün`, `value     "\xff\xfe"`, "üü...\ntaken     removed from Redis"} {
		env.Flush("parked show", "log").Assert(t, cli.ExitOK, want, "")
	}

	env.Flush("parked drop", "log").Assert(t, cli.ExitUsage, "", "destroys the only copy of 3 consumed values")
	env.Flush("parked drop", "log", "--yes").
		Assert(t, cli.ExitOK, "will delete the only copy of 3 consumed values\n", "")

	env.Exec("INSERT INTO post VALUES (2, 200, 0)")
	env.Flush("parked retry", "views").Assert(t, cli.ExitOK, "2 entries queued for retry", "")
	env.Flush("drain").Assert(t, cli.ExitOK, "1 entry is parked", "")
	assertQuery(env, postsQuery, "100 10,205 0")
	assertQuery(env, "SELECT count(*) FROM lockkeeper_parked", "1")
}

// Entries that may have been written already are only written again if the user asks for it.
func TestRestoreHaltsJobUntilAccepted(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").UseTakeMappings("interval: 1h\n")
	startRegisteredWorker(env)
	env.Flush("resume", "--accept-restored").Assert(t, cli.ExitFailed, "", "nothing to accept")

	env.SimulateRestore()
	env.Server.Do(t, "INCR", "likes:1")
	for _, command := range []string{"resume", "now", "drain"} {
		env.Flush(command).Assert(t, cli.ExitFailed, "", "\n      lockkeeper flush resume --accept-restored")
	}
	env.Flush("resume", "--accept-empty").Assert(t, cli.ExitFailed, "", "--accept-restored")
	env.Flush("resume", "--accept-restored", "--table=post").Assert(t, cli.ExitUsage, "", "applies to the whole job")
	env.Flush("status", "--check").Assert(t, cli.ExitFailed, "RESTORED: ", "")
	assertQuery(env, postsQuery, "100 10")

	env.Flush("resume", "--accept-restored").Assert(t, cli.ExitOK, "are written a second time", "")
	env.Flush("drain").Assert(t, cli.ExitOK, "1 entry is parked", "")
	env.Flush("parked retry", "--all").Assert(t, cli.ExitOK, "0 entries queued for retry", "")
	assertQuery(env, postsQuery, "100 11")

	env.Flush("status").Assert(t, cli.ExitOK, "\n      "+commandLine(env, "parked retry --in-doubt"), "")
	env.Flush("parked retry", "--in-doubt").Assert(t, cli.ExitOK, "1 entry queued for retry", "")
	env.Flush("drain").Assert(t, cli.ExitOK, "from before the drain\n", "")
	assertQuery(env, postsQuery, "107 11")
}

func TestTakeRefusesEviction(t *testing.T) {
	t.Parallel()
	evicting := redistest.Args("--maxmemory", "100mb", "--maxmemory-policy", "allkeys-lru")
	env := clitest.NewFlushEnv(t, "", evicting).UseTakeMappings("")

	env.Flush("run", "--allow-eviction").Assert(t, cli.ExitUnavailable, "", "take mappings require noeviction")
}

func TestDrainWaitsForStandbyWhileCrashedWorkerHasLock(t *testing.T) {
	testcost.Long(t, "the tests that wait for a worker that never comes")
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").UseTakeMappings("")
	crashed := startActiveWorker(env)
	startWorker(env)
	awaitWaiters(env, 1)
	crashed.SignalAndWait(syscall.SIGKILL)
	for id, report := range env.Redis.HGetAll(t.Context(), lockKey+":members").Val() {
		if strings.Contains(report, pidSuffix(crashed)+`"`) {
			env.Server.Do(t, "HDEL", lockKey+":members", id) // instead of waiting for the report to age
		}
	}
	env.Server.Do(t, "INCR", "likes:1")

	longerThanScansWait := flush.MemberTimeout + 2*time.Second
	env.Flush("drain", "--timeout", longerThanScansWait.String()).Assert(t, cli.ExitTimeout, "", "not drained within")

	expireLock(env)
	env.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")
	assertQuery(env, postsQuery, "100 11")
}

func TestStrictDrainListsWhatIsMissing(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").UseTakeMappings("interval: 1h\n")
	strict := []string{"--strict", "--timeout", "1m"}
	env.Flush("drain", strict...).Assert(t, cli.ExitFailed, "", "NO ACTIVE PROCESS: ")

	env.Server.Do(t, "HSET", "views", "post_1", "5", "post_2", "5", "total", "10")
	env.Server.Do(t, "INCR", "likes:1")
	startRegisteredWorker(env)

	failed := env.Flush("drain", strict...)
	failed.Assert(t, cli.ExitFailed, "", "PARKED KEYS: 1 entry can't be written")
	assert.Contains(t, failed.Stderr, "NO MATCHING KEYS: mapping events")

	env.Exec("INSERT INTO post VALUES (2, 0, 0)")
	env.Flush("parked retry", "views").Assert(t, cli.ExitOK, "", "")
	env.Server.Do(t, "RPUSH", "log", `{"n":1}`)

	env.Flush("drain", strict...).Assert(t, cli.ExitOK, "is drained", "")
	assertQuery(env, postsQuery, "105 11,5 0")

	editConfig(env, "likes:{id}", "hearts:{id}")
	env.Server.Do(t, "INCR", "hearts:1")
	env.Flush("drain", strict...).Assert(t, cli.ExitFailed, "", "mappings differ from this config file")
}

func TestStrictCheckFailsWhileKeyNameIsUnreadable(t *testing.T) {
	t.Parallel()
	for name, detection := range map[string]string{"polling": "", "dirty set": "changed: dirty,"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			env := newEnvWithMappings(t, `  - {keys: "usage:{hour}", except: ["usage:total"], each: {name: "api_{id}"}, `+detection+`
     take: true, table: calls, create: true,
     key: {hour: timestamp, id: int64}, columns: {n: {type: int64, field: value, merge: add}}}`)
			env.Server.Do(t, "HSET", "usage:2027010823", "api_1", "5", "total", "5")
			env.Server.Do(t, "HSET", "usage:2027010824", "api_1", "5")
			env.Server.Do(t, "HSET", "usage:total", "api_1", "10")
			startRegisteredWorker(env)

			const want = `ROWS MISSING: mapping calls never flushes 1 Redis key whose name it can't read, such as "usage:2027010824"`
			env.Flush("drain", "--strict", "--timeout", "1m").Assert(t, cli.ExitFailed, "", want)
			requested := readStatus(env).Scans()[0].At
			awaitStatus(env, "a routine scan is over", func(s *jobStatus) bool { return s.Scans()[0].At.After(requested) })
			env.Flush("status", "--check", "--strict").Assert(t, cli.ExitFailed, "list unrelated keys under except", "")
			env.Flush("status", "--check").Assert(t, cli.ExitOK, "", "")

			env.Server.Do(t, "RENAME", "usage:2027010824", "usage:2027010900")
			env.Flush("drain", "--strict", "--timeout", "1m").Assert(t, cli.ExitOK, "is drained", "")
			assertQuery(env, "SELECT sum(n) FROM calls", "10")
		})
	}
}

func TestStatusShowsMissingColumnOfQuietMapping(t *testing.T) {
	testcost.Long(t, "the tests that wait for a paused mapping")
	t.Parallel()
	for name, mapping := range map[string]string{
		"sql with take": `{name: audit, keys: audit, source: list, each: {value: json, oldest: left}, take: true,
     values: {ip: text}, sql: "INSERT INTO audit (ip) VALUES (:ip)"}`,
		"sql without take": `{name: audit, keys: "audit:{id}", values: {id: int64, ip: text}, repeatable: true,
     sql: "UPDATE audit SET ip = :ip WHERE id = :id"}`,
		"table": `{keys: "audit:{id}", table: audit, key: {id: int64}, columns: {ip: text}}`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			env := clitest.NewFlushEnv(t, "").Migrate()
			env.Exec("CREATE TABLE audit (id integer PRIMARY KEY, ip text)")
			writeConfig(env, "mappings:\n  - "+mapping)
			env.Migrate().Exec("ALTER TABLE audit DROP COLUMN ip")

			startWorker(env)
			awaitStatus(env, "the error is shown", func(s *jobStatus) bool { return s.State == "WAITING FOR DATABASE" })
			check := env.Flush("status", "--check")
			check.Assert(t, cli.ExitFailed, "mapping audit can't write: ", "")
			assert.Contains(t, check.Stdout, "ip")

			env.Exec("ALTER TABLE audit ADD COLUMN ip text")
			awaitStatus(env, "the error has cleared", func(s *jobStatus) bool { return s.State == "OK" })
		})
	}
}
