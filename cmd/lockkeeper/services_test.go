package main

import (
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/doctor"
	"github.com/lockkeeper/lockkeeper/internal/store"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/sqltest"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// A standIn is a real server with the restrictions of a service. It stands for a Redis or for a database.
type standIn struct {
	name string

	redis    redistest.Restrictions
	database func(t *testing.T) (pasted, direct string) // nil is SQLite

	follows     string   // the method of follow
	isPauseSafe bool     // a failover pause works, so the doctor advises one
	says        []string // in the doctor's report
	logs        []string // in the log of the worker
	isUnusable  bool
}

var withoutTracking = []string{"CLIENT TRACKING", "CONFIG"}

// standIns has the restrictions of these pages, as far as Lockkeeper meets them:
//
//   - https://docs.aws.amazon.com/AmazonElastiCache/latest/dg/SupportedCommands.html
//   - https://cloud.google.com/memorystore/docs/redis/product-constraints
//   - https://redis.io/docs/latest/operate/rs/references/compatibility/commands/server/
//   - https://neon.com/docs/connect/connection-pooling
//   - https://supabase.com/docs/guides/database/connecting-to-postgres
//
// What a service hides of INFO is assumed, or from reports of its users.
var standIns = []standIn{
	{name: "ElastiCache", redis: redistest.Restrictions{TLS: true, Refused: []string{"CONFIG"}}, follows: "tracking", isPauseSafe: true},
	{name: "ElastiCache Serverless", redis: redistest.Restrictions{
		TLS: true, HasSlots: true, NeedsScriptKey: true, Refused: slices.Concat(withoutTracking, []string{"WAIT", "PSUBSCRIBE", "SLOWLOG"}),
		RefusedInScripts: []string{"INFO"}, HiddenInfo: slices.Concat(redistest.ReplicationInfo, []string{"run_id", "maxmemory_policy", "aof_enabled"}),
	}, follows: "scan", says: []string{"a failover pause does not work on this server"}, logs: []string{"can't read the Redis eviction policy"}},
	{name: "scripts without TIME", redis: redistest.Restrictions{RefusedInScripts: []string{"TIME"}}, isUnusable: true, says: []string{"could not acquire a test lock"}},
	{name: "Memorystore", redis: redistest.Restrictions{Refused: []string{"CLIENT", "COMMAND", "CONFIG", "ACL"}}, follows: "scan", isPauseSafe: true},
	{name: "Azure Cache for Redis", redis: redistest.Restrictions{TLS: true, Refused: []string{"CONFIG"}, HiddenInfo: redistest.ReplicationInfo},
		follows: "tracking", isPauseSafe: true, says: []string{"does not report its replicas"}, logs: []string{"does not report its replicas", "(master_replid)"}},
	{name: "Redis Cloud", redis: redistest.Restrictions{Refused: []string{"CONFIG SET"}, RefusedInScripts: []string{"INFO"}},
		follows: "tracking", says: []string{"a failover pause does not work on this server"}, logs: []string{"hides some INFO fields"}},
	{name: "Azure Managed Redis", redis: redistest.Restrictions{TLS: true, HasSlots: true, Refused: []string{"CONFIG SET"}, RefusedInScripts: []string{"INFO"}},
		follows: "scan", says: []string{"can't subscribe on each"}},
	{name: "Upstash", redis: redistest.Restrictions{TLS: true, Refused: withoutTracking, HiddenInfo: slices.Concat(redistest.ReplicationInfo, []string{"run_id"})},
		follows: "scan", says: []string{"a failover pause does not work on this server"}, logs: []string{"(run_id)"}},
	{name: "Heroku", redis: redistest.Restrictions{TLS: true, Refused: []string{"CONFIG"}, MaxConnections: 20}, follows: "tracking", isPauseSafe: true},

	{name: "Neon", database: postgresWithChannelBinding, follows: "tracking", isPauseSafe: true},
	{name: "Neon, pooled", database: pooledPostgres("?schema=public"), follows: "tracking", isPauseSafe: true,
		says: []string{"SET idle_in_transaction_session_timeout"}, logs: []string{"a pooler drops the session timeouts"}},
	{name: "Supabase, pooled", database: pooledPostgres("?supa=base-pooler.x", sqltest.IgnoresSettings), follows: "tracking", isPauseSafe: true,
		says: []string{"SET idle_in_transaction_session_timeout"}, logs: []string{"a pooler drops the session timeouts"}},
	{name: "Cloud SQL", database: postgresAtASocket, follows: "tracking", isPauseSafe: true},
	{name: "Aiven for MySQL", database: mysqlOnlyWithTLS, follows: "tracking", isPauseSafe: true},
}

func postgresWithChannelBinding(t *testing.T) (pasted, direct string) {
	server := sqltest.Start(t, sqltest.Postgres, sqltest.TLS())
	direct = server.NewDatabase(t)
	require.NoError(t, server.Exec(t.Context(), "", "CREATE ROLE guarded SUPERUSER LOGIN PASSWORD 'pw'"))
	return "postgresql://guarded:pw@" + server.Addr() + pathOf(t, direct) + "?sslmode=require&channel_binding=require", direct
}

func pooledPostgres(options string, settings ...string) func(t *testing.T) (pasted, direct string) {
	return func(t *testing.T) (pasted, direct string) {
		server := sqltest.Shared(t, sqltest.Postgres)
		direct = server.NewDatabase(t)
		return "postgresql://lockkeeper@" + sqltest.StartPooler(t, server, settings...) + pathOf(t, direct) + options, direct
	}
}

func postgresAtASocket(t *testing.T) (pasted, direct string) {
	server := sqltest.Start(t, sqltest.Postgres, sqltest.Socket())
	direct = server.NewDatabase(t)
	return fmt.Sprintf("postgresql+psycopg2://lockkeeper@%s?host=%s&port=%d", pathOf(t, direct), server.SocketFolder(), server.Port()), direct
}

func mysqlOnlyWithTLS(t *testing.T) (pasted, direct string) {
	server := sqltest.Start(t, sqltest.MariaDB, sqltest.TLS())
	plain := server.NewDatabase(t)
	err := server.Exec(t.Context(), "", "SET GLOBAL sql_mode = 'ANSI', GLOBAL max_allowed_packet = 1048576, GLOBAL require_secure_transport = 1")
	require.NoError(t, err)
	return strings.Replace(plain, "mariadb:", "mysql:", 1) + "?ssl-mode=REQUIRED", plain + "?tls=skip-verify"
}

func pathOf(t *testing.T, text string) string {
	u, err := url.Parse(text)
	require.NoError(t, err)
	return u.Path
}

// startRedis returns the URL of the stand-in, and the server behind it.
func (s *standIn) startRedis(t *testing.T) (string, *redistest.Server) {
	var server *redistest.Server
	saves := redistest.Args("--save", "3600 1")
	if s.redis.HasSlots {
		server = redistest.StartCluster(t, 1, 0, saves)[0]
	} else {
		server = redistest.Start(t, saves)
	}
	address := s.redis.Service().Start(t, server) + "?read_timeout=1m"
	if s.redis.TLS {
		return "rediss://" + address + "&skip_verify=true", server
	}
	return "redis://" + address, server
}

// readmeFile returns the README's YAML that begins with a word.
func readmeFile(t *testing.T, word string) string {
	block := regexp.MustCompile("(?s)```yaml\n(" + word + ":.*?)```").FindStringSubmatch(clitest.ReadFile(t, "../../README.md"))
	if block == nil {
		t.Fatalf("the README has no file with %s", word)
	}
	return block[1]
}

// A rental is a started stand-in.
type rental struct {
	*standIn
	server         *redistest.Server
	env            []string
	directDatabase string
}

// TestServices runs the README's lock, schedule and flush, and the doctor, on each stand-in.
func TestServices(t *testing.T) {
	testcost.Bulk(t)
	testcost.Long(t, "the stand-ins for services")
	t.Parallel()
	for _, s := range standIns {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			redisURL, server := s.startRedis(t)
			pasted := "sqlite:" + filepath.Join(t.TempDir(), "blog.db")
			direct := pasted
			if s.database != nil {
				pasted, direct = s.database(t)
			}
			r := rental{&s, server, []string{"LOCKKEEPER_REDIS=" + redisURL, cli.EnvDatabase + "=" + pasted}, direct}
			if s.isUnusable {
				r.diagnose(t, cli.ExitFailed)
				return
			}
			r.flushExactly(t)
			clitest.RunWithEnv(t, r.env, "run", "nightly-report", "--", "echo", "reporting").Assert(t, cli.ExitOK, "reporting", "")
			r.runSchedule(t)
		})
	}
}

// diagnose runs the doctor, which has to leave no key, and returns all texts of its report.
func (r *rental) diagnose(t *testing.T, code int, args ...string) string {
	t.Helper()
	before := r.server.Do(t, "DBSIZE")
	result := clitest.RunWithEnv(t, r.env, append([]string{"doctor", "--json"}, args...)...)
	result.Assert(t, code, "", "")
	var report doctor.Report
	require.NoError(t, json.Unmarshal([]byte(result.Stdout), &report))
	if after := r.server.Do(t, "DBSIZE"); after != before {
		t.Errorf("the doctor has left keys: %q", r.server.Do(t, "KEYS", "*"))
	}
	said := fmt.Sprint(report.Findings)
	for _, text := range r.says {
		if (code == cli.ExitOK || r.isUnusable) && !strings.Contains(said, text) {
			t.Errorf("the doctor does not say %q: %s", text, result.Stdout)
		}
	}
	return said
}

const followedMapping = `  - {keys: "likes:{id}", source: string, follow: true, take: true, table: likes, create: true, key: {id: int64}, columns: {n: {type: int64, merge: add}}}
`

// flushExactly runs the README's flush with one more mapping, which follows, and compares the worker with the doctor.
func (r *rental) flushExactly(t *testing.T) {
	db, _, err := store.Open(t.Context(), r.directDatabase)
	require.NoError(t, err)
	defer db.Close()
	storetest.Exec(t, db, "CREATE TABLE articles (id INTEGER PRIMARY KEY, views INTEGER)")
	storetest.Exec(t, db, "INSERT INTO articles VALUES (7, 0), (8, 1000)")
	file := clitest.WriteFile(t, "counters.yaml", readmeFile(t, "job")+followedMapping)
	clitest.RunWithEnv(t, r.env, "flush", "migrate", "-f", file).Assert(t, cli.ExitOK, "", "")

	said := r.diagnose(t, cli.ExitOK, "-f", file)
	assert.Equal(t, strings.Contains(said, "give all clients --failover-pause"), r.isPauseSafe, "the doctor should advise a pause", said)
	if !r.isPauseSafe {
		r.diagnose(t, cli.ExitFailed, "--failover-pause", "1m")
	}
	advised, logged := "change capture would use "+r.follows, "method="+r.follows
	if r.follows == "scan" {
		advised, logged = "would scan", "falling back to scans"
	}
	if !strings.Contains(said, advised) {
		t.Errorf("the doctor does not say %q: %s", advised, said)
	}

	worker := clitest.Start(t, r.env, "flush", "run", "-f", file)
	worker.WaitForLog(logged)
	for range 2 {
		for range 25 {
			for _, key := range []string{"views:7", "views:8", "likes:7"} {
				r.server.Do(t, "INCR", key)
			}
		}
		clitest.RunWithEnv(t, r.env, "flush", "drain", "-f", file, "--timeout", "2m").Assert(t, cli.ExitOK, "", "")
	}
	worker.Stop()
	for query, want := range map[string]int{"views FROM articles WHERE id = 7": 50, "views FROM articles WHERE id = 8": 1050, "n FROM likes": 50} {
		assert.Equal(t, storetest.QueryValue[int](t, db, "SELECT "+query), want, query)
	}
	for _, text := range r.logs {
		worker.AssertLogged(t, text)
	}
}

func (r *rental) runSchedule(t *testing.T) {
	cmd := clitest.Command(t, r.env, "schedule", "run", "-f", clitest.WriteFile(t, "chores.yaml", strings.Replace(readmeFile(t, "schedule"), "10s", "1s", 1)))
	output := filepath.Join(t.TempDir(), "output")
	file, err := os.Create(output)
	require.NoError(t, err)
	defer file.Close()
	cmd.Stdout = file
	schedule := clitest.StartCommand(t, cmd)
	redistest.WaitFor(t, "the job prints", func() bool { return strings.Contains(clitest.ReadFile(t, output)+schedule.Stderr(), "hello from ") })
	schedule.Stop()
}
