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

// A recipe is a section of that page. The texts of code go to the application in testdata/frameworks.
type recipe struct {
	name, language string
	needs          string   // a command that fails without the framework
	program        []string // the application
	key, table     string   // of the article 7
	migrate        []string // code that makes the table
	count          string   // code that runs the page's first block for an id
	serialized     string   // code that stores something else than a number for the article 9
	more           func(s *site, app *application)
}

var recipes = []recipe{{
	name: "django", language: "python", program: []string{"/usr/bin/python3", "-B", "app.py"},
	needs: "/usr/bin/python3 -c 'import django, django_redis, psycopg2'",
	key:   ":1:views:7", table: "blog_article",
	migrate: []string{`manage("makemigrations")`, `manage("migrate")`},
	count:   "count(%d)", serialized: `cache.set("views:9", "5", None)`,
	more: func(s *site, app *application) {
		app.says(`cache.incr("views:7")`, "1") // the worker has left the key at 0
		app.says(`cache.default_timeout`, "300")
		app.says(`"No changes detected" in manage("makemigrations")`, "True")
		app.says(`"lockkeeper_fence" in manage("inspectdb")`, "True")
		app.says(`"lockkeeper" in manage("inspectdb", "blog_article")`, "False")
		s.keepsTables(func() {
			app.must(`manage("flush", "--no-input")`)
			s.has("SELECT count(*) FROM blog_article", "0")
			app.must(`manage("migrate", "blog", "zero")`)
			app.must(`manage("migrate")`)
		})
	},
}, {
	name: "rails", language: "ruby", program: []string{"/usr/bin/ruby", "app.rb"},
	needs: `/usr/bin/ruby -e 'gem "activerecord"; gem "redis"; gem "pg"'`,
	key:   "blog:views:7", table: "articles",
	migrate: []string{"connect", `ActiveRecord::Schema.define { create_table(:articles) { |t| t.bigint :views } }`},
	count:   "count(%d)", serialized: `Rails.cache.write("views:9", 5)`,
	more: func(s *site, app *application) {
		app.says(`dump.include?('create_table "lockkeeper_fence"')`, "true")
		app.must(s.code[1].text)
		app.says(`dump.include?("lockkeeper")`, "false")
		s.keepsTables(func() {
			app.must(`load "./schema.rb"`)
			s.has("SELECT count(*) FROM articles", "0")
		})
	},
}, {
	name: "laravel", language: "php", program: []string{"/usr/bin/php", "app.php"},
	needs: "/usr/bin/php --ri redis && /usr/bin/php --ri pdo_pgsql && ls /usr/share/php/Illuminate/{Cache,Database,Redis}",
	key:   "laravel_database_laravel_cache:views:7", table: "articles",
	migrate: []string{`schema()->create('articles', function ($t) { $t->id(); $t->bigInteger('views'); })`},
	count:   "view(%d)", serialized: `Cache::put('views:9', 'five')`,
	more: func(s *site, app *application) {
		app.says(`Cache::lock('report', 3600)->get()`, "true")
		s.findsHeld("laravel_database_laravel_cache:report")
		s.keepsTables(func() {
			app.must(fmt.Sprintf("schema(%q)->dropAllTables()", strings.TrimSpace(s.code[1].text)))
			s.has("SELECT to_regclass('articles') IS NULL", "true")
		})
		app.must("schema()->dropAllTables()")
		s.has("SELECT to_regclass('lockkeeper_fence') IS NULL", "true")
	},
}}

// TestFrameworks follows each recipe with the framework's own cache client and migration tool.
func TestFrameworks(t *testing.T) {
	need(t)
	if os.Getenv(binarytest.BinaryPath) == "" {
		path := filepath.Join(t.TempDir(), "lockkeeper")
		(&user{t: t, dir: ".."}).run("CGO_ENABLED=0 go build -trimpath -buildvcs=false -ldflags='-s -w' -o " + path + " ./cmd/lockkeeper")
		t.Setenv(binarytest.BinaryPath, path)
	}
	database := sqltest.Start(t, sqltest.Postgres)
	for _, r := range recipes {
		t.Run(r.name, func(t *testing.T) {
			t.Parallel()
			need(t, r.needs)
			r.follow(newSite(t, database, r.name, r.language))
		})
	}
	t.Run("the file for spring", func(t *testing.T) {
		t.Parallel()
		s := newSite(t, database, "spring", "java")
		storetest.Exec(t, s.db, "CREATE TABLE article (id bigint PRIMARY KEY, views bigint); INSERT INTO article VALUES (7, 1000)")
		require.NoError(t, s.redis.Incr(t.Context(), "views:7").Err())
		s.work()
		s.has("SELECT views FROM article", "1001")
	})
}

func (r recipe) follow(s *site) {
	apps := []*application{s.start(r.program), s.start(r.program)}
	app := apps[0]
	for _, code := range r.migrate {
		app.must(code)
	}
	storetest.Exec(s.T, s.db, "INSERT INTO "+r.table+" (id, views) VALUES (7, 1000), (8, 0), (9, 0)")
	app.must(fmt.Sprintf(r.count, 7))
	if keys, err := s.redis.Keys(s.Context(), "*").Result(); err != nil || !slices.Equal(keys, []string{r.key}) {
		s.Fatalf("Redis has the keys %q, want %q: %v", keys, r.key, err)
	}
	if ttl, err := s.redis.TTL(s.Context(), r.key).Result(); err != nil || ttl != -1 {
		s.Errorf("the counter has the TTL %v, want none: %v", ttl, err)
	}
	worker := s.work()

	rounds := r.countDuringFlushes(s, apps)
	app.must(r.serialized)
	s.flush("drain")
	s.has("SELECT string_agg(views::text, ' ' ORDER BY id) FROM "+r.table, fmt.Sprintf("%d %d 0", 1001+rounds, rounds))
	if parked := s.flush("parked", "ls"); !strings.Contains(parked, "views:9") {
		s.Errorf("the serialized value is not parked:\n%s", parked)
	}
	worker.Stop()
	r.more(s, app)
}

// countDuringFlushes lets all applications count the articles 7 and 8, until the worker has written new
// views three times. It returns how often each article was counted.
func (r recipe) countDuringFlushes(s *site, apps []*application) (rounds int) {
	var counting sync.WaitGroup
	stop, counted := make(chan struct{}), make([]int, len(apps))
	for i, app := range apps {
		counting.Go(func() {
			for {
				select {
				case <-stop:
					return
				case <-time.After(5 * time.Millisecond): // saves CPU time
				}
				for _, id := range []int{7, 8} {
					if _, err := app.do(fmt.Sprintf(r.count, id)); err != nil {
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
			before := s.sql("SELECT sum(views) FROM " + r.table)
			redistest.WaitFor(s, "the worker writes new views", func() bool {
				s.flush("drain")
				return s.Failed() || s.sql("SELECT sum(views) FROM "+r.table) != before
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
			s.file = binarytest.WriteFile(t, b.file, b.text+"ttl: 1h\n") // a busy machine must not end the worker's term
		} else if b.language == language {
			s.code = append(s.code, b)
		}
	}
	if s.file == "" || s.code == nil {
		t.Fatalf("%s lacks %s.yaml or a block of %s", frameworksPage, name, language)
	}
	require.NoError(t, os.CopyFS(s.dir, os.DirFS("testdata/frameworks")))
	require.NoError(t, os.WriteFile(filepath.Join(s.dir, "count"), []byte(s.code[0].text), 0o600))
	db, err := url.Parse(database.NewDatabase(t))
	require.NoError(t, err)
	s.db, _, err = storetest.OpenWithLongTimeouts(t.Context(), db.String())
	require.NoError(t, err)
	t.Cleanup(func() { _ = s.db.Close() })
	server := redistest.Start(t)
	s.redis = redis.NewClient(&redis.Options{Addr: server.Addr(), DB: 1, ReadTimeout: patience})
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
	result := binarytest.RunCommand(s.T, binarytest.Command(s.T, s.env, slices.Concat([]string{"flush"}, args, []string{"-f", s.file})...))
	if result.Code != 0 {
		s.Fatalf("flush %s: %+v", args, result)
	}
	return result.Stdout
}

// findsHeld checks that a framework's lock keeps out a command in database 0, as docs/operations/locks.md says.
func (s *site) findsHeld(key string) {
	s.Helper()
	args := []string{"run", "--redis", "redis://" + s.redis.Options().Addr, "--prefix", "", "--wait", "0", key, "--", "true"}
	binarytest.RunCommand(s.T, binarytest.Command(s.T, nil, args...)).Assert(s.T, 75, "", "a holder that is not Lockkeeper")
}

// work starts a worker, and waits until it has written what Redis has.
func (s *site) work() *binarytest.Process {
	s.Helper()
	s.flush("migrate")
	worker := binarytest.Start(s.T, s.env, "flush", "run", "-f", s.file)
	worker.WaitForLog("term began")
	s.flush("drain")
	return worker
}

// sql returns the one value of a query.
func (s *site) sql(query string) string {
	s.Helper()
	return storetest.QueryValue[string](s.T, s.db, query)
}

func (s *site) has(query, want string) {
	s.Helper()
	if got := s.sql(query); got != want {
		s.Errorf("%s returns\n%s\nwant\n%s", query, got, want)
	}
}

// keepsTables checks that Lockkeeper has the tables that the page names, and that a tool changes none of their rows.
func (s *site) keepsTables(tool func()) {
	s.Helper()
	s.has("SELECT string_agg(tablename, ' ' ORDER BY tablename) FROM pg_tables WHERE tablename LIKE 'lockkeeper%'",
		"lockkeeper_fence lockkeeper_parked lockkeeper_taken")
	const rows = `SELECT string_agg(r, ' ' ORDER BY r) FROM (SELECT f::text FROM lockkeeper_fence f
		UNION SELECT p::text FROM lockkeeper_parked p UNION SELECT t::text FROM lockkeeper_taken t) AS all_rows (r)`
	before := s.sql(rows)
	tool()
	s.has(rows, before)
}

// An application is a process that answers each line of code with one line. It ends at an error.
type application struct {
	t       *testing.T
	input   io.Writer
	output  *os.File
	answers *bufio.Reader
}

func (s *site) start(program []string) *application {
	s.Helper()
	output, answer, err := os.Pipe()
	if err != nil {
		s.Fatal(err)
	}
	defer func() { _ = answer.Close() }() // the process has its own
	s.Cleanup(func() { _ = output.Close() })
	cmd := exec.Command(program[0], program[1:]...)
	cmd.Dir, cmd.Env, cmd.Stdout = s.dir, append(os.Environ(), s.env...), answer
	input, err := cmd.StdinPipe()
	if err != nil {
		s.Fatal(err)
	}
	binarytest.StartCommand(s.T, cmd)
	return &application{s.T, input, output, bufio.NewReader(output)}
}

func (a *application) do(code string) (answer string, err error) {
	_ = a.output.SetReadDeadline(time.Now().Add(patience)) // a pipe can have a deadline
	if _, err = fmt.Fprintln(a.input, strings.TrimSpace(code)); err == nil {
		answer, err = a.answers.ReadString('\n')
	}
	if err != nil {
		return "", fmt.Errorf("%s: %w", code, err)
	}
	return strings.TrimSpace(answer), nil
}

func (a *application) must(code string) string {
	a.t.Helper()
	answer, err := a.do(code)
	require.NoError(a.t, err)
	return answer
}

func (a *application) says(code, want string) {
	a.t.Helper()
	assert.Equal(a.t, a.must(code), want, code)
}
