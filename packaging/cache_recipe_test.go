package packaging_test

import (
	"database/sql"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/binarytest"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/sqltest"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

const cachePage = "docs/guides/flush-cache.md"

func TestCacheRecipe(t *testing.T) {
	skipUnless(t, "hash psql redis-cli")
	redistest.SkipOnRedis6(t, "CLIENT PAUSE WRITE")
	buildBinary(t)
	database := sqltest.Start(t, sqltest.Postgres, sqltest.Durable())

	for name, scenario := range map[string]func(*cacheSite){
		"doctor has no warnings":     (*cacheSite).checkDoctor,
		"backlog of several batches": (*cacheSite).checkBacklog,
		"outbox is never empty":      (*cacheSite).checkConstantLoad,
		"cache rejects DEL":          (*cacheSite).checkErrorReply,
		"cache is down":              (*cacheSite).checkOutage,
		"job dies before its DEL":    (*cacheSite).checkCrash,
		"commits during a run":       (*cacheSite).checkConcurrentCommits,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newCacheSite(t, database)

			scenario(s)

			s.waitFor("the outbox is empty", func() bool { return s.outboxSize() == 0 })
			assert.False(t, s.isCached("article:7"))
			assert.True(t, s.isCached("article:1"), "this row didn't change")
			assert.Equal(t, storetest.QueryValue[int](t, s.db, "SELECT views FROM articles WHERE id = 7"), 1003)
		})
	}
}

func (s *cacheSite) checkDoctor() {
	const doctor = "lockkeeper doctor --strict -f outbox.yaml && lockkeeper doctor --strict -f cache.yaml"
	s.mustRun(doctor)
	s.flushViews(7)
	s.mustRun(triggerInvalidation)
	s.mustRun(doctor)
}

func (s *cacheSite) checkBacklog() {
	storetest.Exec(s.t, s.db, "INSERT INTO cache_outbox (id) SELECT generate_series(100, 3600)")
	s.flushViews(7)
	s.mustRun(triggerInvalidation)
	assert.Equal(s.t, s.outboxSize(), 0)
}

// The trigger stands in for a flush that commits during every batch. The run must still end before its timeout.
func (s *cacheSite) checkConstantLoad() {
	storetest.Exec(s.t, s.db, `CREATE FUNCTION refill() RETURNS trigger LANGUAGE plpgsql
		AS 'BEGIN INSERT INTO cache_outbox (id) VALUES (8); RETURN NULL; END'`)
	storetest.Exec(s.t, s.db, "CREATE TRIGGER refill AFTER DELETE ON cache_outbox EXECUTE FUNCTION refill()")
	s.flushViews(7)
	s.mustRun(triggerInvalidation)
	storetest.Exec(s.t, s.db, "DROP TRIGGER refill ON cache_outbox")
}

// redis-cli --help: "-e  Return exit error code when command execution fails."
func (s *cacheSite) checkErrorReply() {
	s.cache.Do(s.t, "ACL", "SETUSER", "default", "-del")
	s.flushViews(7)
	s.assertRunFailsAndKeepsOutbox()
	s.cache.Do(s.t, "ACL", "SETUSER", "default", "+del")
}

func (s *cacheSite) checkOutage() {
	s.cache.Do(s.t, "SAVE")
	s.cache.Kill()
	s.flushViews(7)
	s.assertRunFailsAndKeepsOutbox()
	s.cache.Restart()
}

func (s *cacheSite) checkCrash() {
	s.blockRunAtDel()
	s.mustRun("lockkeeper schedule pause -f cache.yaml invalidate --reason test")
	s.mustRun("kill -KILL $(cat job.pids)")
	s.waitFor("Redis discards the DEL", func() bool { return !s.hasBlockedDel() })
	s.cache.Do(s.t, "CLIENT", "UNPAUSE")

	assert.True(s.t, s.isCached("article:7"))
	assert.Equal(s.t, s.outboxSize(), 1)
	s.mustRun("lockkeeper schedule resume -f cache.yaml invalidate")
}

// The run has read neither of two new outbox rows. One has a lower sequence number than its batch, and one a higher.
func (s *cacheSite) checkConcurrentCommits() {
	slow, err := s.db.BeginTx(s.t.Context(), nil)
	require.NoError(s.t, err)
	_, err = slow.ExecContext(s.t.Context(), "INSERT INTO cache_outbox (id) VALUES (8)")
	require.NoError(s.t, err)

	s.blockRunAtDel()
	require.NoError(s.t, slow.Commit())
	s.flushViews(9)
	s.cache.Do(s.t, "CLIENT", "UNPAUSE")

	s.waitFor("the outbox is empty", func() bool { return s.outboxSize() == 0 })
	assert.False(s.t, s.isCached("article:8"))
	assert.False(s.t, s.isCached("article:9"))
}

// A cacheSite has followed the page. Its cache is a separate server, so that it can fail while both jobs keep running.
type cacheSite struct {
	*shell
	redis, cache *redistest.Server
	db           *sql.DB
}

const (
	triggerInvalidation = "lockkeeper schedule trigger -f cache.yaml invalidate --wait"

	// recordingRedisCLI is first in PATH. It records the job's processes, and then runs the real redis-cli.
	recordingRedisCLI = "#!/bin/sh\necho $PPID $$ >job.pids\nPATH=${PATH#*:}\nexec redis-cli \"$@\"\n"
)

func newCacheSite(t *testing.T, database *sqltest.Server) *cacheSite {
	t.Helper()
	url := database.NewDatabase(t)
	s := &cacheSite{
		redis: redistest.Start(t, redistest.Args("--appendonly", "yes")),
		cache: redistest.Start(t),
		db:    storetest.Database{URL: url, BinarySettings: true}.Open(t),
	}
	s.cache.Do(t, "MSET", "article:1", "old", "article:7", "old", "article:8", "old", "article:9", "old")

	dir := t.TempDir()
	require.NoError(t, os.Symlink(os.Getenv(binarytest.BinaryPath), filepath.Join(dir, "lockkeeper")))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "redis-cli"), []byte(recordingRedisCLI), 0o700))
	s.shell = newShell(t, dir, []string{
		"PATH=" + dir + ":" + os.Getenv("PATH"),
		"LOCKKEEPER_REDIS=" + s.redis.URL(),
		"LOCKKEEPER_DATABASE=" + url,
		"DB_URL=" + url,
		"CACHE_URL=" + s.cache.URL(),
	})
	t.Cleanup(s.stop)

	for _, b := range blocksOf(t, cachePage) {
		if b.heading != "Set up the jobs" {
			continue // TestDocuments runs the other sections
		}
		if b.file != "" {
			require.NoError(t, os.WriteFile(filepath.Join(dir, b.file), []byte(b.text), 0o600))
			continue
		}
		s.runCommands(b.text)
	}
	storetest.Exec(t, s.db, "INSERT INTO articles VALUES (1, 1000), (8, 1000), (9, 1000)")
	return s
}

// runCommands runs a block of the page. Each service starts twice, as if on two hosts.
func (s *cacheSite) runCommands(text string) {
	s.t.Helper()
	for _, statement := range statements(text) {
		switch {
		case strings.HasPrefix(statement, "lockkeeper flush run "):
			s.serve(statement, workerReady, 2)
		case strings.HasPrefix(statement, "lockkeeper schedule run "):
			s.serve(statement, "run ended", 2)
		default:
			s.mustRun(statement)
		}
	}
}

// flushViews counts three views of an article, and waits until they are committed.
func (s *cacheSite) flushViews(id int) {
	s.t.Helper()
	s.redis.Do(s.t, "INCRBY", fmt.Sprint("new-views:", id), "3")
	s.mustRun("lockkeeper flush drain -f outbox.yaml")
}

// blockRunAtDel returns once a run has read article 7 from the outbox. CLIENT UNPAUSE lets it continue.
func (s *cacheSite) blockRunAtDel() {
	s.t.Helper()
	s.cache.Do(s.t, "CLIENT", "PAUSE", fmt.Sprint(waitTimeout.Milliseconds()), "WRITE")
	s.flushViews(7)
	s.waitFor("the job sends DEL", s.hasBlockedDel)
}

func (s *cacheSite) assertRunFailsAndKeepsOutbox() {
	s.t.Helper()
	out, code := s.run(triggerInvalidation)
	assert.Equal(s.t, code, 1, out)
	assert.Equal(s.t, s.outboxSize(), 1)
}

func (s *cacheSite) hasBlockedDel() bool {
	return strings.Contains(fmt.Sprint(s.cache.Do(s.t, "INFO", "clients")), "blocked_clients:1")
}

func (s *cacheSite) isCached(key string) bool { return s.cache.Do(s.t, "EXISTS", key) == int64(1) }

func (s *cacheSite) outboxSize() int {
	return storetest.QueryValue[int](s.t, s.db, "SELECT count(*) FROM cache_outbox")
}
