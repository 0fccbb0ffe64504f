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
    key: {id: int64}
    columns: {title: {type: text, required: true}, views: {type: int64, merge: add}}
`

var articleApp = application{
	tables: "CREATE TABLE articles (id SERIAL, title text NOT NULL, views integer); INSERT INTO articles VALUES (7, 'a', 100)",
	keys:   "HSET article:7 title b views 3; SET views:7 3",
}

func TestMistakesGetSafeAdvice(t *testing.T) {
	t.Parallel()
	onEachDatabase(t, func(t *testing.T, database storetest.Database) {
		u := articleApp.install(t, database)
		for _, tt := range []struct{ name, command, right, wrong, want, unwanted string }{
			{"no mistake", "plan", "", "", "Plan: 1 to update\n", "no key matches"},
			{"pattern", "plan", "article:", "artcle:", "Plan: nothing to write\nWARNING: articles: no key matches \"artcle:{id}\"", "other databases"},
			{"source", "plan", "article:", "views:", "set source: string", "no key matches"},
			{"table", "migrate", "articles", "article", `write table: "articles"`, "CREATE TABLE"},
			{"column", "migrate", "views", "veiws", `did you mean "views"?`, "ADD COLUMN"},
			{"NOT NULL column", "migrate", "title", "titel", `did you mean "title"?`, "inserts would fail"},
			{"dissimilar column", "migrate", "views", "hits", "unmapped columns: views", "did you mean"},
			{"required field", "plan", "required:", "field: titel, required:", "correct the field", "remove required"},
			{"key field", "plan", "key: {id: int64}", "write: update\n    key: {id: {type: int64, field: views}}", "check the mapping's table and key", "to update"},
			{"setting", "check", "key:", "kye:", `did you mean "key"?`, "write: insert"},
			{"key without a type", "check", "{id: int64}", "id", "key: {id: int64}", "write: insert"},
			{"key as a list", "check", "{id: int64}", "[id, lang]", "key: {id: int64, lang: text}", "write: insert"},
		} {
			t.Run(tt.name, func(t *testing.T) {
				file := clitest.WriteFile(t, "f.yaml", strings.Replace(articleFile, tt.right, tt.wrong, 1))
				r := clitest.RunWithEnv(t, u.env, "flush", tt.command, "-f", file)
				got := r.Stdout + r.Stderr
				assert.Contains(t, got, tt.want)
				assert.NotContains(t, got, tt.unwanted)
			})
		}
	})
}

func TestPlanSaysThatItOmitsUnscannedKeys(t *testing.T) {
	t.Parallel()
	const (
		mirror = `{job: f, mappings: [{keys: "article:{id}", SETTING, table: articles, key: {id: int64}, columns: {title: text}}]}`
		note   = "NOTE: articles: changes that the next scan will find are not shown"
	)
	u := articleApp.install(t, storetest.NewDatabase(t, "SQLite"))
	for name, tt := range map[string]struct{ setting, want string }{
		"mirror":      {"scan: {every: 1m}", "Plan: nothing to write\n" + note},
		"update":      {"scan: {every: 1m}, write: update", "Plan: 1 to update\n\n"},
		"with follow": {"scan: {every: 1m}, follow: true", "Plan: 1 to update\n\n"},
	} {
		t.Run(name, func(t *testing.T) {
			file := clitest.WriteFile(t, "f.yaml", strings.Replace(mirror, "SETTING", tt.setting, 1))
			if r := clitest.RunWithEnv(t, u.env, "flush", "plan", "-f", file); !strings.HasPrefix(r.Stdout, tt.want) {
				t.Errorf("got:\n%s%s\nwant it to start with %q", r.Stdout, r.Stderr, tt.want)
			}
		})
	}
}

func TestVariableInDatabaseURL(t *testing.T) {
	t.Parallel()
	for url, code := range map[string]int{
		"${DATABASE_URL}":      cli.ExitUsage,
		"$DATABASE_URL":        cli.ExitUsage,
		"sqlite:${DIR}/app.db": cli.ExitOK, // a valid path, so it only gets a warning
	} {
		file := clitest.WriteFile(t, "f.yaml", articleFile+"database: "+url)
		clitest.Run(t, "flush", "check", "-f", file).Assert(t, code, "", "variables are not expanded")
	}
}

func TestMisspelledSQLitePath(t *testing.T) {
	t.Parallel()
	existing := "sqlite:" + clitest.WriteFile(t, "app.db", "")
	file := clitest.WriteFile(t, "f.yaml", articleFile+"database: "+existing+"b")
	clitest.Run(t, "flush", "check", "--tables", "-f", file).Assert(t, cli.ExitUnavailable, "", "did you mean "+existing+"?")
}

func TestWrongDatabaseNumber(t *testing.T) {
	t.Parallel()
	u := articleApp.install(t, onSQLite(t))
	file := clitest.WriteFile(t, "f.yaml", articleFile)
	run := func(command, database string) clitest.Result {
		return clitest.RunWithEnv(t, u.env, "flush", command, "-f", file, "--redis", u.redis.URL()+database)
	}
	plan := run("plan", "/1")
	plan.Assert(t, cli.ExitOK, `no key matches "article:{id}"`, "")
	plan.Assert(t, cli.ExitOK, "other databases with keys: 0\n", "")

	worker := clitest.Start(t, u.env, "flush", "run", "--migrate", "-f", file, "--redis", u.redis.URL()+"/1")
	defer worker.Stop()
	hasNote := func() bool { return strings.Contains(run("status", "/1").Stdout, "no matching Redis keys") }
	redistest.WaitFor(t, "status says that no key matches", hasNote)

	u.redis.Do(t, "MOVE", "article:7", "1")
	run("drain", "/1").Assert(t, cli.ExitOK, "", "")
	u.wantRows("SELECT views FROM articles", "103")
	redistest.WaitFor(t, "the note is gone", func() bool { return !hasNote() })

	// Now that the job has run, any other database looks emptied.
	run("plan", "/2").Assert(t, cli.ExitOK, "", "First check the Redis URL")
}

func TestInitDoesNotReinsertRows(t *testing.T) {
	t.Parallel()
	const tokens = "CREATE TABLE tokens (kind text, token text, uses integer, PRIMARY KEY (kind, token)); " +
		"INSERT INTO tokens VALUES ('app', 'x', 5), ('web', 'y', 5)"
	for _, tt := range []struct{ name, keys, want string }{
		{"all rows exist", "MSET uses:app:x 1 uses:web:y 1", "update"},
		{"a row was deleted", "MSET uses:app:x 1 uses:web:y 1 uses:app:z 1", "FILL_IN"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			u := application{tables: tokens, keys: tt.keys}.install(t, onSQLite(t))
			r := u.runInit("--keys", "uses:{kind}:{token}", "--table", "tokens", "--as", "increments")
			assert.Contains(t, r.Stdout, "\n    write: "+tt.want, r.Stderr, tt.want)
		})
	}
	t.Run("a copied collection", func(t *testing.T) {
		u := application{tables: tokens, keys: "HSET uses:app x 5; HSET uses:web y 5"}.install(t, onSQLite(t))
		r := u.runInit("--keys", "uses:{kind}", "--each", "{token}", "--table", "tokens", "--as", "copy")
		r.Assert(t, cli.ExitUsage, "\n    write: FILL_IN", "")
	})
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
			u := articleApp.install(t, onSQLite(t))
			file := clitest.WriteFile(t, "f.yaml", articleFile)
			runUntil := func(env []string, status string) {
				worker := clitest.Start(t, env, "flush", "run", "--migrate", "-f", file)
				defer worker.Stop()
				redistest.WaitFor(t, "status says: "+status, func() bool {
					return strings.Contains(clitest.RunWithEnv(t, env, "flush", "status", "-f", file).Stdout, status)
				})
			}

			wrong, symptom := "LOCKKEEPER_REDIS="+u.redis.URL()+"/1", "no matching Redis keys"
			if server == "database" {
				wrong, symptom = "LOCKKEEPER_DATABASE=sqlite:"+clitest.WriteFile(t, "other.db", ""), "MAPPING PAUSED"
			}
			runUntil(append(slices.Clone(u.env), wrong), symptom)
			runUntil(u.env, want)
		})
	}
}
