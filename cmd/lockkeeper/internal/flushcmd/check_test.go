package flushcmd

import (
	"crypto/rand"
	"fmt"
	"net/url"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

func TestEveryCommandReportsConfigErrors(t *testing.T) {
	t.Parallel()
	bad := clitest.WriteFile(t, "bad.yaml", "job: a b\nmappings:\n  - keys: x}\n    tabel: y\n")

	for _, verb := range []string{
		"check", "run", "migrate", "plan", "status", "now", "pause --reason x", "resume", "drain", "step-down",
		"verify", "resync", "parked ls", "parked show k", "parked retry k", "parked drop k",
	} {
		t.Run(verb, func(t *testing.T) {
			result := clitest.Run(t, append(strings.Fields("flush "+verb), "-f", bad)...)

			result.Assert(t, cli.ExitUsage, "", "lockkeeper: 3 errors; nothing was changed\n"+bad+":1:6: job name")
			assert.Contains(t, result.Stderr, "\n"+bad+":3:11: key pattern")
			assert.Contains(t, result.Stderr, "\n"+bad+":4:5: unknown key \"tabel\"; did you mean \"table\"?\n")
		})
	}

	cmd := clitest.Command(t, nil, "flush", "check", "-f", "-")
	cmd.Stdin = strings.NewReader("job: x\n")
	clitest.RunCommand(t, cmd).Assert(t, cli.ExitUsage, "", "-:1:1: \"mappings\" is missing")
}

func TestCheckAsksAllQuestionsInOneRun(t *testing.T) {
	t.Parallel()
	database := storetest.NewDatabase(t, "SQLite")
	storetest.Exec(t, database.Open(t), "CREATE TABLE users (id INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT, n INT)")
	file := clitest.WriteFile(t, "j.yaml", `job: j
mappings:
  - {keys: "user:{id}", table: users, key: {id: int64}, columns: {name: text, n: int64}}
  - {keys: q, source: list, each: {value: json}, take: true, table: users, write: update, key: {id: int64}, columns: {n: int64}}
  - {keys: names, each: {name: "{id}"}, table: names, create: true, key: {id: int64}, columns: {name: text}}
  - {keys: "n:{id}", source: string, take: true, name: n, values: {id: int64, n: int64}, sql: "UPDATE users SET n = :n WHERE id = :id"}
  - {keys: "h:{id}", take: true, name: h, values: {id: int64, a: int64, b: int64}, sql: "UPDATE users SET n = n + :a + :b WHERE id = :id"}
`)
	env := []string{cli.EnvDatabase + "=" + database.URL}

	withoutTables := clitest.Call(t.Context(), t, env, "flush", "check", "-f", file)
	withTables := clitest.Call(t.Context(), t, env, "flush", "check", "--tables", "-f", file)

	for _, question := range []string{`"user:{id}": a missing field`, `"q": column "n"`, "oldest: left", "missing: keep", "no_row: park", ":b can be NULL"} {
		withoutTables.Assert(t, cli.ExitUsage, "", question)
		withTables.Assert(t, cli.ExitUsage, "", question)
	}
	assert.Contains(t, withTables.Stderr, `its mapping users:1: the table generates its key "id"`)
}

func TestCheckShowsRecheck(t *testing.T) {
	t.Parallel()
	file := clitest.WriteFile(t, "board.yaml", `job: j
mappings:
  - {keys: board, each: {name: "{id}"}, recheck: 5m, missing: keep, table: scores, key: {id: int64}, columns: {points: int64}}
`)

	result := clitest.Run(t, "flush", "check", "-f", file)

	result.Assert(t, cli.ExitOK, "recheck compares unchanged entries with their rows at most every 5m", "")
}

func TestCheckDescribesConfig(t *testing.T) {
	t.Parallel()
	text := clitest.ReadFile(t, filepath.Join("..", "config", "testdata", "good", "full.yaml"))
	result := clitest.Run(t, "flush", "check", "-f", clitest.WriteFile(t, "full.yaml", text))
	result.Assert(t, cli.ExitOK, "", "")
	clitest.AssertGolden(t, "check.txt", result.Stdout)

	short := clitest.WriteFile(t, "short.yaml",
		"job: j\nmappings: [{keys: 'k:{k}', table: t, missing: park, key: {k: text}, columns: {v: text}}]\n")
	clitest.Run(t, "flush", "check", "-f", short).
		Assert(t, cli.ExitOK, "job j -> no database; set LOCKKEEPER_DATABASE", "")
	result = clitest.RunWithEnv(t, []string{"LOCKKEEPER_DATABASE=sqlite:x.db"}, "flush", "check", "-f", short)
	result.Assert(t, cli.ExitOK, "job j -> sqlite:x.db", "")
	result.Assert(t, cli.ExitOK, "a missing key is parked", "")
}

func TestCheckListsExceptions(t *testing.T) {
	t.Parallel()
	file := clitest.WriteFile(t, "uv.yaml", `job: j
mappings:
  - {keys: "uv:{day}", except: ["uv:total", "uv:tmp-{x}"], table: uv, key: {day: date}, columns: {n: int64}}
`)

	result := clitest.Run(t, "flush", "check", "-f", file)

	result.Assert(t, cli.ExitOK, `except "uv:total"`, "")
	assert.Contains(t, result.Stdout, `except "uv:tmp-{x}"`)
}

func TestCommandsReportMissingDatabase(t *testing.T) {
	t.Parallel()
	none := clitest.WriteFile(t, "none.yaml",
		"job: j\nmappings: [{keys: 'k:{k}', table: t, key: {k: text}, columns: {v: text}}]\n")

	want := "no database configured: add a URL to " + none +
		`, such as "database: sqlite:PATH", or set LOCKKEEPER_DATABASE`
	for _, verb := range []string{"migrate", "migrate --print", "run", "plan", "verify"} {
		clitest.Run(t, append(strings.Fields("flush "+verb), "-f", none)...).Assert(t, cli.ExitUsage, "", want)
	}

	env := []string{"LOCKKEEPER_DATABASE=sqlite:/nowhere/x.db"}
	want = "lockkeeper: database sqlite:/nowhere/x.db: the directory /nowhere does not exist: correct the path, or create it\n"
	for _, verb := range []string{"migrate", "run"} {
		clitest.RunWithEnv(t, env, "flush", verb, "-f", none).Assert(t, cli.ExitUnavailable, "", want)
	}
}

func TestNowInIntegerColumnSuggestsSQL(t *testing.T) {
	t.Parallel()
	storetest.ForDatabases(t, []string{"MariaDB", "PostgreSQL"}, func(t *testing.T, database storetest.Database) {
		storetest.Exec(t, database.Open(t), "CREATE TABLE posts (id INT PRIMARY KEY, n INT, seen INT)")
		env := []string{cli.EnvDatabase + "=" + database.URL}

		for typ, code := range map[string]int{"timestamp(s)": cli.ExitFailed, "int64": cli.ExitUsage} {
			file := clitest.WriteFile(t, "f.yaml", `{job: j, mappings: [{keys: "post:{id}", table: posts, key: {id: int64},
  columns: {n: int64, seen: {type: `+typ+`, default: now}}}]}`)
			clitest.RunWithEnv(t, env, "flush", "migrate", "-f", file).
				Assert(t, code, "", "compute it in a mapping with sql")
		}
	})
}

func TestCheckDescribesAndWarns(t *testing.T) {
	t.Parallel()
	result := clitest.Call(t.Context(), t, nil, "flush", "check", "-f", filepath.Join("testdata", "doubtful.yaml"))
	clitest.AssertGolden(t, "doubtful.txt", result.Stdout)

	warnings := []string{
		"differ in {day} may overwrite seen of the same row",
		"also sets seen,",
		"key column user_id is looked up in the value, and {id} is unused",
		"the field visits is missing after it is consumed",
		"take discards values that aren't mapped to a column",
		"lacks their name, and they are written in any order",
	}
	for _, warning := range warnings {
		result.Assert(t, cli.ExitOK, "", warning)
	}
	assert.Equal(t, strings.Count(result.Stderr, "\n"), len(warnings), "there must be no other warnings", result.Stderr)
}

func TestStatementsAndPrivilegesAreCheckedBeforeConsuming(t *testing.T) {
	t.Parallel()
	database := storetest.NewDatabase(t, "PostgreSQL")
	db := database.Open(t)
	server := redistest.Start(t)
	asGuest, _ := url.Parse(database.URL)
	guest := "guest_" + strings.ToLower(rand.Text())
	asGuest.User = url.User(guest)
	storetest.Exec(t, db, "CREATE TABLE log (line text); CREATE ROLE "+guest+" LOGIN")
	asOwner := []string{cli.EnvDatabase + "=" + database.URL}
	queue := clitest.WriteFile(t, "q.yaml",
		"job: j\nmappings: [{keys: q, source: list, take: true, table: log, columns: {line: text}}]\n")

	clitest.Call(t.Context(), t, asOwner, "flush", "check", "--tables", "-f", queue).
		Assert(t, cli.ExitOK, "", "take mappings can't run until")

	for i, tt := range []struct {
		name, target, cause string
		migrateCode         int // when the table's owner runs it
	}{
		{name: "misspelled column",
			target: `name: q, values: {line: text}, sql: "INSERT INTO log (lien) VALUES (:line)"`, cause: "lien",
			migrateCode: cli.ExitFailed},
		{name: "statement without privilege",
			target: `name: q, values: {line: text}, sql: "INSERT INTO log (line) VALUES (:line)"`,
			cause:  "permission denied", migrateCode: cli.ExitOK},
		{name: "table without privilege", target: `table: log, columns: {line: text}`, cause: "permission denied",
			migrateCode: cli.ExitOK},
	} {
		t.Run(tt.name, func(t *testing.T) {
			file := clitest.WriteFile(t, "q.yaml",
				fmt.Sprintf("job: j%d\nmappings: [{keys: q, source: list, take: true, %s}]\n", i, tt.target))
			clitest.Call(t.Context(), t, asOwner, "flush", "migrate", "-f", file).Assert(t, tt.migrateCode, "", "")
			storetest.Exec(t, db, "GRANT ALL ON lockkeeper_fence, lockkeeper_taken, lockkeeper_parked TO "+guest)
			storetest.Exec(t, db, "GRANT SELECT ON log TO "+guest)

			env := []string{cli.EnvDatabase + "=" + asGuest.String()}
			clitest.Call(t.Context(), t, env, "flush", "check", "--tables", "-f", file).
				Assert(t, cli.ExitFailed, "", tt.cause)

			length := server.Do(t, "RPUSH", "q", "a")
			worker := clitest.Start(t, env, "flush", "run", "-f", file, "--redis", server.URL())
			worker.WaitForLog(tt.cause)
			worker.WaitForLog("paused")
			worker.Stop()
			assert.Equal(t, server.Do(t, "LLEN", "q"), length, "the entries must stay in the list")
		})
	}
}

func TestCheckReportsMappingsThatWouldLoseCounts(t *testing.T) {
	t.Parallel()
	const table = "table: t, key: {id: int64}, columns: "
	const sql = "take: true, name: x, no_row: drop, sql: 'UPDATE t SET n = n + :n WHERE id = :post_id', values: "
	for _, tt := range []struct {
		name, settings string
		code           int
		want           string // in stderr; if empty, stderr must be empty too
	}{
		{name: "counter without merge", settings: "source: string, take: true, " + table + "{n: int64}",
			code: cli.ExitUsage, want: `j.yaml:2:95: mapping of "k:{id}": column "n": a consumed number needs merge`},
		{name: "list without oldest", settings: "source: list, take: true, " + table + "{status: text}",
			code: cli.ExitUsage, want: "oldest: right"},
		{name: "totals without absent", settings: "write: update, " + table + "{views: int64, likes: int64}",
			code: cli.ExitUsage, want: "absent: keep"},
		{name: "totals with absent: null", settings: "write: update, absent: null, " + table + "{views: int64, likes: int64}",
			code: cli.ExitOK},
		{name: "default as an increment",
			settings: "source: list, take: true, " + table + "{n: {type: int64, default: 1, merge: add}}",
			code:     cli.ExitUsage, want: `use constant: "1"`},
		{name: "default in an update",
			settings: "source: string, write: update, " + table + "{n: int64, kind: {type: text, default: a}}",
			code:     cli.ExitUsage, want: `use constant: "a"`},
		{name: "default in an upsert",
			settings: "source: string, " + table + "{n: int64, kind: {type: text, default: a}}", code: cli.ExitOK},
		{name: "now as a constant", settings: table + "{n: {type: int64, constant: now}}",
			code: cli.ExitUsage, want: `constant "now" is not`},
		{name: "constant with a field", settings: table + "{n: {type: int64, constant: 1, field: n}}",
			code: cli.ExitUsage, want: "can't be combined with field"},
		{name: "now in a key without take",
			settings: "table: t, key: {day: {type: date, default: now}}, columns: {n: int64}",
			code:     cli.ExitUsage, want: "add take: true"},
		{name: "now in a column",
			settings: "take: true, " + table + "{n: {type: int64, merge: add}, at: {type: timestamp, default: now}}",
			code:     cli.ExitOK},
		{name: "ambiguous parameter with a default",
			settings: "source: string, " + sql + "{post_id: int64, n: {type: int64, default: 1}}",
			code:     cli.ExitUsage, want: "set field to id or value"},
		{name: "ambiguous parameter with a constant",
			settings: "source: string, " + sql + "{post_id: int64, n: {type: int64, constant: 1}}",
			code:     cli.ExitUsage, want: "set field to id or value"},
		{name: "unused placeholder", settings: sql + "{post_id: int64, n: {type: int64, default: 0}}",
			code: cli.ExitOK, want: "looks for :post_id, :n in the value, and {id} is unused"},
		{name: "unused parameter", settings: sql + "{id: int64, post_id: int64, n: {type: int64, default: 0}}",
			code: cli.ExitOK, want: "no statement uses :id"},
		{name: "parameter from a placeholder", settings: sql + "{post_id: {type: int64, field: id}, n: int64}",
			code: cli.ExitOK},
	} {
		t.Run(tt.name, func(t *testing.T) {
			file := clitest.WriteFile(t, "j.yaml", "job: j\nmappings: [{keys: 'k:{id}', "+tt.settings+"}]\n")

			result := clitest.Call(t.Context(), t, nil, "flush", "check", "-f", file)

			result.Assert(t, tt.code, "", tt.want)
			if tt.want == "" {
				assert.Equal(t, result.Stderr, "")
			}
		})
	}
}

func TestPlanAndRunWarn(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	env := []string{cli.EnvDatabase + "=sqlite:" + filepath.Join(t.TempDir(), "app.db")}
	file := clitest.WriteFile(t, "j.yaml",
		"job: j\nmappings: [{keys: 'k:{id}', take: true, table: t, create: true, key: {id: int64}, "+
			"columns: {s: {type: text, required: true}}}]\n")
	const warning = "is missing after it is consumed"

	clitest.Call(t.Context(), t, env, "flush", "plan", "-f", file, "--redis", server.URL()).
		Assert(t, cli.ExitOK, "", warning)
	worker := clitest.Start(t, env, "flush", "run", "--migrate", "-f", file, "--redis", server.URL())
	worker.WaitForLog(warning)
	worker.Stop()
}

func TestCheckSaysThatFollowIgnoresTheInterval(t *testing.T) {
	t.Parallel()
	for settings, remedy := range map[string]string{
		"follow: true, take: true": "remove follow",
		"follow: true":             "replace follow with scan: {every: 1m0s}",
	} {
		file := clitest.WriteFile(t, "f.yaml", stringConfig("v:{id}", settings, "type: text")+"interval: 60s\n")
		clitest.Run(t, "flush", "check", "-f", file).
			Assert(t, cli.ExitOK, "regardless of interval (1m0s); to reduce database load, "+remedy, "")
	}
}

func TestCheckListsAllMissingGrants(t *testing.T) {
	t.Parallel()
	const queue = "{keys: q, source: list, take: true, table: log, columns: {line: text}}"
	const mirror = "{keys: 'p:{id}', table: %s, create: true, key: {id: int64}, columns: {line: text}}"
	for _, server := range []string{"PostgreSQL", "MariaDB", "MySQL"} {
		for _, tt := range []struct {
			name, mappings string
			mayCreate      bool // as every user may before PostgreSQL 15: https://www.postgresql.org/docs/release/15.0/
			code, grants   int
		}{
			{name: "mirror", mappings: fmt.Sprintf(mirror, "log"), code: cli.ExitOK, grants: 1},
			{name: "take", mappings: queue, code: cli.ExitOK, grants: 3},
			{name: "created table", mappings: queue + ", " + fmt.Sprintf(mirror, "Order"), code: cli.ExitFailed, grants: 4},
			{name: "user may create tables", mappings: fmt.Sprintf(mirror, "Order"), mayCreate: true, code: cli.ExitFailed, grants: 2},
		} {
			if tt.mayCreate && server != "PostgreSQL" {
				continue
			}
			t.Run(server+"/"+tt.name, func(t *testing.T) {
				database := storetest.NewDatabase(t, server)
				admin := database.Open(t)
				user := "a@" + rand.Text() // needs quoting
				quoted, password := `"`+user+`"`, " PASSWORD 'pw'"
				if database.IsMySQL() {
					quoted, password = "'"+user+"'", " IDENTIFIED BY 'pw'"
				}
				storetest.Exec(t, admin, "CREATE USER "+quoted+password)
				storetest.Exec(t, admin, "CREATE TABLE log (id bigint DEFAULT 0 PRIMARY KEY, line text)")
				storetest.Exec(t, admin, "GRANT ALL ON log TO "+quoted)
				if tt.mayCreate {
					storetest.Exec(t, admin, "GRANT CREATE ON SCHEMA public TO "+quoted)
				}
				asUser, err := url.Parse(database.URL)
				require.NoError(t, err)
				asUser.User = url.UserPassword(user, "pw")
				redis := redistest.Start(t)
				file := clitest.WriteFile(t, "j.yaml", "job: j\nmappings: ["+tt.mappings+"]\n")
				run := func(databaseURL string, args ...string) clitest.Result {
					env := []string{cli.EnvDatabase + "=" + databaseURL}
					return clitest.Call(t.Context(), t, env, append(args, "-f", file, "--redis", redis.URL())...)
				}
				run(database.URL, "flush", "migrate").Assert(t, cli.ExitOK, "", "")

				checked := run(asUser.String(), "flush", "check", "--tables")
				migrated := run(asUser.String(), "flush", "migrate")

				assert.Equal(t, checked.Code, tt.code, checked.Stderr)
				grants := regexp.MustCompile(`GRANT .*;`).FindAllString(checked.Stdout+checked.Stderr, -1)
				require.Len(t, grants, tt.grants, checked.Stdout, checked.Stderr)
				for _, grant := range grants {
					storetest.Exec(t, admin, grant)
				}
				assert.Equal(t, strings.Count(migrated.Stderr, "GRANT "), tt.grants, migrated.Stderr)
				run(asUser.String(), "flush", "check", "--tables").Assert(t, cli.ExitOK, "match their mappings\n", "")
			})
		}
	}
}

func TestCheckListsGrantsOnSchemasAndSequences(t *testing.T) {
	t.Parallel()
	const queue = "keys: q, source: list, take: true"
	for _, tt := range []struct {
		name, mapping string
		usageGrants   int
	}{
		{name: "serial column", mapping: queue + ", table: log", usageGrants: 1},
		{name: "another schema", mapping: queue + ", table: App.log", usageGrants: 2},
		{name: "mapped serial column", mapping: "keys: 'p:{id}', table: log, write: upsert, key: {id: int64}"},
		{name: "only updates", mapping: "keys: 'p:{n}', table: log, write: update, key: {n: int64}"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			database := storetest.NewDatabase(t, "PostgreSQL")
			admin := database.Open(t)
			user := rand.Text()
			storetest.Exec(t, admin, `CREATE USER "`+user+`" PASSWORD 'pw'`)
			storetest.Exec(t, admin, `CREATE SCHEMA "App"`)
			for _, table := range []string{"log", `"App".log`} {
				storetest.Exec(t, admin, "CREATE TABLE "+table+" (id bigserial PRIMARY KEY, n bigint UNIQUE, line text)")
			}
			asUser, err := url.Parse(database.URL)
			require.NoError(t, err)
			asUser.User = url.UserPassword(user, "pw")
			redis := redistest.Start(t)
			file := clitest.WriteFile(t, "j.yaml", "job: j\nmappings: [{"+tt.mapping+", columns: {line: text}}]\n")
			run := func(databaseURL string, args ...string) clitest.Result {
				env := []string{cli.EnvDatabase + "=" + databaseURL}
				return clitest.Call(t.Context(), t, env, append(args, "-f", file, "--redis", redis.URL())...)
			}
			run(database.URL, "flush", "migrate").Assert(t, cli.ExitOK, "", "")

			checked := run(asUser.String(), "flush", "check", "--tables")

			assert.Equal(t, strings.Count(checked.Stderr, "GRANT USAGE"), tt.usageGrants, checked.Stderr)
			for _, grant := range regexp.MustCompile(`GRANT .*;`).FindAllString(checked.Stderr, -1) {
				storetest.Exec(t, admin, grant)
			}
			run(asUser.String(), "flush", "check", "--tables").Assert(t, cli.ExitOK, "match their mappings\n", "")
		})
	}
}

func TestCheckSaysThatFollowLiftsTheLimitOnDeletes(t *testing.T) {
	t.Parallel()
	file := clitest.WriteFile(t, "j.yaml", "job: j\nmappings: [{keys: 'k:{id}', table: t, key: {id: int64}, columns: {n: text}, "+
		"follow: true, missing: delete, scan: {every: 1h, deletes: 10%}}]\n")

	result := clitest.Call(t.Context(), t, nil, "flush", "check", "-f", file)

	result.Assert(t, cli.ExitOK, "the deletes limit doesn't apply", "")
	assert.NotContains(t, result.Stdout, "at most")
}
