package flushcmd

import (
	"slices"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

// articleFile is a correct config file for articleApp. The tests add one mistake at a time.
const articleFile = `job: f
interval: 10ms
mappings:
  - keys: "article:{id}"
    take: true
    table: articles
    write: upsert
    key: {id: int64}
    columns: {title: {type: text, required: true}, views: {type: int64, merge: add}}
`

var articleApp = application{
	tables: "CREATE TABLE articles (id SERIAL, title text NOT NULL, views integer); " +
		"INSERT INTO articles VALUES (7, 'a', 100)",
	keys: "HSET article:7 title b views 3; SET views:7 3",
}

func TestMistakesGetSafeAdvice(t *testing.T) {
	t.Parallel()
	forEachDatabase(t, func(t *testing.T, database storetest.Database) {
		fixture := articleApp.install(t, database)

		for _, tt := range []struct{ name, command, right, wrong, want, unwanted string }{
			{name: "no mistake", command: "plan", want: "Plan: 1 to update\n", unwanted: "no key matches"},
			{name: "pattern", command: "plan", right: "article:", wrong: "artcle:",
				want:     "Plan: nothing to write\nNOTE: articles: no key matches \"artcle:{id}\"",
				unwanted: "other databases"},
			{name: "source", command: "plan", right: "article:", wrong: "views:", want: "set source: string",
				unwanted: "no key matches"},
			{name: "table", command: "migrate", right: "articles", wrong: "article", want: `write table: "articles"`,
				unwanted: "CREATE TABLE"},
			{name: "column", command: "migrate", right: "views", wrong: "veiws", want: `did you mean "views"?`,
				unwanted: "ADD COLUMN"},
			{name: "NOT NULL column", command: "migrate", right: "title", wrong: "titel",
				want: `did you mean "title"?`, unwanted: "inserts would fail"},
			{name: "dissimilar column", command: "migrate", right: "views", wrong: "hits",
				want: "unmapped columns: views", unwanted: "did you mean"},
			{name: "required field", command: "plan", right: "required:", wrong: "field: titel, required:",
				want: "correct the field", unwanted: "remove required"},
			{name: "key field", command: "plan", right: "write: upsert\n    key: {id: int64}",
				wrong: "write: update\n    key: {id: {type: int64, field: views}}",
				want:  "check the mapping's table and key", unwanted: "to update"},
			{name: "setting", command: "check", right: "key:", wrong: "kye:", want: `did you mean "key"?`,
				unwanted: "write: insert"},
			{name: "key without a type", command: "check", right: "{id: int64}", wrong: "id",
				want: "key: {id: int64}", unwanted: "write: insert"},
			{name: "key as a list", command: "check", right: "{id: int64}", wrong: "[id, lang]",
				want: "key: {id: int64, lang: text}", unwanted: "write: insert"},
		} {
			t.Run(tt.name, func(t *testing.T) {
				file := clitest.WriteFile(t, "f.yaml", strings.Replace(articleFile, tt.right, tt.wrong, 1))
				result := fixture.flush(tt.command, "-f", file)

				got := result.Stdout + result.Stderr
				assert.Contains(t, got, tt.want)
				assert.NotContains(t, got, tt.unwanted)
			})
		}
	})
}

func TestPlanSaysThatItOmitsUnscannedKeys(t *testing.T) {
	t.Parallel()
	const (
		mirror = `{job: f, mappings: [{keys: "article:{id}", SETTING, table: articles,
  key: {id: int64}, columns: {title: text}}]}`
		note = "NOTE: articles: changes that the next scan will find are not shown"
	)
	fixture := articleApp.install(t, storetest.NewDatabase(t, "SQLite"))

	for name, tt := range map[string]struct{ setting, want string }{
		"mirror":      {setting: "scan: {every: 1m}", want: "Plan: nothing to write\n" + note},
		"update":      {setting: "scan: {every: 1m}, write: update", want: "Plan: 1 to update\n\n"},
		"with follow": {setting: "scan: {every: 1m}, follow: true", want: "Plan: 1 to update\n\n"},
	} {
		t.Run(name, func(t *testing.T) {
			file := clitest.WriteFile(t, "f.yaml", strings.Replace(mirror, "SETTING", tt.setting, 1))

			result := fixture.flush("plan", "-f", file)

			assertPrefix(t, result.Stdout, tt.want, result.Stderr)
		})
	}
}

func TestPlanReportsChangedSetOfAnotherType(t *testing.T) {
	t.Parallel()
	fixture := application{tables: "CREATE TABLE t (id SERIAL, v text)", keys: "RPUSH dirty 7"}.install(t, newSQLite(t))
	file := clitest.WriteFile(t, "f.yaml", stringConfig("v:{id}", "changed: dirty", "type: text"))

	fixture.flush("plan", "-f", file).
		Assert(t, cli.ExitUnavailable, "WARNING: t: changed needs a set", `lockkeeper: flush: Redis key "dirty" is a list`)
}

func TestPlanSummaryMentionsPause(t *testing.T) {
	t.Parallel()
	fixture := articleApp.install(t, storetest.NewDatabase(t, "SQLite"))
	const job = `{job: f, mappings: [{keys: "article:{id}", follow: true, table: articles, write: update,
  key: {id: int64}, columns: {title: {type: text, field: FIELD}}}]}`
	before := clitest.WriteFile(t, "before.yaml", strings.Replace(job, "FIELD", "title", 1))
	after := clitest.WriteFile(t, "after.yaml", strings.Replace(job, "FIELD", "headline", 1))
	clitest.Start(t, fixture.env, "flush", "run", "--migrate", "-f", before).WaitForLog("term began")
	fixture.flush("drain", "-f", before).Assert(t, cli.ExitOK, "", "")

	result := fixture.flush("plan", "-f", after)

	summary, rest, _ := strings.Cut(result.Stdout, "\n")
	assert.Contains(t, summary, "but a worker would pause 1 mapping")
	assert.Contains(t, rest, "WARNING: a worker with this config file will pause the mapping articles")
}

func TestCheckReportsVariableInDatabaseURL(t *testing.T) {
	t.Parallel()
	for url, code := range map[string]int{
		"${DATABASE_URL}":      cli.ExitUsage,
		"$DATABASE_URL":        cli.ExitUsage,
		"sqlite:${DIR}/app.db": cli.ExitOK, // a valid path, so it only gets a warning
	} {
		t.Run(url, func(t *testing.T) {
			file := clitest.WriteFile(t, "f.yaml", articleFile+"database: "+url)
			clitest.Run(t, "flush", "check", "-f", file).Assert(t, code, "", "variables are not expanded")
		})
	}
}

func TestCheckSuggestsSimilarSQLitePath(t *testing.T) {
	t.Parallel()
	existing := "sqlite:" + clitest.WriteFile(t, "app.db", "")
	file := clitest.WriteFile(t, "f.yaml", articleFile+"database: "+existing+"b")

	clitest.Run(t, "flush", "check", "--tables", "-f", file).
		Assert(t, cli.ExitUnavailable, "", "did you mean "+existing+"?")
}

func TestCommandsPointOutWrongDatabaseNumber(t *testing.T) {
	t.Parallel()
	fixture := articleApp.install(t, newSQLite(t))
	file := clitest.WriteFile(t, "f.yaml", articleFile)
	run := func(command, database string) clitest.Result {
		return fixture.flush(command, "-f", file, "--redis", fixture.redis.URL()+database)
	}

	plan := run("plan", "/1")
	plan.Assert(t, cli.ExitOK, `no key matches "article:{id}"`, "")
	plan.Assert(t, cli.ExitOK, "other databases with keys: 0\n", "")

	worker := clitest.Start(t, fixture.env, "flush", "run", "--migrate", "-f", file, "--redis", fixture.redis.URL()+"/1")
	defer worker.Stop()
	hasNote := func() bool { return strings.Contains(run("status", "/1").Stdout, "no matching Redis keys") }
	redistest.WaitFor(t, "status says that no key matches", hasNote)

	fixture.redis.Do(t, "MOVE", "article:7", "1")
	run("drain", "/1").Assert(t, cli.ExitOK, "", "")
	fixture.assertRows("SELECT views FROM articles", "103")
	redistest.WaitFor(t, "the note is gone", func() bool { return !hasNote() })

	// Now that the job has run, any other database looks emptied.
	run("plan", "/2").Assert(t, cli.ExitOK, "", "First check the Redis URL")
}

// A job that first ran with a wrong URL halts once the URL is corrected, so the halt needs an option for that case.
func TestHaltAfterCorrectingURL(t *testing.T) {
	t.Parallel()
	for server, want := range map[string]string{
		"Redis":    "If you have just corrected them",
		"database": "the previous URL was a mistake",
	} {
		t.Run(server, func(t *testing.T) {
			t.Parallel()
			fixture := articleApp.install(t, newSQLite(t))
			file := clitest.WriteFile(t, "f.yaml", articleFile)
			runUntil := func(env []string, status string) {
				worker := clitest.Start(t, env, "flush", "run", "--migrate", "-f", file)
				defer worker.Stop()
				redistest.WaitFor(t, "status says: "+status, func() bool {
					return strings.Contains(clitest.RunWithEnv(t, env, "flush", "status", "-f", file).Stdout, status)
				})
			}

			wrong, symptom := "LOCKKEEPER_REDIS="+fixture.redis.URL()+"/1", "no matching Redis keys"
			if server == "database" {
				other := clitest.WriteFile(t, "other.db", "")
				storetest.Exec(t, clitest.OpenDatabase(t, other), "CREATE TABLE unrelated (id integer)") // an empty file binds no job
				wrong, symptom = "LOCKKEEPER_DATABASE=sqlite:"+other, "MAPPING PAUSED"
			}
			runUntil(append(slices.Clone(fixture.env), wrong), symptom)
			runUntil(fixture.env, want)
		})
	}
}
