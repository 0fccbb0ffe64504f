package packaging_test

import (
	"database/sql"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/binarytest"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

// TestFlushRecipes runs mappings of the flush guide on each database, with the changes that the guide gives for it.
func TestFlushRecipes(t *testing.T) {
	skipUnless(t)
	buildBinary(t)

	for name, follow := range map[string]func(*recipeSite){
		"like rows and their count":   (*recipeSite).checkLikes,
		"daily views and their total": (*recipeSite).checkDailyViews,
		"latest message":              (*recipeSite).checkLatestMessage,
		"best score":                  (*recipeSite).checkBestScore,
		"entries that change shape":   (*recipeSite).checkRenamedFields,
	} {
		t.Run(name, func(t *testing.T) {
			storetest.ForDatabases(t, storetest.Kinds, func(t *testing.T, database storetest.Database) {
				follow(newRecipeSite(t, database))
			})
		})
	}
}

func (s *recipeSite) checkLikes() {
	const likes, counts = "SELECT 100 * post_id + user_id FROM likes ORDER BY 1", "SELECT likes FROM posts ORDER BY id"
	s.exec("CREATE TABLE posts (id BIGINT PRIMARY KEY, likes BIGINT NOT NULL)",
		"CREATE TABLE likes (post_id BIGINT, user_id BIGINT, PRIMARY KEY (post_id, user_id), FOREIGN KEY (post_id) REFERENCES posts (id))",
		"INSERT INTO posts VALUES (7, 2), (8, 1), (9, 0)",
		"INSERT INTO likes VALUES (7, 1), (7, 2), (8, 1)")
	s.createJob("likes", sectionMapping(s.t, "Likes"))
	s.createJob("counts", sectionMapping(s.t, "Like counts"))

	s.mustRun("lockkeeper flush load -f likes.yaml")
	s.serve("lockkeeper flush run -f likes.yaml counts.yaml", workerReady, 2)
	s.drain("likes", "counts")
	s.redis.Do(s.t, "SADD", "likes:7", "3", "4")
	s.redis.Do(s.t, "SREM", "likes:7", "1")
	s.redis.Do(s.t, "SREM", "likes:8", "1")
	s.redis.Do(s.t, "SADD", "likes:9", "1")
	s.drain("likes", "counts")

	assert.Equal(s.t, s.column(likes), "702 703 704 901")
	assert.Equal(s.t, s.column(counts), "3 0 1")
}

func (s *recipeSite) checkDailyViews() {
	const deletedPost = "9"
	s.exec("CREATE TABLE posts (id BIGINT PRIMARY KEY, views BIGINT NOT NULL)",
		"CREATE TABLE post_views (post_id BIGINT, day DATE, views BIGINT NOT NULL, PRIMARY KEY (post_id, day))",
		"INSERT INTO posts VALUES (7, 1000)")
	mapping := sectionMapping(s.t, "Daily views and their total")
	if s.isMySQL() {
		mapping = regexp.MustCompile("ON CONFLICT.*").ReplaceAllLiteralString(mapping, s.quoteGuide("ON DUPLICATE KEY"))
	}
	s.startJob("views", mapping)

	s.redis.Do(s.t, "HSET", "daily:2026-01-02", "7", "3", deletedPost, "1")
	s.drain("views")
	s.redis.Do(s.t, "HINCRBY", "daily:2026-01-02", "7", "2")
	s.redis.Do(s.t, "HINCRBY", "daily:2026-01-03", "7", "4")
	s.drain("views")

	assert.Equal(s.t, s.column("SELECT views FROM posts"), "1009")
	assert.Equal(s.t, s.column("SELECT views FROM post_views ORDER BY day"), "5 4")
}

func (s *recipeSite) checkLatestMessage() {
	timeType, stored := "TIMESTAMP(6)", "2026-01-02 18:00:00"
	mapping := sectionMapping(s.t, "Latest message or best score")
	switch {
	case s.isMySQL():
		timeType = "DATETIME(6)"
	case strings.HasPrefix(s.url, "sqlite:"):
		timeType, stored = "TEXT", "2026-01-02T18:00:00Z" // as text, this sorts after every time that the worker writes that day
		mapping = strings.Replace(mapping, "last_at <= :at", s.quoteGuide("julianday"), 1)
	}
	s.exec("CREATE TABLE chats (id BIGINT PRIMARY KEY, last_body TEXT, last_at "+timeType+")",
		"INSERT INTO chats VALUES (3, 'stored', '"+stored+"'), (4, NULL, NULL)")
	s.startJob("chats", mapping)

	const message = `{"chat": %d, "body": %q, "at": "2026-01-02T%sZ"}`
	s.redis.Do(s.t, "RPUSH", "messages",
		fmt.Sprintf(message, 3, "newest", "18:30:00.25"), fmt.Sprintf(message, 3, "late", "18:30:00"),
		fmt.Sprintf(message, 4, "first", "09:00:00"), fmt.Sprintf(message, 4, "tied", "09:00:00"))
	s.drain("chats")

	assert.Equal(s.t, s.column("SELECT last_body FROM chats ORDER BY id"), "newest tied")
}

func (s *recipeSite) checkBestScore() {
	s.exec("CREATE TABLE chats (id BIGINT PRIMARY KEY, last_body TEXT, best BIGINT)", "INSERT INTO chats (id) VALUES (3)")
	toScores := strings.NewReplacer(
		"last_at <= :at", s.quoteGuide("best <"), "last_at", "best", ":at", ":score", "at: {type: timestamp", "score: {type: int64")
	s.startJob("scores", toScores.Replace(sectionMapping(s.t, "Latest message or best score")))

	const game = `{"chat": 3, "body": %q, "score": %d}`
	s.redis.Do(s.t, "RPUSH", "messages",
		fmt.Sprintf(game, "low", 5), fmt.Sprintf(game, "best", 900), fmt.Sprintf(game, "tied", 900), fmt.Sprintf(game, "worse", 10))
	s.drain("scores")

	assert.Equal(s.t, s.column("SELECT last_body FROM chats WHERE best = 900"), "best")
}

// checkRenamedFields renames an optional field, and then a required one in a rolling deploy.
func (s *recipeSite) checkRenamedFields() {
	const renamedIP = `{"actor": "bob", "address": "192.0.2.2"}`
	s.exec("CREATE TABLE audit_log (actor TEXT, ip TEXT, entry TEXT)")
	s.startJob("audit", sectionMapping(s.t, "Queue entries that change shape"))

	s.redis.Do(s.t, "RPUSH", "audit", `{"actor": "ann", "ip": "192.0.2.1"}`, renamedIP)
	s.drain("audit")

	assert.Equal(s.t, s.column("SELECT entry FROM audit_log WHERE ip IS NULL"), renamedIP)

	s.redis.Do(s.t, "RPUSH", "audit", `{"actor_id": "cy"}`, `{"actor": "di"}`, `{"actor_id": "ed"}`)
	s.mustRun("lockkeeper flush drain -f audit.yaml")
	out, code := s.run("lockkeeper flush status --check -f audit.yaml")

	assert.Equal(s.t, code, 1, out)
	assert.Equal(s.t, s.column("SELECT actor FROM audit_log ORDER BY 1"), "ann bob di")

	s.stop()
	s.redis.Do(s.t, "RPUSH", "audit", `{"actor_id": "flo"}`)
	s.mustRun("sed -i 's/required: true/&, " + s.quoteGuide("field: actor_id") + "/' audit.yaml")
	s.serve("lockkeeper flush run -f audit.yaml", workerReady, 1)
	s.drain("audit")

	assert.Equal(s.t, s.column("SELECT actor FROM audit_log ORDER BY 1"), "ann bob cy di ed flo")
}

// A recipeSite has the binary, an empty Redis and an empty database.
type recipeSite struct {
	*shell
	folder string
	redis  *redistest.Server
	url    string
	db     *sql.DB
}

func newRecipeSite(t *testing.T, database storetest.Database) *recipeSite {
	t.Helper()
	s := &recipeSite{folder: t.TempDir(), redis: redistest.Start(t), url: database.URL, db: database.Open(t)}
	require.NoError(t, os.Symlink(os.Getenv(binarytest.BinaryPath), filepath.Join(s.folder, "lockkeeper")))
	s.shell = newShell(t, s.folder, []string{
		"PATH=" + s.folder + ":" + os.Getenv("PATH"), "LOCKKEEPER_REDIS=" + s.redis.URL(), "LOCKKEEPER_DATABASE=" + s.url,
	})
	t.Cleanup(s.stop)
	return s
}

func (s *recipeSite) isMySQL() bool {
	return strings.HasPrefix(s.url, "mysql:") || strings.HasPrefix(s.url, "mariadb:")
}

// quoteGuide returns the flush guide's inline code that starts with prefix.
func (s *recipeSite) quoteGuide(prefix string) string {
	s.t.Helper()
	page, err := os.ReadFile("../" + flushGuide)
	require.NoError(s.t, err)
	code := regexp.MustCompile("`" + regexp.QuoteMeta(prefix) + "[^`]*`").Find(page)
	require.NotEqual(s.t, len(code), 0, prefix)
	return strings.Trim(string(code), "`")
}

// createJob writes a job's config file, and creates Lockkeeper's tables.
func (s *recipeSite) createJob(job, mapping string) {
	s.t.Helper()
	file := "job: " + job + "\nttl: 1h\ninterval: 100ms\nmappings:\n" + mapping
	require.NoError(s.t, os.WriteFile(filepath.Join(s.folder, job+".yaml"), []byte(file), 0o600))
	s.mustRun("lockkeeper flush migrate -f " + job + ".yaml")
}

func (s *recipeSite) startJob(job, mapping string) {
	s.t.Helper()
	s.createJob(job, mapping)
	s.serve("lockkeeper flush run -f "+job+".yaml", workerReady, 1)
}

// drain waits for the jobs' pending changes, and requires the jobs to be healthy.
func (s *recipeSite) drain(jobs ...string) {
	s.t.Helper()
	for _, job := range jobs {
		s.waitFor(job+" is drained", func() bool {
			_, code := s.run("lockkeeper flush drain -f " + job + ".yaml") // fails until the job has a worker
			return code == 0
		})
		s.mustRun("lockkeeper flush status --check -f " + job + ".yaml")
	}
}

func (s *recipeSite) exec(statements ...string) {
	s.t.Helper()
	for _, statement := range statements {
		storetest.Exec(s.t, s.db, statement)
	}
}

// column returns the result of a single-column query, separated by spaces.
func (s *recipeSite) column(query string) string {
	s.t.Helper()
	rows, err := s.db.QueryContext(s.t.Context(), query)
	require.NoError(s.t, err)
	defer func() { _ = rows.Close() }()

	var values []string
	for rows.Next() {
		var value string
		require.NoError(s.t, rows.Scan(&value))
		values = append(values, value)
	}
	require.NoError(s.t, rows.Err())
	return strings.Join(values, " ")
}
