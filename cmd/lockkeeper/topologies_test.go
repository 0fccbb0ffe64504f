package main

import (
	"encoding/json"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

// A deployment is several Redis servers that fail over.
type deployment struct {
	t      *testing.T
	url    string
	env    []string // the rest of what it takes to connect
	client redis.UniversalClient
	fail   func() // ends the primary of the lock report
	calm   func() // keeps the servers from another failover, which a busy machine can cause
}

// TestTopologies: every command works with Sentinel and with a cluster, and a held lock survives the end
// of its primary.
func TestTopologies(t *testing.T) {
	t.Parallel()
	t.Run("Sentinel", func(t *testing.T) {
		t.Parallel()
		s := redistest.StartSentinel(t, redistest.TLS(), redistest.Args("--requirepass", "secret"))
		client := redis.NewFailoverClient(&redis.FailoverOptions{
			MasterName: s.Name, SentinelAddrs: s.Addrs(), Password: "secret", SentinelPassword: "secret", TLSConfig: s.Servers[0].TLSConfig(),
		})
		defer client.Close()
		d := &deployment{
			t: t, url: "rediss-sentinel://" + strings.Join(s.Addrs(), ",") + "/" + s.Name,
			env: []string{
				"LOCKKEEPER_REDIS_CA_FILE=" + setting(t, s.Servers[0], "tls-ca-cert-file"),
				"LOCKKEEPER_REDIS_PASSWORD=secret\n", "LOCKKEEPER_REDIS_SENTINEL_PASSWORD=secret\n",
			},
			client: client,
			fail: func() {
				s.Primary().Kill()
				s.Sentinels[0].Do(t, "SENTINEL", "FAILOVER", s.Name)
			},
			calm: func() {
				for _, sentinel := range s.Sentinels {
					sentinel.Do(t, "SENTINEL", "SET", s.Name, "down-after-milliseconds", "60000")
				}
			},
		}
		d.calm()
		d.refusals(s.Servers[0].Addr(), s.Sentinels[0].Addr())
		for _, sentinel := range s.Sentinels { // the rights that docs/operations/redis-acl.md lists
			sentinel.Do(t, strings.Fields("ACL SETUSER locks on >secret resetchannels &* -@all "+
				"+hello +ping +subscribe +sentinel|get-master-addr-by-name +sentinel|sentinels +sentinel|master +sentinel|ckquorum")...)
		}
		d.env = append(d.env, "LOCKKEEPER_REDIS_SENTINEL_USER=locks")
		d.everyCommand()
		s.Primary().Kill()
		d.run("ls").Assert(t, cli.ExitUnavailable, "", "; the primary is not responding; a failover may be in progress\n")
		for _, sentinel := range s.Sentinels {
			sentinel.Kill()
		}
		d.run("ls").Assert(t, cli.ExitUnavailable, "", "; none of the Sentinels responded\n")
	})
	t.Run("Cluster", func(t *testing.T) {
		t.Parallel()
		c := redistest.StartFailoverCluster(t)
		client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: c.Addrs()})
		defer client.Close()
		d := &deployment{t: t, url: "redis-cluster://" + strings.Join(c.Addrs()[:2], ","), client: client}
		clitest.Run(t, "ls", "--redis", "redis://"+c.Addrs()[0]).Assert(t, cli.ExitOK, "", "only some of the keys")
		var killed *redistest.Server
		var log *clitest.Process
		setNodeTimeout := func(ms string) {
			for _, node := range c.Servers {
				if node != killed {
					node.Do(t, "CONFIG", "SET", "cluster-node-timeout", ms)
				}
			}
		}
		setNodeTimeout("60000")
		d.fail = func() {
			log = d.busySchedule()
			killed = c.Primary("lockkeeper:report")
			killed.Kill()
			setNodeTimeout("1000")
		}
		d.calm = func() {
			setNodeTimeout("60000")
			// A failover lasts longer than the node timeout, while the other nodes answer.
			log.WaitForLog("Redis answers again")
			_, after, _ := strings.Cut(log.Stderr(), " after=")
			after, _, _ = strings.Cut(after, "\n")
			if lasted, err := time.ParseDuration(after); err != nil || lasted < time.Second/2 {
				t.Errorf("the log has a failover as several outages, the first one of %s: %v", lasted, err)
			}
			log.SignalAndWait(syscall.SIGTERM)
		}
		d.everyCommand()
	})
}

// A cluster of Valkey 9 can have numbered databases (topics/cluster-spec in valkey-io/valkey-doc). Other clusters
// refuse the number. LOCKKEEPER_REDIS_SERVER decides which of the two this test sees.
func TestClusterWithADatabaseNumber(t *testing.T) {
	t.Parallel()
	redistest.SkipFailoverIfShort(t)
	withNumber := func(url, number string) string { return strings.Replace(url, "?", "/"+number+"?", 1) }
	if len(redistest.Start(t).Do(t, "CONFIG", "GET", "cluster-databases").([]any)) == 0 {
		url := withNumber(clitest.ClusterURL(redistest.StartCluster(t, 1, 0)...), "1")
		clitest.Run(t, "run", "--redis", url, "x", "--", "true").Assert(t, cli.ExitUnavailable, "", "this cluster supports only database 0")
		return
	}
	nodes := redistest.StartCluster(t, 2, 0, redistest.Args("--cluster-databases", "2"))
	url := clitest.ClusterURL(nodes...)
	clitest.Run(t, "run", "--redis", withNumber(url, "2"), "x", "--", "true").Assert(t, cli.ExitUnavailable, "", "cluster-databases")
	clitest.Run(t, "run", "--redis", withNumber(url, "1"), "--min-hold", "1h", "x", "--", "true").Assert(t, cli.ExitOK, "", "")
	clitest.Run(t, "run", "--redis", withNumber(url, "1"), "--wait", "0", "x", "--", "true").Assert(t, cli.ExitTimeout, "", "is held by")
	clitest.Run(t, "run", "--redis", url, "--wait", "0", "x", "--", "true").Assert(t, cli.ExitOK, "", "")

	database := filepath.Join(t.TempDir(), "views.db")
	file := clitest.WriteFile(t, "views.yaml", "job: views\ndatabase: sqlite:"+database+`
mappings:
  - {keys: "views:{id}", source: string, follow: true, table: views, create: true, key: {id: int64}, columns: {n: int64}}
`)
	clitest.Run(t, "flush", "migrate", "-f", file).Assert(t, cli.ExitOK, "", "")
	worker := clitest.Start(t, nil, "flush", "run", "-f", file, "--redis", withNumber(url, "1"))
	for number, value := range []int{1000, 1} {
		rdb := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{nodes[0].Addr()}, NewClient: func(o *redis.Options) *redis.Client {
			o.DB = number
			return redis.NewClient(o)
		}})
		defer rdb.Close()
		for id := range 20 {
			require.NoError(t, rdb.Set(t.Context(), "views:"+strconv.Itoa(id), value, 0).Err())
		}
	}
	db := clitest.OpenDatabase(t, database)
	redistest.WaitFor(t, "the rows have the values of database 1", func() bool {
		return storetest.QueryValue[int](t, db, "SELECT coalesce(sum(n), 0) FROM views") == 20
	})
	worker.Stop()
}

// setting returns a setting of a server.
func setting(t *testing.T, s *redistest.Server, name string) string {
	t.Helper()
	return s.Do(t, "CONFIG", "GET", name).([]any)[1].(string)
}

// refusals: what the Sentinels refuse is told as theirs, with the remedy.
func (d *deployment) refusals(server, sentinel string) {
	d.t.Helper()
	clitest.RunWithEnv(d.t, d.env[:2], "--redis", d.url, "ls").Assert(d.t, cli.ExitUnavailable, "", "rejected the request: NOAUTH Authentication required.; Sentinels have their own credentials: check LOCKKEEPER_REDIS_SENTINEL_PASSWORD")
	file := clitest.WriteFile(d.t, "players.yaml", "job: players\ndatabase: sqlite:"+filepath.Join(d.t.TempDir(), "players.db")+`
mappings:
  - {keys: "{{players}}:{id}", table: player, create: true, key: {id: int64}, columns: {points: int64}}
`)
	for url, want := range map[string]string{
		d.url + "2":                             "monitors no primary named lockkeeper2; it monitors lockkeeper\n",
		"rediss-sentinel://" + server + "/main": server + " is a Redis server, not a Sentinel: use --redis rediss://" + server + "\n",
		"rediss-cluster://" + sentinel:          sentinel + " is a Sentinel: use --redis rediss-sentinel://" + sentinel + "/lockkeeper\n",
	} {
		for _, command := range []string{"run x -- true", "ls", "doctor", "flush run --migrate -f " + file} {
			r := clitest.RunWithEnv(d.t, d.env, append([]string{"--redis", url}, strings.Fields(command)...)...)
			if r.Assert(d.t, cli.ExitUnavailable, "", want); strings.Count(r.Stderr, "\n") != 1 {
				d.t.Errorf("%s says more than that: %s", command, r.Stderr)
			}
		}
	}
}

func (d *deployment) run(args ...string) clitest.Result {
	d.t.Helper()
	return clitest.RunWithEnv(d.t, d.env, append([]string{"--redis", d.url}, args...)...)
}

func (d *deployment) start(args ...string) *clitest.Process {
	d.t.Helper()
	return clitest.Start(d.t, d.env, append([]string{"--redis", d.url}, args...)...)
}

// busySchedule starts a schedule that sends requests to all nodes of a cluster.
func (d *deployment) busySchedule() *clitest.Process {
	d.t.Helper()
	jobs := "schedule: busy\njobs:\n"
	for _, name := range strings.Fields("a b c d e f") {
		jobs += "  - {name: " + name + ", every: 1s, run: [\"true\"]}\n"
	}
	process := d.start("--prefix", "busy", "schedule", "run", "-f", clitest.WriteFile(d.t, "busy.yaml", jobs))
	process.WaitForLog("started")
	return process
}

func (d *deployment) everyCommand() {
	done := filepath.Join(d.t.TempDir(), "done")
	held := d.start("run", "report", "--", "sh", "-c", "until [ -e "+done+" ]; do sleep 0.1; done")
	d.locks()
	next := d.start("run", "report", "--", "true")
	next.WaitForLog("waiting for")
	d.fail()
	redistest.WaitFor(d.t, "another server has the lock", func() bool {
		time.Sleep(100 * time.Millisecond) // the servers need the CPU
		return strings.Contains(d.run("ls").Stdout, "report")
	})
	d.calm()
	demo := d.demo()
	d.schedule()
	d.flush()
	d.overview()
	d.run("bench", "--duration", "2s", "--leases", "20", "--goroutines", "4", "--json").Assert(d.t, cli.ExitOK, `"complete": true`, "")
	r := d.run("doctor")
	r.Assert(d.t, cli.ExitOK, "topology: ", "")
	assert.NotContains(d.t, r.Stdout, "waits too long", "the timeouts of the program are too long")
	require.NoError(d.t, os.WriteFile(done, nil, 0o600))
	if code := held.WaitForExit(); code != cli.ExitOK {
		d.t.Errorf("the command under the lock ended with %d", code)
	}
	if code := next.WaitForExit(); code != cli.ExitOK {
		d.t.Errorf("the next one ended with %d", code)
	}
	assert.Equal(d.t, demo.WaitForExit(), cli.ExitOK)
}

// demo starts the demo, which goes on while other commands run, and looks at its page.
func (d *deployment) demo() *clitest.Process {
	d.t.Helper()
	demo := d.start("demo", "--seconds", "8", "--rate", "50", "--serve", "--json") // with --json, the log has the progress
	demo.WaitForLog("Dashboard: ")
	redistest.WaitFor(d.t, "the page shows a worker", func() bool { return strings.Contains(d.read(demo.Stderr()), "worker-") })
	return demo
}

// read returns the web page whose address a process has printed.
func (d *deployment) read(printed string) string {
	d.t.Helper()
	answer, err := http.Get(regexp.MustCompile(`http://\S+`).FindString(printed) + "/")
	require.NoError(d.t, err)
	defer func() { _ = answer.Body.Close() }()
	html, err := io.ReadAll(answer.Body)
	require.NoError(d.t, err)
	return string(html)
}

// overview finds everything on all servers, in the terminal and over HTTP.
func (d *deployment) overview() {
	t := d.t
	page := d.start("serve", "--listen", "127.0.0.1:0")
	page.WaitForLog("serve: started")
	html := d.read(page.Stderr())
	status := d.run("status").Stdout
	for _, name := range []string{"nightly/report", "players"} {
		assert.Contains(t, status, name)
		assert.Contains(t, html, name)
	}
}

func (d *deployment) locks() {
	t := d.t
	redistest.WaitFor(t, "the lock is listed", func() bool { return strings.Contains(d.run("ls").Stdout, "report") })
	d.run("show", "report").Assert(t, cli.ExitOK, "report", "")
	watch := clitest.Command(t, d.env, "--redis", d.url, "watch")
	lines := clitest.ReadLines(t, watch.StdoutPipe)
	watching := clitest.StartCommand(t, watch)
	lines.WaitForLine("report")
	stuck := d.start("run", "stuck", "--ttl", "10s", "--", "sleep", "600")
	lines.WaitForLine("stuck")
	var locks []struct {
		Holder struct{ Fence string }
	}
	if err := json.Unmarshal([]byte(d.run("ls", "stuck", "--json").Stdout), &locks); err != nil || len(locks) != 1 {
		t.Fatalf("ls --json: %v, %+v", err, locks)
	}
	d.run("break", "stuck", "--fence", locks[0].Holder.Fence).Assert(t, cli.ExitOK, "", "")
	if code := stuck.WaitForExit(); code != cli.ExitLost {
		t.Errorf("the command whose lock was broken ended with %d", code)
	}
	lines.WaitForLine("stuck")
	watching.SignalAndWait(syscall.SIGINT)
}

func (d *deployment) schedule() {
	t := d.t
	out := filepath.Join(t.TempDir(), "out")
	file := clitest.WriteFile(t, "nightly.yaml", "schedule: nightly\njobs:\n  - {name: report, every: 24h, shell: 'echo done >> "+out+"'}\n")
	runs := d.start("schedule", "run", "-f", file)
	redistest.WaitFor(t, "the process of the schedule is known", func() bool {
		return strings.Contains(d.run("schedule", "ls", "-f", file).Stdout, "1 process")
	})
	for _, verb := range []string{"check", "pause", "resume", "trigger"} {
		args := []string{"schedule", verb, "-f", file}
		if verb != "check" {
			args = append(args, "report")
		}
		if verb == "pause" {
			args = append(args, "--reason", "a test")
		}
		d.run(args...).Assert(t, cli.ExitOK, "", "")
	}
	redistest.WaitFor(t, "the job has run", func() bool { _, err := os.Stat(out); return err == nil })
	redistest.WaitFor(t, "the run is told", func() bool {
		return strings.Contains(d.run("schedule", "history", "-f", file, "report").Stdout, "ok")
	})
	d.run("schedule", "ls", "-f", file).Assert(t, cli.ExitOK, "report", "")
	runs.Stop()
}

func (d *deployment) flush() {
	t := d.t
	database := filepath.Join(t.TempDir(), "players.db")
	// On a cluster the keys that a flush marks are in the slot of its job.
	file := clitest.WriteFile(t, "players.yaml", "job: players\ndatabase: sqlite:"+database+`
interval: 10ms
mappings:
  - {keys: "{{players}}:{id}", table: player, create: true, key: {id: int64}, columns: {points: int64}}
`)
	verb := func(words string, inStdout string) {
		t.Helper()
		args := append([]string{"flush"}, strings.Fields(words)...)
		d.run(append(args, "-f", file)...).Assert(t, cli.ExitOK, inStdout, "")
	}
	verb("check", "player")
	verb("migrate", "is ready")
	runs := d.start("flush", "run", "-f", file)
	runs.WaitForLog("term began")
	app := clitest.Producer(t, d.client, "")
	set := func(key, points string) {
		t.Helper()
		require.NoError(t, app.Set(clitest.Context(t), key, "points", points))
	}
	set("{players}:7", "70")
	verb("drain --timeout 1m", "")
	verb("pause --reason test", "")
	set("{players}:8", "80")
	verb("plan", "")
	verb("status", "")
	verb("resume", "")
	verb("now", "")
	set("{players}:9", "many") // is no number
	verb("resync", "")
	redistest.WaitFor(t, "a key is parked", func() bool { return strings.Contains(d.run("flush", "parked", "ls", "-f", file).Stdout, "{players}:9") })
	verb("parked show {players}:9", "many")
	verb("parked retry --all", "")
	verb("parked drop --yes {players}:9", "")
	set("{players}:9", "90")
	verb("step-down", "")
	redistest.WaitFor(t, "the only process is active again, and has flushed", func() bool {
		return d.run("flush", "drain", "--timeout", "1m", "-f", file).Code == cli.ExitOK
	})
	verb("verify", "")
	runs.Stop()
	var points int
	err := clitest.OpenDatabase(t, database).QueryRow("SELECT sum(points) FROM player").Scan(&points)
	assert.NoError(t, err)
	assert.Equal(t, points, 240)
}
