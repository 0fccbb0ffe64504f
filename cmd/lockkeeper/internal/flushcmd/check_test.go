package flushcmd

import (
	"crypto/rand"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

func TestConfigErrors(t *testing.T) {
	t.Parallel()
	bad := clitest.WriteFile(t, "bad.yaml", "job: a b\nmappings:\n  - keys: x}\n    tabel: y\n")
	for _, verb := range []string{
		"check", "run", "migrate", "plan", "status", "now", "pause --reason x", "resume", "drain", "step-down", "verify", "resync",
		"parked ls", "parked show k", "parked retry k", "parked drop k",
	} {
		r := clitest.Run(t, append(append([]string{"flush"}, strings.Fields(verb)...), "-f", bad)...)
		r.Assert(t, cli.ExitUsage, "", "lockkeeper: 3 errors; nothing was changed\n"+bad+":1:6: job name")
		for _, place := range []string{":3:11: key pattern", ":4:5: unknown key \"tabel\"; did you mean \"table\"?\n"} {
			assert.Contains(t, r.Stderr, "\n"+bad+place, verb, place)
		}
	}
	cmd := clitest.Command(t, nil, "flush", "check", "-f", "-")
	cmd.Stdin = strings.NewReader("job: x\n")
	clitest.RunCommand(t, cmd).Assert(t, cli.ExitUsage, "", "-:1:1: \"mappings\" is missing")
}

func TestCheck(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile(filepath.Join("..", "config", "testdata", "good", "full.yaml"))
	require.NoError(t, err)
	r := clitest.Run(t, "flush", "check", "-f", clitest.WriteFile(t, "full.yaml", string(text)))
	r.Assert(t, cli.ExitOK, "", "")
	clitest.AssertGolden(t, "check.txt", r.Stdout)

	short := clitest.WriteFile(t, "short.yaml", "job: j\nmappings: [{keys: 'k:{k}', table: t, missing: park, key: {k: text}, columns: {v: text}}]\n")
	clitest.Run(t, "flush", "check", "-f", short).Assert(t, cli.ExitOK, "job j -> no database; set LOCKKEEPER_DATABASE", "")
	r = clitest.RunWithEnv(t, []string{"LOCKKEEPER_DATABASE=sqlite:x.db"}, "flush", "check", "-f", short)
	r.Assert(t, cli.ExitOK, "job j -> sqlite:x.db", "")
	r.Assert(t, cli.ExitOK, "a missing key is parked", "")
}

func TestMigrate(t *testing.T) {
	t.Parallel()
	players, database := clitest.PlayersFile(t)
	clitest.Run(t, "flush", "check", "-f", players, "--tables").Assert(t, cli.ExitUnavailable, "", "no such file")
	printed := clitest.Run(t, "flush", "migrate", "-f", players, "--print")
	printed.Assert(t, cli.ExitOK, "CREATE TABLE IF NOT EXISTS lockkeeper_fence", "")
	printed.Assert(t, cli.ExitOK, `CREATE TABLE IF NOT EXISTS "player"`, "")
	_, err := os.Stat(database)
	assert.Error(t, err, "--print has made the database")
	for range 2 {
		clitest.Run(t, "flush", "migrate", "-f", players).Assert(t, cli.ExitOK, database+" is ready for job players\n", "")
	}

	clitest.Run(t, "flush", "check", "-f", players, "--tables").Assert(t, cli.ExitOK, "the tables match their mappings", "")
	db := clitest.OpenDatabase(t, database)
	_, err = db.Exec("ALTER TABLE player DROP COLUMN score")
	require.NoError(t, err)
	clitest.Run(t, "flush", "migrate", "-f", players).Assert(t, cli.ExitFailed, "", "but validation failed: flush: table player does not fit its mapping")
	clitest.Run(t, "flush", "check", "-f", players, "--tables").Assert(t, cli.ExitFailed, "", "flush: table player does not fit its mapping")

	none := clitest.WriteFile(t, "none.yaml", "job: j\nmappings: [{keys: 'k:{k}', table: t, key: {k: text}, columns: {v: text}}]\n")
	for _, args := range [][]string{{"migrate"}, {"migrate", "--print"}, {"run"}, {"plan"}, {"verify"}} {
		clitest.Run(t, append([]string{"flush", "-f", none}[:1], append(args, "-f", none)...)...).
			Assert(t, cli.ExitUsage, "", `no database configured: add a URL to `+none+`, such as "database: sqlite:PATH", or set LOCKKEEPER_DATABASE`)
	}
	env := []string{"LOCKKEEPER_DATABASE=sqlite:/nowhere/x.db"}
	for _, command_ := range []string{"migrate", "run"} {
		clitest.RunWithEnv(t, env, "flush", command_, "-f", none).
			Assert(t, cli.ExitUnavailable, "", "lockkeeper: database sqlite:/nowhere/x.db: the directory /nowhere does not exist: create it\n")
	}
}

func TestMigrateAcceptsTablesThatWorkersWrite(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ database, keyType, warning string }{
		{"MariaDB", "VARCHAR(20) COLLATE utf8mb4_general_ci PRIMARY KEY", "utf8mb4_general_ci"},
		{"MariaDB", "VARCHAR(20) COLLATE utf8mb4_nopad_bin", "no unique index"},
		{"SQLite", "TEXT COLLATE NOCASE PRIMARY KEY", "NOCASE"},
		{"PostgreSQL", "inet PRIMARY KEY", "inet"},
		{"PostgreSQL", "text", "no unique index"},
	} {
		t.Run(tt.database, func(t *testing.T) {
			t.Parallel()
			place := storetest.NewDatabase(t, tt.database)
			db := place.Open(t)
			storetest.Exec(t, db, "CREATE TABLE totals (ip "+tt.keyType+", n BIGINT)")
			storetest.Exec(t, db, "INSERT INTO totals VALUES ('10.0.0.1', 5)")
			server := redistest.Start(t)
			server.Do(t, "MSET", "total:10.0.0.1", "7", "total:10.0.0.2", "3")
			env := []string{cli.EnvDatabase + "=" + place.URL}
			file := clitest.WriteFile(t, "f.yaml", `{job: j, mappings: [{keys: "total:{ip}", source: string, follow: true,
  table: totals, key: {ip: text}, columns: {n: {type: int64, merge: max}}}]}`)

			clitest.RunWithEnv(t, env, "flush", "migrate", "-f", file).Assert(t, cli.ExitOK, "is ready", tt.warning)
			worker := clitest.Start(t, env, "flush", "run", "-f", file, "--redis", server.URL())
			worker.WaitForLog(tt.warning)
			redistest.WaitFor(t, "both totals are written", func() bool {
				var sum int
				return db.QueryRow("SELECT sum(n) FROM totals").Scan(&sum) == nil && sum == 10
			})
			worker.Stop()
		})
	}
}

func TestMigrateRequiresAnExactIndexOnlyForWholeRowUpserts(t *testing.T) {
	t.Parallel()
	place := storetest.NewDatabase(t, "MariaDB")
	db := place.Open(t)
	storetest.Exec(t, db, "CREATE TABLE totals (site BIGINT, id BIGINT, n BIGINT)")
	storetest.Exec(t, db, "INSERT INTO totals VALUES (1, 1, 5)")
	env := []string{cli.EnvDatabase + "=" + place.URL}
	fileWith := func(column string) string {
		return clitest.WriteFile(t, "f.yaml", `{job: j, mappings: [{keys: "total:{site}:{id}", source: string, follow: true,
  table: totals, key: {site: int64, id: int64}, columns: {n: `+column+`}}]}`)
	}
	clitest.RunWithEnv(t, env, "flush", "migrate", "-f", fileWith("int64")).Assert(t, cli.ExitFailed, "", "duplicate rows: add a unique index")

	storetest.Exec(t, db, "ALTER TABLE totals ADD PRIMARY KEY (id)")
	merging := fileWith("{type: int64, merge: max}")
	clitest.RunWithEnv(t, env, "flush", "migrate", "-f", merging).Assert(t, cli.ExitOK, "is ready", "only part of the mapping's key")
	server := redistest.Start(t)
	server.Do(t, "MSET", "total:1:1", "7", "total:1:2", "3")
	worker := clitest.Start(t, env, "flush", "run", "-f", merging, "--redis", server.URL())
	redistest.WaitFor(t, "both totals are written", func() bool {
		var sum int
		return db.QueryRow("SELECT sum(n) FROM totals").Scan(&sum) == nil && sum == 10
	})
	worker.Stop()
}

func TestNowInIntegerColumnSuggestsSQL(t *testing.T) {
	t.Parallel()
	for _, database := range []string{"MariaDB", "PostgreSQL"} {
		place := storetest.NewDatabase(t, database)
		storetest.Exec(t, place.Open(t), "CREATE TABLE posts (id INT PRIMARY KEY, n INT, seen INT)")
		env := []string{cli.EnvDatabase + "=" + place.URL}
		for typ, code := range map[string]int{"timestamp(s)": cli.ExitFailed, "int64": cli.ExitUsage} {
			file := clitest.WriteFile(t, "f.yaml", `{job: j, mappings: [{keys: "post:{id}", table: posts, key: {id: int64},
  columns: {n: int64, seen: {type: `+typ+`, default: now}}}]}`)
			clitest.RunWithEnv(t, env, "flush", "migrate", "-f", file).Assert(t, code, "", "compute it in a mapping with sql")
		}
	}
}

func TestCheckDescribesAndWarns(t *testing.T) {
	t.Parallel()
	r := clitest.Call(t.Context(), t, nil, "flush", "check", "-f", filepath.Join("testdata", "doubtful.yaml"))
	clitest.AssertGolden(t, "doubtful.txt", r.Stdout)
	warnings := []string{
		"differ in {day} may overwrite seen of the same row", "also sets seen,", "key column user_id is looked up in the value, and {id} is unused",
		"the field visits is missing after it is consumed", "take discards values that aren't mapped to a column", "lacks their name, and they are written in any order",
	}
	for _, warning := range warnings {
		r.Assert(t, cli.ExitOK, "", warning)
	}
	assert.Equal(t, strings.Count(r.Stderr, "\n"), len(warnings), "further warnings", r.Stderr)
}

func TestStatementsAndRightsAreCheckedFirst(t *testing.T) {
	t.Parallel()
	place := storetest.NewDatabase(t, "PostgreSQL")
	db, server := place.Open(t), redistest.Start(t)
	asGuest, _ := url.Parse(place.URL)
	guest := "guest_" + strings.ToLower(rand.Text())
	asGuest.User = url.User(guest)
	storetest.Exec(t, db, "CREATE TABLE log (line text); CREATE ROLE "+guest+" LOGIN")
	asOwner := []string{cli.EnvDatabase + "=" + place.URL}
	queue := clitest.WriteFile(t, "q.yaml", "job: j\nmappings: [{keys: q, source: list, take: true, table: log, columns: {line: text}}]\n")
	clitest.Call(t.Context(), t, asOwner, "flush", "check", "--tables", "-f", queue).Assert(t, cli.ExitOK, "", "take mappings can't run until")
	for i, c := range []struct {
		target, cause string
		ofMigrate     int // for the owner of the table
	}{
		{`name: q, values: {line: text}, sql: "INSERT INTO log (lien) VALUES (:line)"`, "lien", cli.ExitFailed},
		{`name: q, values: {line: text}, sql: "INSERT INTO log (line) VALUES (:line)"`, "permission denied", cli.ExitOK},
		{`table: log, columns: {line: text}`, "permission denied", cli.ExitOK},
	} {
		file := clitest.WriteFile(t, "q.yaml", fmt.Sprintf("job: j%d\nmappings: [{keys: q, source: list, take: true, %s}]\n", i, c.target))
		clitest.Call(t.Context(), t, asOwner, "flush", "migrate", "-f", file).Assert(t, c.ofMigrate, "", "")
		storetest.Exec(t, db, "GRANT ALL ON lockkeeper_fence, lockkeeper_taken, lockkeeper_parked TO "+guest+"; GRANT SELECT ON log TO "+guest)
		env := []string{cli.EnvDatabase + "=" + asGuest.String()}
		clitest.Call(t.Context(), t, env, "flush", "check", "--tables", "-f", file).Assert(t, cli.ExitFailed, "", c.cause)
		length := server.Do(t, "RPUSH", "q", "a")
		worker := clitest.Start(t, env, "flush", "run", "-f", file, "--redis", server.URL())
		worker.WaitForLog(c.cause)
		worker.WaitForLog("paused")
		worker.Stop()
		assert.Equal(t, server.Do(t, "LLEN", "q"), length, c.target)
	}
}

func TestMappingsThatWouldLoseCounts(t *testing.T) {
	t.Parallel()
	const table, sql = "table: t, key: {id: int64}, columns: ", "take: true, name: x, sql: 'UPDATE t SET n = n + :n WHERE id = :post_id', values: "
	for _, c := range []struct {
		settings string
		code     int
		says     string
	}{
		{"source: string, take: true, " + table + "{n: int64}", cli.ExitOK, "set merge: add"},
		{"source: list, take: true, " + table + "{n: {type: int64, default: 1, merge: add}}", cli.ExitUsage, `use constant: "1"`},
		{"source: string, write: update, " + table + "{n: int64, kind: {type: text, default: a}}", cli.ExitUsage, `use constant: "a"`},
		{"source: string, " + table + "{n: int64, kind: {type: text, default: a}}", cli.ExitOK, ""},
		{table + "{n: {type: int64, constant: now}}", cli.ExitUsage, `constant "now" is not`},
		{table + "{n: {type: int64, constant: 1, field: n}}", cli.ExitUsage, "can't be combined with field"},
		{"table: t, key: {day: {type: date, default: now}}, columns: {n: int64}", cli.ExitUsage, "add take: true"},
		{"take: true, " + table + "{n: {type: int64, merge: add}, at: {type: timestamp, default: now}}", cli.ExitOK, ""},
		{"source: string, " + sql + "{post_id: int64, n: {type: int64, default: 1}}", cli.ExitUsage, "set field to id or value"},
		{"source: string, " + sql + "{post_id: int64, n: {type: int64, constant: 1}}", cli.ExitUsage, "set field to id or value"},
		{sql + "{post_id: int64, n: int64}", cli.ExitOK, "looks for :post_id, :n in the value, and {id} is unused"},
		{sql + "{post_id: {type: int64, required: true}, n: int64}", cli.ExitOK, "so :n can be NULL"},
		{sql + "{id: int64, post_id: int64, n: int64}", cli.ExitOK, "no statement uses :id"},
		{sql + "{post_id: {type: int64, field: id}, n: int64}", cli.ExitOK, ""},
	} {
		file := clitest.WriteFile(t, "j.yaml", "job: j\nmappings: [{keys: 'k:{id}', "+c.settings+"}]\n")
		if r := clitest.Call(t.Context(), t, nil, "flush", "check", "-f", file); r.Code != c.code || !strings.Contains(r.Stderr, c.says) || (c.says == "" && r.Stderr != "") {
			t.Errorf("%s: exit code %d, %s", c.settings, r.Code, r.Stderr)
		}
	}
}

func TestPlanAndRunWarn(t *testing.T) {
	t.Parallel()
	server, env := redistest.Start(t), []string{cli.EnvDatabase + "=sqlite:" + filepath.Join(t.TempDir(), "app.db")}
	file := clitest.WriteFile(t, "j.yaml", "job: j\nmappings: [{keys: 'k:{id}', take: true, table: t, create: true, key: {id: int64}, columns: {n: int64}}]\n")
	clitest.Call(t.Context(), t, env, "flush", "plan", "-f", file, "--redis", server.URL()).Assert(t, cli.ExitOK, "", "set merge: add")
	worker := clitest.Start(t, env, "flush", "run", "--migrate", "-f", file, "--redis", server.URL())
	worker.WaitForLog("set merge: add")
	worker.Stop()
}

func TestCheckSaysThatFollowIgnoresTheInterval(t *testing.T) {
	t.Parallel()
	for settings, remedy := range map[string]string{"follow: true, take: true": "remove follow", "follow: true": "replace follow with scan: {every: 1m0s}"} {
		file := clitest.WriteFile(t, "f.yaml", fileOf("v:{id}", settings, "type: text")+"interval: 60s\n")
		clitest.Run(t, "flush", "check", "-f", file).Assert(t, cli.ExitOK, "regardless of interval (1m0s); to reduce database load, "+remedy, "")
	}
}
