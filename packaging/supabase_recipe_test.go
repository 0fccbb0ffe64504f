package packaging_test

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/binarytest"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/sqltest"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

// These are how the recipe's two blocks start.
const (
	supabaseRecipe     = "-- Run this as postgres"
	supabaseTakeTables = "ALTER TABLE lockkeeper_taken ENABLE"
)

// The README's job meets each failure of a hosted database in turn, while the application keeps counting.
func TestSupabaseRecipe(t *testing.T) {
	buildBinary(t)
	redis := redistest.Start(t, redistest.Args("--appendonly", "yes"))
	server := sqltest.Start(t, sqltest.Postgres)
	proxy := sqltest.StartProxy(t, server)
	adminURL := server.NewDatabase(t)
	db := storetest.Database{URL: adminURL, BinarySettings: true}.Open(t)
	file := binarytest.WriteFile(t, "counters.yaml", findBlock(t, "README.md", "job: counters"))
	workerURL, err := url.Parse(proxy.URL(adminURL) + "&pooler=true")
	require.NoError(t, err)
	workerURL.User = url.User("flush")
	env := []string{"LOCKKEEPER_REDIS=" + redis.URL(), "LOCKKEEPER_DATABASE=" + workerURL.String()}
	flush := func(args ...string) binarytest.Result {
		return binarytest.RunCommand(t, binarytest.Command(t, env, slices.Concat([]string{"flush"}, args, []string{"-f", file})...))
	}

	const articles = 50
	rounds := 0
	countViews := func() {
		rounds++
		for id := 1; id <= articles; id++ {
			redis.Do(t, "INCRBY", fmt.Sprint("hits:", id), fmt.Sprint(id))
		}
	}
	isExact := func() bool {
		return storetest.QueryValue[int](t, db, fmt.Sprintf("SELECT count(*) FROM articles WHERE views = id * %d", rounds)) == articles
	}

	// The first block's last statement is the policy for the application's table, which is left for later.
	recipe := strings.TrimSpace(findBlock(t, "docs/reference/databases.md", supabaseRecipe))
	lastLine := strings.LastIndex(recipe, "\n")
	storetest.Exec(t, db, fmt.Sprintf(`CREATE ROLE anon; CREATE ROLE authenticated;
		CREATE TABLE articles (id bigint PRIMARY KEY, owner text, views bigint);
		INSERT INTO articles SELECT id, 'ann', 0 FROM generate_series(1, %d) AS id`, articles))
	storetest.Exec(t, db, flush("migrate", "--print").Stdout)
	storetest.Exec(t, db, recipe[:lastLine])
	storetest.Exec(t, db, findBlock(t, "docs/reference/databases.md", supabaseTakeTables))

	countViews()
	proxy.RejectLogins(true)
	worker := binarytest.Start(t, env, "flush", "run", "-f", file)
	worker.WaitForLog("waiting for the database")
	proxy.RejectLogins(false)
	redistest.WaitFor(t, "the first views are written", isExact)

	proxy.Fail(`UPDATE "articles"`, 9) // enough to split the batch down to single entries
	countViews()
	redistest.WaitFor(t, "the views are written despite the proxy's errors", isExact)
	assert.Equal(t, proxy.FailuresLeft(), 0)

	proxy.SwitchOver()
	countViews()
	redistest.WaitFor(t, "the views are written after the switchover", isExact)
	worker.AssertLogged(t, "the database is read-only")

	storetest.Exec(t, db, `CREATE POLICY owners ON articles USING (owner = current_setting('request.user', true));
		ALTER TABLE articles ENABLE ROW LEVEL SECURITY`)
	countViews()
	worker.WaitForLog("mapping paused; its changes are kept")
	countViews()
	redistest.WaitFor(t, "status names the cause", func() bool {
		return strings.Contains(flush("status").Stdout, "row-level security")
	})

	storetest.Exec(t, db, recipe[lastLine:])
	redistest.WaitFor(t, "the held views are written", isExact)
	redistest.WaitFor(t, "the job is healthy", func() bool { return flush("status", "--check").Code == 0 })
	worker.Stop()

	assert.True(t, isExact(), "each view must be written once")
	assert.Equal(t, storetest.QueryValue[int](t, db, "SELECT count(*) FROM lockkeeper_parked"), 0)
	assert.Equal(t, fmt.Sprint(redis.Do(t, "KEYS", "hits:*")), "[]")

	// A restore creates the tables anew, so the database's default privileges apply again, and undo the REVOKE:
	// https://www.postgresql.org/docs/current/sql-alterdefaultprivileges.html.
	const unprotected = "SELECT count(*) FROM pg_tables WHERE tablename LIKE 'lockkeeper%' AND NOT rowsecurity"
	assert.Equal(t, storetest.QueryValue[int](t, db, unprotected), 0, "row-level security must protect each table")
}

// findBlock returns the fenced block of a page that starts with prefix.
func findBlock(t *testing.T, page, prefix string) string {
	t.Helper()
	blocks := blocksOf(t, page)
	i := slices.IndexFunc(blocks, func(b block) bool { return strings.HasPrefix(b.text, prefix) })
	require.GreaterOrEqual(t, i, 0, page, prefix)
	return blocks[i].text
}
