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

// TestShapes flushes the layouts of real programs into tables such as theirs.
func TestShapes(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	for _, shape := range strings.Split(clitest.ReadFile(t, filepath.Join("testdata", "shapes.txt")), "\n== ")[1:] {
		name, text, _ := strings.Cut(shape, "\n")
		t.Run(name, func(t *testing.T) { playOnDatabases(t, "job: shape\nttl: 1h\nmax_parked: 100%\nmappings:\n"+text) })
	}
}

func TestExamples(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	files, err := filepath.Glob("../../../../examples/flush/*.yaml")
	require.NoError(t, err)
	require.GreaterOrEqual(t, len(files), 6)
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			r := clitest.Call(t.Context(), t, nil, "flush", "check", "-f", file)
			assert.Equal(t, r.Stderr, "")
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
	storetest.ForDatabases(t, kinds, func(t *testing.T, place storetest.Database) {
		server.Do(t, "FLUSHALL")
		playComments(t, server, place, translateSQL(place, text))
	})
}

// translateSQL rewrites the little of PostgreSQL's SQL that other databases spell differently.
func translateSQL(place storetest.Database, text string) string {
	if place.Kind == sqlfence.Postgres {
		return text
	}
	text = strings.NewReplacer("text[]", "text", "ARRAY(SELECT json_array_elements_text(:tags::json))", ":tags", "tags[2]", "replace(json_extract(tags, '$[1]'), '\"', '')").Replace(text)
	exact := map[sqlfence.Dialect]string{sqlfence.SQLite: "BINARY", sqlfence.MariaDB: "utf8mb4_nopad_bin", sqlfence.MySQL: "utf8mb4_0900_bin"}
	text = strings.ReplaceAll(text, `COLLATE "C"`, "COLLATE "+exact[place.Kind])
	if !place.IsMySQL() {
		return strings.NewReplacer("serial PRIMARY", "integer PRIMARY", "greatest(", "max(").Replace(text)
	}
	return regexp.MustCompile(`ON CONFLICT \(.*?\) DO UPDATE SET`).ReplaceAllString(text, "ON DUPLICATE KEY UPDATE")
}

var commentStep = regexp.MustCompile(`(?m)^# +(sql|redis|flush)> (.*?)(?: => (.*))?$`)

// playComments runs the commands in the comments of a file. It drains the job before a command that has a result.
func playComments(t *testing.T, server *redistest.Server, place storetest.Database, text string) {
	db, env := place.Open(t), []string{cli.EnvDatabase + "=" + place.URL}
	file := clitest.WriteFile(t, "job.yaml", text)
	args := func(command string) []string {
		return slices.Concat([]string{"flush"}, strings.Fields(command), []string{"-f", file, "--redis", server.URL()})
	}
	var worker *clitest.Process
	isDrained := false
	for _, step := range commentStep.FindAllStringSubmatch(text, -1) {
		program, command, want, got := step[1], step[2], step[3], ""
		if want != "" && worker == nil {
			r := clitest.Call(t.Context(), t, env, args("migrate")...)
			require.Equal(t, r.Code, cli.ExitOK, r.Stderr)
			worker = clitest.Start(t, env, args("run")...)
			worker.WaitForLog("term began")
		}
		if want != "" && !isDrained {
			clitest.Call(t.Context(), t, env, args("drain --timeout 1m")...).Assert(t, cli.ExitOK, "is drained", "")
		}
		switch isDrained = want != ""; {
		case program == "redis":
			words := strings.Fields(command)
			for i := range words {
				words[i], _ = url.PathUnescape(words[i])
			}
			got = fmt.Sprint(server.Do(t, words...))
		case program == "flush":
			r := clitest.Call(t.Context(), t, env, args(command)...)
			if got = r.Stdout + r.Stderr; strings.Contains(got, want) {
				continue
			}
		case want == "":
			storetest.Exec(t, db, command)
		default:
			got = selectRows(t, db, command)
		}
		if want != "" && got != want {
			t.Fatalf("%s\ngot  %s\nwant %s\n%s", command, got, want, worker.Stderr())
		}
	}
	worker.Stop()
}

// selectRows returns the result of a query in the same spelling for all databases.
func selectRows(t *testing.T, db *sql.DB, query string) string {
	found, err := db.QueryContext(t.Context(), query)
	require.NoError(t, err)
	defer func() { _ = found.Close() }()
	var lines []string
	for found.Next() {
		names, _ := found.Columns()
		cells, words := make([]any, len(names)), make([]string, len(names))
		for i := range cells {
			cells[i] = new(sql.NullString)
		}
		require.NoError(t, found.Scan(cells...))
		for i := range cells {
			cell := cells[i].(*sql.NullString)
			if at, err := time.Parse(time.DateTime, cell.String); err == nil {
				cell.String = at.Format(time.RFC3339)
			}
			if words[i] = strings.TrimSuffix(cell.String, "T00:00:00Z"); !cell.Valid {
				words[i] = "NULL"
			}
		}
		lines = append(lines, strings.Join(words, " "))
	}
	require.NoError(t, found.Err())
	return strings.Join(lines, "; ")
}
