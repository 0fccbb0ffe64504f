package doctor_test

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/doctor"
	"github.com/lockkeeper/lockkeeper/internal/sql/sqlopen"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// writeSamples sends each command 20 times, replacing # with the numbers from 1 to 20.
func writeSamples(t *testing.T, server *redistest.Server, commands ...string) {
	t.Helper()
	for _, command := range commands {
		for id := 1; id <= 20; id++ {
			server.Do(t, strings.Fields(strings.ReplaceAll(command, "#", strconv.Itoa(id)))...)
		}
	}
}

func execSQL(t *testing.T, url, statements string) {
	t.Helper()
	db, _, err := sqlopen.Open(t.Context(), url)
	require.NoError(t, err)
	defer db.Close()

	for statement := range strings.SplitSeq(statements, ";") {
		_, err := db.ExecContext(t.Context(), statement)
		require.NoError(t, err, statement)
	}
}

func startWorker(t *testing.T, env []string, file string) *clitest.Process {
	t.Helper()
	worker := clitest.Start(t, env, "flush", "run", "--migrate", "-f", file)
	worker.WaitForLog("term began")
	return worker
}

func startScheduler(t *testing.T, env []string, flag, file string) {
	t.Helper()
	clitest.Start(t, env, "schedule", "run", flag, file)
	redistest.WaitFor(t, "the scheduler has registered", func() bool {
		return clitest.RunWithEnv(t, env, "schedule", "ls", "--check", flag, file).Code == cli.ExitOK
	})
}

func TestDoctorChecksScheduledJobs(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	file := clitest.WriteFile(t, "s.yaml", `schedule: s
semaphores: {db: 1, spare: 1}
jobs:
  - {name: a, every: 1h, run: [/nowhere/report], ping: "http://`+clitest.ClosedAddr()+`/a"}
  - {name: b, every: 1h, timeout: 1m, semaphore: db, shell: lockkeeper run db -- date}
  - {name: c, every: 1h, shell: timeout 1m date}
  - {name: d, every: 1h, shell: backup --timeout 5, env: {TOKEN: $API_TOKEN}}
`)
	clitest.Run(t, "schedule", "pause", "c", "--reason", "audit", "-f", file, "--redis", server.URL()).Assert(t, cli.ExitOK, "", "")

	report := diagnose(t, cli.ExitOK, "-f", file, "--redis", server.URL())

	assertFinding(t, report, "job", doctor.Note, "a: /nowhere/report isn't on this host")
	assertFinding(t, report, "job", doctor.Warning, "b: the command acquires db again")
	assertFinding(t, report, "job", doctor.Warning, "must run alone, remove the job's semaphore")
	assertFinding(t, report, "job", doctor.Note, "d: the $ in env TOKEN is used literally")
	assertFinding(t, report, "job", doctor.Note, "no job uses the semaphore spare")
	assertFinding(t, report, "job", doctor.Note, `no timeout for "a", "d"`)
	assertFinding(t, report, "job", doctor.Note, `no ping for "b", "c", "d"`)
	assertFinding(t, report, "status", doctor.Note, "lockkeeper schedule resume")
	assertFinding(t, report, "standby", doctor.Note, "no scheduler is running s")

	restrictedURL := clitest.CreateUser(t, server, clitest.MinimalPermissions(t)...)
	report = diagnose(t, cli.ExitFailed, "-f", file, "--redis", restrictedURL)

	assertFinding(t, report, "status", doctor.Note, "could not read the status of s")
	assertFinding(t, report, "job", doctor.Note, "no timeout")
}

func TestDoctorAcceptsCrontabWithoutJobs(t *testing.T) {
	t.Parallel()
	crontab := clitest.WriteFile(t, "boot", "@reboot true\n")

	report := diagnose(t, cli.ExitOK, "--crontab", crontab, "--redis", redistest.Start(t).URL())

	assertFinding(t, report, "job", doctor.Note, "@reboot applies to a single host")
	assert.NotContains(t, fmt.Sprint(report), "no scheduler")
}

func TestDoctorWarnsOfPercentThatBreaksCommand(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	for _, tt := range []struct {
		name, command string
		isBroken      bool
	}{
		{name: "inside a substitution", command: `echo $(date +%F)`, isBroken: true},
		{name: "inside quotes", command: `echo "100% done"`, isBroken: true},
		{name: "escaped", command: `echo $(date +\%F)`},
		{name: "standard input", command: `echo %it's done`, isBroken: true},
		{name: "in a comment", command: `echo done # it's 100% safe`},
	} {
		t.Run(tt.name, func(t *testing.T) {
			crontab := clitest.WriteFile(t, "jobs", "CRON_TZ=UTC\n0 1 * * * true\n0 2 * * * "+tt.command+"\n")

			report := diagnose(t, cli.ExitOK, "--crontab", crontab, "--redis", server.URL())

			var codes []string
			for _, f := range report.Findings {
				if f.Check == "job" && f.Level == doctor.Warning {
					codes = append(codes, string(f.Code))
				}
			}
			if !tt.isBroken {
				assert.Len(t, codes, 0)
				return
			}

			require.Len(t, codes, 1)
			assert.Contains(t, codes[0], "percent:echo-")
			accepted := clitest.Run(t, "doctor", "--crontab", crontab, "--redis", server.URL(), "--ignore", codes[0])
			accepted.Assert(t, cli.ExitOK, "1 accepted warning", "")
		})
	}
}

func TestDoctorNotesOnlyAnExistingJobThatIsNamedAfterAValue(t *testing.T) {
	t.Parallel()
	const remedy = "# lockkeeper: name=NAME"
	server := redistest.Start(t)
	crontab := clitest.WriteFile(t, "app", "CRON_TZ=UTC\n@yearly AUTH=\"Bearer TOKEN\" true\n")
	report := func() string {
		return fmt.Sprint(diagnose(t, cli.ExitOK, "--crontab", crontab, "--redis", server.URL()))
	}
	assert.NotContains(t, report(), remedy)

	const records = `{"TOKEN-HASH":[{"name":"TOKEN-HASH"}]}`
	hash := regexp.MustCompile(`job-(\w{8})`).FindStringSubmatch(report())[1]
	server.Do(t, "HSET", "lockkeeper:crontab:{app}:lk-jobs:lk-places", "digest", "1", "jobs", strings.ReplaceAll(records, "HASH", hash))

	assert.Contains(t, report(), remedy)
}

func TestStrictDoctorPassesAfterFailedRun(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t, redistest.Args("--appendonly", "yes"))
	env := []string{"LOCKKEEPER_REDIS=" + server.URL(), ignoreBusyHost}
	file := clitest.WriteFile(t, "s.yaml", "schedule: s\njobs: [{name: report, every: 24h, shell: exit 1}]\n")
	startScheduler(t, env, "-f", file)
	clitest.RunWithEnv(t, env, "schedule", "trigger", "report", "--wait", "-f", file).Assert(t, cli.ExitFailed, "", "")

	result := clitest.RunWithEnv(t, env, "doctor", "--strict", "-f", file)

	result.Assert(t, cli.ExitOK, "RUN FAILED", "")
	_, verdict, _ := strings.Cut(result.Stdout, "\nverdict")
	assert.Contains(t, verdict, "the health check fails")
}

func TestDoctorWarnsIfEditRemovesFollow(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "", redistest.Args("--appendonly", "yes")).Migrate()
	edited := env.File
	followed := strings.Replace(clitest.ReadFile(t, edited), "table: player\n", "table: player\n    follow: true\n", 1)
	env.File = clitest.WriteFile(t, "followed.yaml", followed)
	env.Server.Do(t, "HSET", "player:1", "name", "Ann")
	clitest.Start(t, nil, env.Args("run")...).WaitForLog("term began")
	env.Flush("drain").Assert(t, cli.ExitOK, "", "")

	report := diagnose(t, cli.ExitOK, "-f", edited, "--redis", env.Server.URL())

	assertFinding(t, report, "job", doctor.Warning, "player: Redis keys match this mapping, but the application has never marked")
}

func TestDoctorNotesParkedEntries(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "", redistest.Args("--appendonly", "yes")).UseTakeMappings("")
	env.Server.Do(t, "RPUSH", "log", "not JSON")
	clitest.Start(t, nil, env.Args("run")...)
	redistest.WaitFor(t, "the entry is parked", func() bool { return strings.Contains(env.Flush("status").Stdout, "PARKED") })

	report := diagnose(t, cli.ExitOK, "-f", env.File, "--redis", env.Server.URL())

	assertFinding(t, report, "status", doctor.Note, "lockkeeper flush parked ls -f ")
	assertFinding(t, report, "standby", doctor.Note, "only one worker is running players")
}

func TestDoctorDoesNotAdviseAcceptingAnUnsafeMapping(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t, redistest.Args("--appendonly", "yes"))
	database := "sqlite:" + filepath.Join(t.TempDir(), "blog.db")
	execSQL(t, database, `CREATE TABLE articles (id bigint PRIMARY KEY, n bigint);
WITH RECURSIVE ids(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM ids WHERE i < 20) INSERT INTO articles SELECT i, 1000 FROM ids`)
	env := []string{"LOCKKEEPER_REDIS=" + server.URL(), "LOCKKEEPER_DATABASE=" + database}
	const job = `{job: blog, mappings: [{keys: "views:{id}", source: string, take: true,
  table: articles, write: update, key: {id: int64}, columns: {n: {type: int64, merge: %s}}}]}`
	former := clitest.WriteFile(t, "former.yaml", fmt.Sprintf(job, "add"))
	file := clitest.WriteFile(t, "blog.yaml", fmt.Sprintf(job, "replace"))
	formerWorker := startWorker(t, env, former)
	writeSamples(t, server, "INCR views:#")
	clitest.RunWithEnv(t, env, "flush", "drain", "-f", former).Assert(t, cli.ExitOK, "", "")
	formerWorker.SignalAndWait(syscall.SIGTERM)
	startWorker(t, env, file)
	redistest.WaitFor(t, "the mapping is paused", func() bool {
		return strings.Contains(clitest.RunWithEnv(t, env, "flush", "status", "-f", file).Stdout, "MAPPING PAUSED")
	})

	report := diagnoseWithEnv(t, env, cli.ExitOK, "-f", file)

	assertFinding(t, report, "status", doctor.Note, "lockkeeper flush status -f ")
	assertFinding(t, report, "job", doctor.Warning, "a worker would pause this mapping")
	assert.NotContains(t, fmt.Sprint(report), "resume --table")
}

func TestDoctorAcceptsPasswordFromEnvironment(t *testing.T) {
	t.Parallel()
	addr := redistest.Start(t, redistest.Args("--requirepass", "secret")).Addr()
	for _, variable := range []string{"LOCKKEEPER_REDIS_PASSWORD=secret", "LOCKKEEPER_REDIS=redis://:secret@" + addr} {
		report := diagnoseWithEnv(t, []string{variable}, cli.ExitOK, "--redis", "redis://"+addr)

		assertFinding(t, report, "password", doctor.OK, "Redis requires a password")
	}
}
