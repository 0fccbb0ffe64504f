package doctor_test

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/doctor"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/sqltest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

const carelessTables = `
CREATE TABLE articles (id bigint PRIMARY KEY, n bigint);
INSERT INTO articles SELECT i, 1000 * i FROM generate_series(1, 20) i;
CREATE TABLE files (LIKE articles INCLUDING ALL);
CREATE TABLE posts (LIKE articles INCLUDING ALL);
CREATE TABLE players (LIKE articles INCLUDING ALL);
CREATE TABLE videos (LIKE articles INCLUDING ALL);
CREATE TABLE scores (LIKE articles);
INSERT INTO files SELECT * FROM articles;
INSERT INTO videos SELECT * FROM articles`

const stagingJob = `job: shop
mappings:
  - {keys: "likes:{id}", table: posts, source: string, take: true, write: update, key: {id: int64}, columns: {n: {type: int64, merge: add}}}
`

const carelessJob = stagingJob + `
  - {keys: "views:{id}", table: articles, source: string, take: true, write: update, key: {id: int64}, columns: {n: {type: int64, merge: add}}}
  - {keys: "plays:{id}", table: videos, source: string, take: true, write: update, key: {id: int64}, columns: {n: {type: int64, merge: add}}}
  - {keys: "downloads:{id}", table: files, source: string, follow: true, write: update, key: {id: int64}, columns: {n: int64}}
  - {keys: "score:{id}", table: scores, follow: true, write: update, key: {id: int64}, columns: {n: int64}}
  - {keys: "player:{id}", table: players, key: {id: int64}, columns: {n: int64}}
`

// This deployment makes 15 common mistakes, which the production checklists leave to doctor.
func TestCarelessDeploymentGetsEveryChecklistFinding(t *testing.T) {
	testcost.Long(t, "a deployment with Sentinel")
	t.Parallel()
	sentinels := redistest.StartSentinel(t, redistest.Args("--requirepass", "secret"))
	sentinels.Set("down-after-milliseconds", "30000") // Redis's default
	primary := sentinels.Primary()
	primary.Do(t, "CONFIG", "SET", "save", "3600 1")
	primary.Do(t, "CONFIG", "SET", "maxmemory", "100mb")
	primary.Do(t, "CONFIG", "SET", "maxmemory-policy", "volatile-lru")
	writeSamples(t, primary, "SET views:# #003", "INCR app:1:plays:#", "INCR downloads:#", "HSET player:# n 1")

	postgres := sqltest.Start(t, sqltest.Postgres) // with fsync = off
	url := "redis-sentinel://:secret@" + strings.Join(sentinels.Addrs(), ",") + "/" + sentinels.Name + "?read_timeout=1m"
	newEnvironment := func() []string {
		database := postgres.NewDatabase(t)
		execSQL(t, database, carelessTables)
		return []string{"LOCKKEEPER_REDIS=" + url, "LOCKKEEPER_REDIS_SENTINEL_PASSWORD=secret", "LOCKKEEPER_DATABASE=" + database}
	}
	staging := append(newEnvironment(), "LOCKKEEPER_PREFIX=staging:")
	production := newEnvironment()
	job := clitest.WriteFile(t, "shop.yaml", carelessJob)
	crontab := clitest.WriteFile(t, "nightly", "CRON_TZ=UTC\n@yearly echo report\n")
	startWorker(t, staging, clitest.WriteFile(t, "staging.yaml", stagingJob))
	clitest.RunWithEnv(t, production, "flush", "migrate", "-f", job).Assert(t, cli.ExitOK, "", "")
	startScheduler(t, production, "--crontab", crontab)

	beforeStart := diagnoseWithEnv(t, production, cli.ExitOK, "--redis", url, "-f", job)
	startWorker(t, production, job)
	running := diagnoseWithEnv(t, production, cli.ExitFailed, "--strict", "-f", job)
	schedule := diagnoseWithEnv(t, production, cli.ExitOK, "--crontab", crontab)

	t.Run("eviction and persistence", func(t *testing.T) {
		assertFinding(t, running, "eviction", doctor.Warning, "noeviction")
		assertFinding(t, running, "persistence", doctor.Warning, "appendonly yes")
	})
	t.Run("counter checklist", func(t *testing.T) {
		assertMappingWarning(t, beforeStart, "articles", "totals")
		assertMappingWarning(t, beforeStart, "files", "merge: add")
	})
	t.Run("staging", func(t *testing.T) { assertFinding(t, running, "job", doctor.Warning, "staging:") })
	t.Run("failover", func(t *testing.T) { assertFinding(t, running, "replicas", doctor.Warning, "min-replicas-to-write") })
	t.Run("password", func(t *testing.T) { assertFinding(t, beforeStart, "password", doctor.Note, "command line") })
	t.Run("lock TTL", func(t *testing.T) { assertFinding(t, running, "sentinel", doctor.Warning, "a failover can take") })
	t.Run("one scheduler", func(t *testing.T) { assertFinding(t, schedule, "standby", doctor.Note, "only one scheduler") })
	t.Run("timeout", func(t *testing.T) { assertFinding(t, schedule, "job", doctor.Note, "no timeout") })
	t.Run("ping", func(t *testing.T) { assertFinding(t, schedule, "job", doctor.Note, "no ping") })
	t.Run("change detection", func(t *testing.T) { assertMappingWarning(t, running, "players", "follow") })
	t.Run("unique index", func(t *testing.T) { assertMappingWarning(t, running, "scores", "index") })
	t.Run("durable commits", func(t *testing.T) { assertFinding(t, running, "commits", doctor.Warning, "fsync") })
	t.Run("one worker", func(t *testing.T) { assertFinding(t, running, "standby", doctor.Note, "only one worker") })
	t.Run("key pattern", func(t *testing.T) { assertMappingWarning(t, running, "videos", "app:1:plays:") })
	t.Run("cron", func(t *testing.T) {
		assertFinding(t, diagnoseAlongsideCron(t, production, crontab), "crontab", doctor.Warning, "cron also runs")
	})
}

func assertMappingWarning(t *testing.T, r *doctor.Report, mapping, text string) {
	t.Helper()
	ofMapping := &doctor.Report{}
	for _, f := range r.Findings {
		if strings.HasPrefix(f.What, mapping+": ") {
			ofMapping.Findings = append(ofMapping.Findings, f)
		}
	}

	assertFinding(t, ofMapping, "job", doctor.Warning, text)
}

// diagnoseAlongsideCron runs doctor in a private mount namespace, where cron's spool directory has a copy of the crontab.
func diagnoseAlongsideCron(t *testing.T, env []string, crontab string) *doctor.Report {
	t.Helper()
	spool := t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(spool, "cron"), 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(spool, "cron", "app"), []byte(clitest.ReadFile(t, crontab)), 0o600))
	inNamespace := func(args ...string) *exec.Cmd {
		flags := []string{"--map-root-user", "--mount", "sh", "-c", `mount --bind "$0" /var/spool && exec "$@"`, spool}
		return exec.Command("unshare", append(flags, args...)...)
	}
	if out, err := inNamespace("true").CombinedOutput(); err != nil {
		t.Skipf("mount namespaces are unavailable: %v: %s", err, out)
	}

	plain := clitest.Command(t, env, "doctor", "--json", "--crontab", crontab)
	cmd := inNamespace(plain.Args...)
	cmd.Env = plain.Env
	r := clitest.RunCommand(t, cmd)

	report := &doctor.Report{}
	require.NoError(t, json.Unmarshal([]byte(r.Stdout), report), r.Stderr)
	return report
}
