package packaging_test

import (
	"bufio"
	"database/sql"
	"fmt"
	"io"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/binarytest"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/sqltest"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

// frameworksPage is run by TestFrameworks, and not by TestDocuments.
const frameworksPage = "docs/guides/frameworks.md"

// A recipe is a section of that page. Its code snippets are evaluated by the application in testdata/frameworks.
type recipe struct {
	name, language string
	needs          string   // a command that fails without the framework
	program        []string // the application
	key, table     string   // of article 7
	migrate        []string // code that creates the table
	count          string   // code that runs the page's first block for an id
	serialized     string   // code that stores a non-numeric value for article 9
	extraChecks    func(s *site, app *application)
}

var recipes = []recipe{{
	name: "django", language: "python", program: []string{"/usr/bin/python3", "-B", "app.py"},
	needs: "/usr/bin/python3 -c 'import django, django_redis, psycopg2'",
	key:   ":1:views:7", table: "blog_article",
	migrate: []string{`manage("makemigrations")`, `manage("migrate")`},
	count:   "count(%d)", serialized: `cache.set("views:9", "5", None)`,
	extraChecks: func(s *site, app *application) {
		app.assertEval(`cache.incr("views:7")`, "1") // the worker has left the key at 0
		app.assertEval(`cache.default_timeout`, "300")
		app.assertEval(`"No changes detected" in manage("makemigrations")`, "True")
		app.assertEval(`"lockkeeper_fence" in manage("inspectdb")`, "True")
		app.assertEval(`"lockkeeper" in manage("inspectdb", "blog_article")`, "False")
		s.assertKeepsTables(func() {
			app.mustEval(`manage("flush", "--no-input")`)
			s.assertQuery("SELECT count(*) FROM blog_article", "0")
			app.mustEval(`manage("migrate", "blog", "zero")`)
			app.mustEval(`manage("migrate")`)
		})
	},
}, {
	name: "rails", language: "ruby", program: []string{"/usr/bin/ruby", "app.rb"},
	needs: `/usr/bin/ruby -e 'gem "activerecord"; gem "redis"; gem "pg"'`,
	key:   "blog:views:7", table: "articles",
	migrate: []string{"connect", `ActiveRecord::Schema.define { create_table(:articles) { |t| t.bigint :views } }`},
	count:   "count(%d)", serialized: `Rails.cache.write("views:9", 5)`,
	extraChecks: func(s *site, app *application) {
		app.assertEval(`dump.include?('create_table "lockkeeper_fence"')`, "true")
		app.mustEval(s.code[1].text)
		app.assertEval(`dump.include?("lockkeeper")`, "false")
		s.assertKeepsTables(func() {
			app.mustEval(`load "./schema.rb"`)
			s.assertQuery("SELECT count(*) FROM articles", "0")
		})
	},
}, {
	name: "laravel", language: "php", program: []string{"/usr/bin/php", "app.php"},
	needs: "/usr/bin/php --ri redis && /usr/bin/php --ri pdo_pgsql && ls /usr/share/php/Illuminate/{Cache,Database,Redis}",
	key:   "laravel_database_laravel_cache:views:7", table: "articles",
	migrate: []string{`schema()->create('articles', function ($t) { $t->id(); $t->bigInteger('views'); })`},
	count:   "view(%d)", serialized: `Cache::put('views:9', 'five')`,
	extraChecks: func(s *site, app *application) {
		app.assertEval(`Cache::lock('report', 3600)->get()`, "true")
		s.assertLockHeld("laravel_database_laravel_cache:report")
		s.assertKeepsTables(func() {
			app.mustEval(fmt.Sprintf("schema(%q)->dropAllTables()", strings.TrimSpace(s.code[1].text)))
			s.assertQuery("SELECT to_regclass('articles') IS NULL", "true")
		})
		app.mustEval("schema()->dropAllTables()")
		s.assertQuery("SELECT to_regclass('lockkeeper_fence') IS NULL", "true")
	},
}}

// TestFrameworks follows each recipe with the framework's own cache client and migration tool.
func TestFrameworks(t *testing.T) {
	skipUnless(t)
	buildBinary(t)
	database := sqltest.Start(t, sqltest.Postgres)

	for _, r := range recipes {
		t.Run(r.name, func(t *testing.T) {
			t.Parallel()
			skipUnless(t, r.needs)
			r.follow(newSite(t, database, r.name, r.language))
		})
	}

	t.Run("spring config file", func(t *testing.T) {
		t.Parallel()
		s := newSite(t, database, "spring", "java")
		storetest.Exec(t, s.db, "CREATE TABLE article (id bigint PRIMARY KEY, views bigint)")
		storetest.Exec(t, s.db, "INSERT INTO article VALUES (7, 1000)")
		require.NoError(t, s.redis.Incr(t.Context(), "article-views:7").Err())

		s.startAndDrain()

		s.assertQuery("SELECT views FROM article", "1001")
	})
}

// buildBinary builds lockkeeper and sets binarytest.BinaryPath, unless it is already set.
func buildBinary(t *testing.T) {
	t.Helper()
	if os.Getenv(binarytest.BinaryPath) != "" {
		return
	}

	path := filepath.Join(t.TempDir(), "lockkeeper")
	builder := &user{t: t, dir: ".."}
	builder.run("CGO_ENABLED=0 go build -trimpath -buildvcs=false -ldflags='-s -w' -o " + path + " ./cmd/lockkeeper")
	t.Setenv(binarytest.BinaryPath, path)
}

func (r recipe) follow(s *site) {
	apps := []*application{s.start(r.program), s.start(r.program)}
	app := apps[0]
	for _, code := range r.migrate {
		app.mustEval(code)
	}
	storetest.Exec(s.T, s.db, "INSERT INTO "+r.table+" (id, views) VALUES (7, 1000), (8, 0), (9, 0)")

	app.mustEval(fmt.Sprintf(r.count, 7))
	keys, err := s.redis.Keys(s.Context(), "*").Result()
	require.NoError(s, err)
	require.SliceEqual(s, keys, []string{r.key})
	ttl, err := s.redis.TTL(s.Context(), r.key).Result()
	assert.NoError(s, err)
	assert.Equal(s, ttl, -1, "the counter must not expire")

	worker := s.startAndDrain()
	rounds := r.countDuringFlushes(s, apps)
	app.mustEval(r.serialized)
	s.flush("drain")

	wantViews := fmt.Sprintf("%d %d 0", 1001+rounds, rounds)
	s.assertQuery("SELECT string_agg(views::text, ' ' ORDER BY id) FROM "+r.table, wantViews)
	assert.Contains(s, s.flush("parked", "ls"), "views:9", "the non-numeric value must be parked")

	worker.Stop()
	r.extraChecks(s, app)
}

// countDuringFlushes lets all applications count articles 7 and 8, until the worker has written new
// views three times. It returns how often each article was counted.
func (r recipe) countDuringFlushes(s *site, apps []*application) (rounds int) {
	var counting sync.WaitGroup
	stop := make(chan struct{})
	counted := make([]int, len(apps))
	for i, app := range apps {
		counting.Go(func() {
			for {
				select {
				case <-stop:
					return
				case <-time.After(5 * time.Millisecond): // saves CPU time
				}
				for _, id := range []int{7, 8} {
					if _, err := app.eval(fmt.Sprintf(r.count, id)); err != nil {
						s.Error(err)
						return
					}
				}
				counted[i]++
			}
		})
	}

	func() {
		defer counting.Wait()
		defer close(stop)
		for range 3 {
			before := s.query("SELECT sum(views) FROM " + r.table)
			redistest.WaitFor(s, "the worker writes new views", func() bool {
				s.flush("drain")
				return s.Failed() || s.query("SELECT sum(views) FROM "+r.table) != before
			})
		}
	}()

	for _, n := range counted {
		rounds += n
	}
	return rounds
}

// A site has the servers and the files for one recipe.
type site struct {
	*testing.T
	dir, file string
	code      []block // the blocks in the framework's language
	env       []string
	redis     *redis.Client
	db        *sql.DB
}

func newSite(t *testing.T, database *sqltest.Server, name, language string) *site {
	t.Helper()
	s := &site{T: t, dir: t.TempDir()}
	for _, b := range blocksOf(t, frameworksPage) {
		if b.file == name+".yaml" {
			s.file = binarytest.WriteFile(t, b.file, b.text+"ttl: 1h\n") // keeps the lease on a busy host
		} else if b.language == language {
			s.code = append(s.code, b)
		}
	}
	require.NotEqual(t, s.file, "", frameworksPage+" must show "+name+".yaml")
	require.Greater(t, len(s.code), 0, frameworksPage+" must show code in "+language)
	require.NoError(t, os.CopyFS(s.dir, os.DirFS("testdata/frameworks")))
	require.NoError(t, os.WriteFile(filepath.Join(s.dir, "count"), []byte(s.code[0].text), 0o600))

	db, err := url.Parse(database.NewDatabase(t))
	require.NoError(t, err)
	s.db = storetest.Database{URL: db.String(), BinarySettings: true}.Open(t)

	server := redistest.Start(t)
	s.redis = redis.NewClient(&redis.Options{Addr: server.Addr(), DB: 1, ReadTimeout: waitTimeout})
	t.Cleanup(func() { _ = s.redis.Close() })

	s.env = []string{
		"LOCKKEEPER_REDIS=" + server.URL() + "/1", "REDIS_URL=" + server.URL() + "/1", "LOCKKEEPER_DATABASE=" + db.String(),
		"PGHOST=" + db.Hostname(), "PGPORT=" + db.Port(), "PGUSER=" + db.User.Username(), "PGDATABASE=" + db.Path[1:],
	}
	return s
}

// flush runs a command with the page's file.
func (s *site) flush(args ...string) string {
	s.Helper()
	args = slices.Concat([]string{"flush"}, args, []string{"-f", s.file})
	result := binarytest.RunCommand(s.T, binarytest.Command(s.T, s.env, args...))
	require.Equal(s, result.Code, 0, args, result)
	return result.Stdout
}

// assertLockHeld checks that a framework's lock excludes a command in database 0, as docs/operations/locks.md says.
func (s *site) assertLockHeld(key string) {
	s.Helper()
	args := []string{"run", "--redis", "redis://" + s.redis.Options().Addr, "--prefix", "", "--wait", "0", key, "--", "true"}
	const exitLockHeld = 75
	result := binarytest.RunCommand(s.T, binarytest.Command(s.T, nil, args...))
	result.Assert(s.T, exitLockHeld, "", "a holder that is not Lockkeeper")
}

// startAndDrain starts a worker, and waits until it has flushed all pending changes.
func (s *site) startAndDrain() *binarytest.Process {
	s.Helper()
	s.flush("migrate")
	worker := binarytest.Start(s.T, s.env, "flush", "run", "-f", s.file)
	worker.WaitForLog("term began")
	s.flush("drain")
	return worker
}

// query returns the one value of a query.
func (s *site) query(query string) string {
	s.Helper()
	return storetest.QueryValue[string](s.T, s.db, query)
}

func (s *site) assertQuery(query, want string) {
	s.Helper()
	assert.Equal(s, s.query(query), want, query)
}

// assertKeepsTables checks that the documented tables exist, and that tool leaves their rows unchanged.
func (s *site) assertKeepsTables(tool func()) {
	s.Helper()
	s.assertQuery("SELECT string_agg(tablename, ' ' ORDER BY tablename) FROM pg_tables WHERE tablename LIKE 'lockkeeper%'",
		"lockkeeper_fence lockkeeper_parked lockkeeper_taken")
	const rows = `SELECT string_agg(r, ' ' ORDER BY r) FROM (SELECT f::text FROM lockkeeper_fence f
		UNION SELECT p::text FROM lockkeeper_parked p UNION SELECT t::text FROM lockkeeper_taken t) AS all_rows (r)`
	before := s.query(rows)
	tool()
	s.assertQuery(rows, before)
}

// An application is a process that evaluates each line of input and prints the result. It exits on an error.
type application struct {
	t       *testing.T
	input   io.Writer
	output  *os.File
	results *bufio.Reader
}

func (s *site) start(program []string) *application {
	s.Helper()
	output, answer, err := os.Pipe()
	require.NoError(s, err)
	defer func() { _ = answer.Close() }() // the process has its own
	s.Cleanup(func() { _ = output.Close() })

	cmd := exec.Command(program[0], program[1:]...)
	cmd.Dir, cmd.Env, cmd.Stdout = s.dir, append(os.Environ(), s.env...), answer
	input, err := cmd.StdinPipe()
	require.NoError(s, err)
	binarytest.StartCommand(s.T, cmd)
	return &application{t: s.T, input: input, output: output, results: bufio.NewReader(output)}
}

func (a *application) eval(code string) (answer string, err error) {
	_ = a.output.SetReadDeadline(time.Now().Add(waitTimeout)) // a pipe can have a deadline
	if _, err = fmt.Fprintln(a.input, strings.TrimSpace(code)); err == nil {
		answer, err = a.results.ReadString('\n')
	}
	if err != nil {
		return "", fmt.Errorf("%s: %w", code, err)
	}
	return strings.TrimSpace(answer), nil
}

func (a *application) mustEval(code string) string {
	a.t.Helper()
	answer, err := a.eval(code)
	require.NoError(a.t, err)
	return answer
}

func (a *application) assertEval(code, want string) {
	a.t.Helper()
	assert.Equal(a.t, a.mustEval(code), want, code)
}
