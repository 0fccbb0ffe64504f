package flushcmd

import (
	"database/sql"
	"fmt"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

func TestRealWorldLayoutsAreFlushed(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	for _, shape := range strings.Split(clitest.ReadFile(t, filepath.Join("testdata", "shapes.txt")), "\n== ")[1:] {
		name, text, _ := strings.Cut(shape, "\n")
		t.Run(name, func(t *testing.T) {
			playOnDatabases(t, "job: shape\nttl: 1h\nmax_parked: 100%\nmappings:\n"+text)
		})
	}
}

func TestExampleConfigsWork(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	files, err := filepath.Glob("../../../../examples/flush/*.yaml")
	require.NoError(t, err)
	require.GreaterOrEqual(t, len(files), 6)

	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			result := clitest.Call(t.Context(), t, nil, "flush", "check", "-f", file)
			assert.Equal(t, result.Stderr, "")
			playOnDatabases(t, strings.Replace(clitest.ReadFile(t, file), "database: sqlite:app.db", "ttl: 1h", 1))
		})
	}
}

func playOnDatabases(t *testing.T, text string) {
	t.Parallel()
	kinds := storetest.Kinds
	if testing.Short() {
		kinds = kinds[:1]
	}

	server := redistest.Start(t)
	storetest.ForDatabases(t, kinds, func(t *testing.T, database storetest.Database) {
		server.Do(t, "FLUSHALL")
		playComments(t, server, database, translateSQL(database, text))
	})
}

// translateSQL rewrites the few PostgreSQL constructs in text that other databases spell differently.
func translateSQL(database storetest.Database, text string) string {
	if database.Kind == sqlfence.Postgres {
		return text
	}

	text = strings.NewReplacer(
		"text[]", "text",
		"ARRAY(SELECT json_array_elements_text(:tags::json))", ":tags",
		"tags[2]", "replace(json_extract(tags, '$[1]'), '\"', '')",
	).Replace(text)
	exact := map[sqlfence.Dialect]string{
		sqlfence.SQLite: "BINARY", sqlfence.MariaDB: "utf8mb4_nopad_bin", sqlfence.MySQL: "utf8mb4_0900_bin",
	}
	text = strings.ReplaceAll(text, `COLLATE "C"`, "COLLATE "+exact[database.Kind])
	if !database.IsMySQL() {
		return strings.NewReplacer("serial PRIMARY", "integer PRIMARY", "greatest(", "max(").Replace(text)
	}
	return regexp.MustCompile(`ON CONFLICT \(.*?\) DO UPDATE SET`).ReplaceAllString(text, "ON DUPLICATE KEY UPDATE")
}

var commentStep = regexp.MustCompile(`(?m)^# +(sql|redis|flush)> (.*?)(?: => (.*))?$`)

// playComments runs the steps in a config file's comments, such as "# sql> SELECT n FROM t => 3". It drains the job
// before a step that has an expected result.
func playComments(t *testing.T, server *redistest.Server, database storetest.Database, text string) {
	db := database.Open(t)
	env := []string{cli.EnvDatabase + "=" + database.URL}
	file := clitest.WriteFile(t, "job.yaml", text)
	args := func(command string) []string {
		return slices.Concat([]string{"flush"}, strings.Fields(command), []string{"-f", file, "--redis", server.URL()})
	}

	var worker *clitest.Process
	isDrained := false
	for _, step := range commentStep.FindAllStringSubmatch(text, -1) {
		program, command, want := step[1], step[2], step[3]
		if want != "" && worker == nil {
			result := clitest.Call(t.Context(), t, env, args("migrate")...)
			require.Equal(t, result.Code, cli.ExitOK, result.Stderr)
			worker = clitest.Start(t, env, args("run")...)
			worker.WaitForLog("term began")
		}
		if want != "" && !isDrained {
			clitest.Call(t.Context(), t, env, args("drain --timeout 1m")...).Assert(t, cli.ExitOK, "is drained", "")
		}

		isDrained = want != ""
		var got string
		switch {
		case program == "redis":
			words := strings.Fields(command)
			for i := range words {
				words[i], _ = url.PathUnescape(words[i])
			}
			got = fmt.Sprint(server.Do(t, words...))
		case program == "flush":
			result := clitest.Call(t.Context(), t, env, args(command)...)
			if got = result.Stdout + result.Stderr; strings.Contains(got, want) {
				continue
			}
		case want == "":
			storetest.Exec(t, db, command)
		default:
			got = selectRows(t, db, command)
		}
		if want != "" {
			require.Equal(t, got, want, command, worker.Stderr())
		}
	}
	worker.Stop()
}

// selectRows returns the result of a query in the same format for all databases.
func selectRows(t *testing.T, db *sql.DB, query string) string {
	var lines []string
	for _, row := range queryCells(t, db, query) {
		words := make([]string, len(row))
		for i, cell := range row {
			if at, err := time.Parse(time.DateTime, cell.String); err == nil {
				cell.String = at.Format(time.RFC3339)
			}
			if words[i] = strings.TrimSuffix(cell.String, "T00:00:00Z"); !cell.Valid {
				words[i] = "NULL"
			}
		}
		lines = append(lines, strings.Join(words, " "))
	}
	return strings.Join(lines, "; ")
}
