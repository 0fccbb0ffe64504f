package worker_test

import (
	"log/slog"
	"net/url"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/sqltest"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

func TestProxyFailureParksOnlyAnEntryThatAlwaysCausesIt(t *testing.T) {
	t.Parallel()
	tests := []struct {
		name       string
		failures   int
		wantRows   string
		wantParked int
	}{
		{name: "outage", failures: 6, wantRows: "a;fatal;b"},
		{name: "crash", failures: 1000, wantRows: "a;b", wantParked: 1},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			server := sqltest.Shared(t, sqltest.Postgres)
			proxy := sqltest.StartProxy(t, server)
			database := storetest.Database{Kind: sqlfence.Postgres, URL: proxy.URL(server.NewDatabase(t)) + "&default_query_exec_mode=exec"}
			env := flushtest.NewEnvOn(t, database, flushtest.StartRedis(t), flush.Mapping{
				Keys: "events", Source: flush.Lists, Each: &flush.Each{Value: "json", Oldest: flush.Left}, Take: true,
				Table: "events", Write: flush.Insert, Columns: []flush.Column{{Name: "kind", Type: flush.Text}},
			})
			env.Exec("CREATE TABLE events (seq bigserial PRIMARY KEY, kind text)")
			env.Do("RPUSH", "events", `{"kind":"a"}`, `{"kind":"fatal"}`, `{"kind":"b"}`)
			proxy.Fail("fatal", tt.failures)

			env.RunPass()

			env.AssertRows("SELECT kind FROM events ORDER BY seq", tt.wantRows)
			env.AssertDirtyAndParked(0, tt.wantParked)
		})
	}
}

// useRole makes new workers connect as a role that may use all tables, but doesn't own them.
func useRole(t *testing.T, env *flushtest.Env) (role string) {
	t.Helper()
	address, err := url.Parse(env.Database.URL)
	require.NoError(t, err)
	role = "r" + address.Path[1:]
	env.Exec("CREATE ROLE "+role+" LOGIN", "GRANT ALL ON ALL TABLES IN SCHEMA public TO "+role)
	address.User = url.User(role)
	env.Sink = env.NewSink(storetest.Database{Kind: sqlfence.Postgres, URL: address.String()}.Open(t))
	return role
}

func TestHiddenTableKeepsItsEntries(t *testing.T) {
	t.Parallel()
	m := flushtest.ViewIncrements("views:{id}")
	m.NoRow = flush.NoRowDrop
	env := flushtest.NewEnvOn(t, storetest.NewDatabase(t, "PostgreSQL"), flushtest.StartRedis(t), m).CreatePosts()
	role := useRole(t, env)
	session := env.NewSession()
	env.Do("INCR", "views:1")
	env.RunPassWith(session)

	env.Exec("ALTER TABLE post ENABLE ROW LEVEL SECURITY")
	env.Do("INCRBY", "views:1", 10)
	assert.Equal(t, env.RunPassWith(session).Dropped, 0)
	env.AssertPauses("post")

	env.Exec("CREATE POLICY p ON post TO " + role + " USING (true)")
	env.Resume("post")
	env.PassUntilFlushed(session)
	env.WaitFor("the views are written", func() bool {
		env.RunPassWith(session)
		return flushtest.QueryText(t, env.DB, "SELECT views FROM post WHERE id = 1") == "111"
	})
}

// Two mappings spell the table's name differently. The second policy cancels each search, as its timeout would.
func TestAbandonedSearchForAVisibleRowIsLoggedOnce(t *testing.T) {
	t.Parallel()
	views := flushtest.ViewIncrements("views:{id}")
	views.NoRow = flush.NoRowDrop
	hits := flush.Mapping{
		Name: "hits", Keys: "hits:{id}", Source: flush.Strings, Take: true, Values: flushtest.Columns("id int64", "n int64"),
		NoRow: flush.NoRowDrop,
		SQL:   []string{"UPDATE public.post SET views = views + :n WHERE id = :id"},
	}
	env := flushtest.NewEnvOn(t, storetest.NewDatabase(t, "PostgreSQL"), flushtest.StartRedis(t), views, hits).CreatePosts()
	useRole(t, env)
	env.Exec("ALTER TABLE post ENABLE ROW LEVEL SECURITY", "CREATE POLICY p ON post USING (id = 1)")
	var log strings.Builder
	session := env.Begin(env.NewEngine(env.Conn, func(cfg *flush.Config) { cfg.Logger = slog.New(slog.NewTextHandler(&log, nil)) }))
	flushViewsOf := func(id string) {
		env.Do("MSET", "views:"+id, 1, "hits:"+id, 1)
		env.RunPassWith(session)
	}
	const warning = "whether row-level security hides"

	flushViewsOf("1")
	assert.Equal(t, strings.Count(log.String(), warning), 0, "the search has found a row")

	env.Exec(`CREATE FUNCTION is_visible() RETURNS bool LANGUAGE plpgsql AS $$BEGIN
		IF current_query() LIKE 'SELECT EXISTS (SELECT FROM %' THEN RAISE query_canceled; END IF; RETURN false; END$$`,
		"ALTER POLICY p ON post USING (is_visible())")
	flushViewsOf("2")
	flushViewsOf("3")
	assert.Equal(t, strings.Count(log.String(), warning), 1, log.String())
}

func TestHiddenOwnTablesAreNotMistakenForALoss(t *testing.T) {
	t.Parallel()
	for _, table := range []string{"lockkeeper_fence", "lockkeeper_taken"} {
		t.Run(table, func(t *testing.T) {
			m := flushtest.ViewIncrements("views:{id}")
			env := flushtest.NewEnvOn(t, storetest.NewDatabase(t, "PostgreSQL"), flushtest.StartRedis(t), m).CreatePosts()
			role := useRole(t, env)
			worker := env.StartWorker("a", env.Sink, nil)
			env.Do("INCR", "views:1")
			env.WaitForRows("SELECT views FROM post WHERE id = 1", "101")

			env.Exec("ALTER TABLE " + table + " ENABLE ROW LEVEL SECURITY")
			env.Do("INCR", "views:1")
			worker.WaitForLog("CREATE POLICY for_" + role + " ON " + table)

			env.Exec("CREATE POLICY p ON " + table + " USING (true)")
			env.WaitForRows("SELECT views FROM post WHERE id = 1", "102")
			assert.False(t, worker.Log.Contains("dropped"), "the tables are intact")
			env.AssertLosses()
		})
	}
}

func TestLoadRejectsAHiddenTable(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnvOn(t, storetest.NewDatabase(t, "PostgreSQL"), flushtest.StartRedis(t))
	useRole(t, env)
	env.Exec("INSERT INTO player (id, name, lockkeeper_version) VALUES (1, 'a', 1)", "ALTER TABLE player ENABLE ROW LEVEL SECURITY")

	_, err := env.NewEngine(env.Conn, nil).Load(t.Context(), env.Sink, flush.LoadOptions{})

	assert.ErrorContains(t, err, "row-level security")
}
