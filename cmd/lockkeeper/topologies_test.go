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

// longTimeouts is the URL query for commands that exit if a request times out. By default, a Sentinel has only 300 ms
// to respond, which a busy machine can exceed. With 5 s, the commands would warn that leases may be lost.
const longTimeouts = "?read_timeout=4s&write_timeout=4s&dial_timeout=4s"

// A deployment is a group of Redis servers with automatic failover.
type deployment struct {
	t         *testing.T
	url       string
	env       []string // additional connection settings
	client    redis.UniversalClient
	failOver  func() // kills the primary that stores the lock "report"
	stabilize func() // prevents the spurious failovers that a busy machine can cause
}

// Every command works with Sentinel and with a cluster, and a held lock survives the loss of its primary.
func TestTopologies(t *testing.T) {
	t.Parallel()
	t.Run("Sentinel", func(t *testing.T) {
		t.Parallel()
		s := redistest.StartSentinel(t, redistest.TLS(), redistest.Args("--requirepass", "secret"))
		client := redis.NewFailoverClient(&redis.FailoverOptions{
			MasterName: s.Name, SentinelAddrs: s.Addrs(),
			Password: "secret", SentinelPassword: "secret", TLSConfig: s.Servers[0].TLSConfig(),
		})
		defer client.Close()
		d := &deployment{
			t: t, url: "rediss-sentinel://" + strings.Join(s.Addrs(), ",") + "/" + s.Name,
			env: []string{
				"LOCKKEEPER_REDIS_CA_FILE=" + configGet(t, s.Servers[0], "tls-ca-cert-file"),
				"LOCKKEEPER_REDIS_PASSWORD=secret\n", "LOCKKEEPER_REDIS_SENTINEL_PASSWORD=secret\n",
			},
			client: client,
			failOver: func() {
				s.Primary().Kill()
				s.Sentinels[0].Do(t, "SENTINEL", "FAILOVER", s.Name)
			},
			stabilize: func() {
				s.Set("down-after-milliseconds", "60000")
			},
		}
		d.stabilize()

		d.checkSentinelErrors(s.Servers[0].Addr(), s.Sentinels[0].Addr())

		for _, sentinel := range s.Sentinels { // the permissions that docs/operations/redis-acl.md lists
			sentinel.Do(t, strings.Fields("ACL SETUSER locks on >secret resetchannels &* -@all "+
				"+hello +ping +subscribe +sentinel|get-master-addr-by-name +sentinel|sentinels +sentinel|master +sentinel|ckquorum")...)
		}
		d.env = append(d.env, "LOCKKEEPER_REDIS_SENTINEL_USER=locks")
		d.checkEveryCommand()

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
		var scheduler *clitest.Process
		setNodeTimeout := func(ms string) {
			for _, node := range c.Servers {
				if node != killed {
					node.Do(t, "CONFIG", "SET", "cluster-node-timeout", ms)
				}
			}
		}
		setNodeTimeout("60000")
		d.failOver = func() {
			scheduler = d.startBusySchedule()
			killed = c.Primary("lockkeeper:report")
			killed.Kill()
			setNodeTimeout("1000")
		}
		d.stabilize = func() {
			setNodeTimeout("60000")
			// A failover lasts longer than the node timeout, while the other nodes respond.
			scheduler.WaitForLog("Redis answers again")
			_, after, _ := strings.Cut(scheduler.Stderr(), " after=")
			after, _, _ = strings.Cut(after, "\n")
			outage, err := time.ParseDuration(after)
			assert.NoError(t, err)
			assert.GreaterOrEqual(t, outage, time.Second/2, "a failover must be logged as a single outage")
			scheduler.SignalAndWait(syscall.SIGTERM)
		}

		d.checkEveryCommand()
	})
}

// A Valkey 9 cluster can have numbered databases (topics/cluster-spec in valkey-io/valkey-doc). Other clusters
// reject the number. LOCKKEEPER_REDIS_SERVER determines which case runs.
func TestClusterWithADatabaseNumber(t *testing.T) {
	t.Parallel()
	redistest.SkipFailoverIfShort(t)
	withNumber := func(url, number string) string { return strings.Replace(url, "?", "/"+number+"?", 1) }
	if len(redistest.Start(t).Do(t, "CONFIG", "GET", "cluster-databases").([]any)) == 0 {
		url := withNumber(clitest.ClusterURL(redistest.StartCluster(t, 1, 0)...), "1")
		clitest.Run(t, "run", "--redis", url, "x", "--", "true").
			Assert(t, cli.ExitUnavailable, "", "this cluster supports only database 0")
		return
	}

	nodes := redistest.StartCluster(t, 2, 0, redistest.Args("--cluster-databases", "2"))
	url := clitest.ClusterURL(nodes...)
	clitest.Run(t, "run", "--redis", withNumber(url, "2"), "x", "--", "true").
		Assert(t, cli.ExitUnavailable, "", "cluster-databases")
	clitest.Run(t, "run", "--redis", withNumber(url, "1"), "--min-hold", "1h", "x", "--", "true").Assert(t, cli.ExitOK, "", "")
	clitest.Run(t, "run", "--redis", withNumber(url, "1"), "--wait", "0", "x", "--", "true").
		Assert(t, cli.ExitTimeout, "", "is held by")
	clitest.Run(t, "run", "--redis", url, "--wait", "0", "x", "--", "true").Assert(t, cli.ExitOK, "", "")

	database := filepath.Join(t.TempDir(), "views.db")
	file := clitest.WriteFile(t, "views.yaml", "job: views\ndatabase: sqlite:"+database+`
mappings:
  - {keys: "views:{id}", source: string, follow: true, table: views, create: true, key: {id: int64}, columns: {n: int64}}
`)
	clitest.Run(t, "flush", "migrate", "-f", file).Assert(t, cli.ExitOK, "", "")
	worker := clitest.Start(t, nil, "flush", "run", "-f", file, "--redis", withNumber(url, "1"))

	const keys = 20
	for number, value := range []int{0: 1000, 1: 1} {
		newClient := func(o *redis.Options) *redis.Client {
			o.DB = number
			return redis.NewClient(o)
		}
		rdb := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{nodes[0].Addr()}, NewClient: newClient})
		defer rdb.Close()
		for id := range keys {
			require.NoError(t, rdb.Set(t.Context(), "views:"+strconv.Itoa(id), value, 0).Err())
		}
	}

	db := clitest.OpenDatabase(t, database)
	redistest.WaitFor(t, "the rows have the values of database 1", func() bool {
		return storetest.QueryValue[int](t, db, "SELECT coalesce(sum(n), 0) FROM views") == keys
	})
	worker.Stop()
}

// configGet returns the value of a Redis configuration parameter.
func configGet(t *testing.T, s *redistest.Server, name string) string {
	t.Helper()
	return s.Do(t, "CONFIG", "GET", name).([]any)[1].(string)
}

// checkSentinelErrors checks that errors from Sentinels are attributed to them and suggest a fix.
func (d *deployment) checkSentinelErrors(server, sentinel string) {
	d.t.Helper()
	withoutSentinelPassword := d.env[:2]
	const noAuth = "rejected the request: NOAUTH Authentication required.; " +
		"Sentinels have their own credentials: check LOCKKEEPER_REDIS_SENTINEL_PASSWORD"
	clitest.RunWithEnv(d.t, withoutSentinelPassword, "--redis", d.url+longTimeouts, "ls").
		Assert(d.t, cli.ExitUnavailable, "", noAuth)

	database := filepath.Join(d.t.TempDir(), "players.db")
	file := clitest.WriteFile(d.t, "players.yaml", "job: players\ndatabase: sqlite:"+database+`
mappings:
  - {keys: "{{players}}:{id}", table: player, create: true, key: {id: int64}, columns: {points: int64}}
`)
	for url, want := range map[string]string{
		d.url + "2":                             "monitors no primary named lockkeeper2; it monitors lockkeeper\n",
		"rediss-sentinel://" + server + "/main": server + " is a Redis server, not a Sentinel: use --redis rediss://" + server + "\n",
		"rediss-cluster://" + sentinel:          sentinel + " is a Sentinel: use --redis rediss-sentinel://" + sentinel + "/lockkeeper\n",
	} {
		for _, command := range []string{"run x -- true", "ls", "doctor", "flush run --migrate -f " + file} {
			r := d.runRetryingTimeouts(url+longTimeouts, strings.Fields(command)...)
			r.Assert(d.t, cli.ExitUnavailable, "", want)
			assert.Equal(d.t, strings.Count(r.Stderr, "\n"), 1, command, r.Stderr)
		}
	}
}

func (d *deployment) run(args ...string) clitest.Result {
	d.t.Helper()
	return clitest.RunWithEnv(d.t, d.env, append([]string{"--redis", d.url + longTimeouts}, args...)...)
}

// runRetryingTimeouts runs a command, and repeats it if a request has timed out.
func (d *deployment) runRetryingTimeouts(url string, args ...string) clitest.Result {
	d.t.Helper()
	timedOut := regexp.MustCompile(`deadline exceeded|i/o timeout|unanswered request|not serving requests`)
	var r clitest.Result
	redistest.WaitFor(d.t, args[0]+" runs without a timeout", func() bool {
		r = clitest.RunWithEnv(d.t, d.env, append([]string{"--redis", url}, args...)...)
		return !timedOut.MatchString(r.Stdout + r.Stderr)
	})

	return r
}

func (d *deployment) start(args ...string) *clitest.Process {
	d.t.Helper()
	return clitest.Start(d.t, d.env, append([]string{"--redis", d.url + longTimeouts}, args...)...)
}

// startWithDefaultTimeouts starts a process that has to survive the failover.
func (d *deployment) startWithDefaultTimeouts(args ...string) *clitest.Process {
	d.t.Helper()
	return clitest.Start(d.t, d.env, append([]string{"--redis", d.url}, args...)...)
}

// startBusySchedule starts a schedule that sends requests to all nodes of a cluster.
func (d *deployment) startBusySchedule() *clitest.Process {
	d.t.Helper()
	jobs := "schedule: busy\njobs:\n"
	for name := range strings.FieldsSeq("a b c d e f") {
		jobs += "  - {name: " + name + ", every: 1s, run: [\"true\"]}\n"
	}

	file := clitest.WriteFile(d.t, "busy.yaml", jobs)
	process := d.startWithDefaultTimeouts("--prefix", "busy", "schedule", "run", "-f", file)
	process.WaitForLog("started")
	return process
}

func (d *deployment) checkEveryCommand() {
	done := filepath.Join(d.t.TempDir(), "done")
	held := d.startWithDefaultTimeouts("run", "report", "--", "sh", "-c", "until [ -e "+done+" ]; do sleep 0.1; done")
	d.checkLocks()
	next := d.startWithDefaultTimeouts("run", "report", "--", "true")
	next.WaitForLog("waiting for")

	d.failOver()
	redistest.WaitFor(d.t, "another server has the lock", func() bool {
		time.Sleep(100 * time.Millisecond) // the servers need the CPU
		return strings.Contains(d.run("ls").Stdout, "report")
	})
	d.stabilize()

	demo := d.startDemo()
	d.checkSchedule()
	d.checkFlush()
	d.checkOverview()
	d.run("bench", "--duration", "2s", "--leases", "20", "--goroutines", "4", "--json").
		Assert(d.t, cli.ExitOK, `"complete": true`, "")
	r := d.runRetryingTimeouts(d.url, "doctor")
	r.Assert(d.t, cli.ExitOK, "topology: ", "")
	assert.NotContains(d.t, r.Stdout, "waits too long", "the default timeouts must suit a failover")

	require.NoError(d.t, os.WriteFile(done, nil, 0o600))
	assert.Equal(d.t, held.WaitForExit(), cli.ExitOK, "the lock holder")
	assert.Equal(d.t, next.WaitForExit(), cli.ExitOK, "the waiter")
	assert.Equal(d.t, demo.WaitForExit(), cli.ExitOK)
}

// startDemo starts the demo in the background and checks its dashboard.
func (d *deployment) startDemo() *clitest.Process {
	d.t.Helper()
	// With --json, progress goes to the log.
	demo := d.start("demo", "--seconds", "8", "--rate", "50", "--serve", "--json")
	demo.WaitForLog("Dashboard: ")
	redistest.WaitFor(d.t, "the page shows a worker", func() bool {
		return strings.Contains(d.getDashboard(demo.Stderr()), "worker-")
	})

	return demo
}

// getDashboard returns the dashboard page whose URL appears in a process's output.
func (d *deployment) getDashboard(printed string) string {
	d.t.Helper()
	response, err := http.Get(regexp.MustCompile(`http://\S+`).FindString(printed) + "/")
	require.NoError(d.t, err)
	defer func() { _ = response.Body.Close() }()
	html, err := io.ReadAll(response.Body)
	require.NoError(d.t, err)
	return string(html)
}

// checkOverview checks that status and the dashboard find the jobs on all servers.
func (d *deployment) checkOverview() {
	t := d.t
	page := d.start("serve", "--listen", "127.0.0.1:0")
	page.WaitForLog("serve: started")
	html := d.getDashboard(page.Stderr())
	status := d.run("status").Stdout

	for _, name := range []string{"nightly/report", "players"} {
		assert.Contains(t, status, name)
		assert.Contains(t, html, name)
	}
}

func (d *deployment) checkLocks() {
	t := d.t
	redistest.WaitFor(t, "the lock is listed", func() bool { return strings.Contains(d.run("ls").Stdout, "report") })
	d.run("show", "report").Assert(t, cli.ExitOK, "report", "")

	watch := clitest.Command(t, d.env, "--redis", d.url, "watch")
	lines := clitest.ReadLines(t, watch.StdoutPipe)
	watching := clitest.StartCommand(t, watch)
	lines.WaitForLine("report")

	stuck := d.start("run", "stuck", "--ttl", "10s", "--", "sh", "-c", "echo working >&2; exec sleep 600")
	stuck.WaitForLog("working") // a grant whose reply has timed out is listed too, but run replaces it
	lines.WaitForLine("stuck")
	var locks []struct {
		Holder struct{ Fence string }
	}
	require.NoError(t, json.Unmarshal([]byte(d.run("ls", "stuck", "--json").Stdout), &locks))
	require.Len(t, locks, 1)

	d.run("break", "stuck", "--fence", locks[0].Holder.Fence).Assert(t, cli.ExitOK, "", "")
	assert.Equal(t, stuck.WaitForExit(), cli.ExitLost, "the command whose lock was broken")
	lines.WaitForLine("stuck")
	watching.SignalAndWait(syscall.SIGINT)
}

func (d *deployment) checkSchedule() {
	t := d.t
	out := filepath.Join(t.TempDir(), "out")
	file := clitest.WriteFile(t, "nightly.yaml",
		"schedule: nightly\njobs:\n  - {name: report, every: 24h, shell: 'echo done >> "+out+"'}\n")
	scheduler := d.start("schedule", "run", "-f", file)
	redistest.WaitFor(t, "the scheduler is registered", func() bool {
		return strings.Contains(d.run("schedule", "ls", "-f", file).Stdout, "1 process")
	})

	d.run("schedule", "check", "-f", file).Assert(t, cli.ExitOK, "", "")
	d.run("schedule", "pause", "-f", file, "report", "--reason", "a test").Assert(t, cli.ExitOK, "", "")
	d.run("schedule", "resume", "-f", file, "report").Assert(t, cli.ExitOK, "", "")
	d.run("schedule", "trigger", "-f", file, "report").Assert(t, cli.ExitOK, "", "")

	redistest.WaitFor(t, "the job has run", func() bool { _, err := os.Stat(out); return err == nil })
	redistest.WaitFor(t, "the run is in the history", func() bool {
		return strings.Contains(d.run("schedule", "history", "-f", file, "report").Stdout, "ok")
	})
	d.run("schedule", "ls", "-f", file).Assert(t, cli.ExitOK, "report", "")
	scheduler.Stop()
}

func (d *deployment) checkFlush() {
	t := d.t
	database := filepath.Join(t.TempDir(), "players.db")
	// On a cluster, the keys that a producer marks dirty must share the job's slot.
	file := clitest.WriteFile(t, "players.yaml", "job: players\ndatabase: sqlite:"+database+`
interval: 10ms
mappings:
  - {keys: "{{players}}:{id}", table: player, create: true, key: {id: int64}, columns: {points: int64}}
`)
	flush := func(words string, inStdout string) {
		t.Helper()
		args := append([]string{"flush"}, strings.Fields(words)...)
		d.run(append(args, "-f", file)...).Assert(t, cli.ExitOK, inStdout, "")
	}

	flush("check", "player")
	flush("migrate", "is ready")
	worker := d.start("flush", "run", "-f", file)
	worker.WaitForLog("term began")

	app := clitest.Producer(t, d.client, "")
	set := func(key, points string) {
		t.Helper()
		require.NoError(t, app.Set(clitest.Context(t), key, "points", points))
	}

	set("{players}:7", "70")
	flush("drain --timeout 1m", "")
	flush("pause --reason test", "")
	set("{players}:8", "80")
	flush("plan", "")
	flush("status", "")
	flush("resume", "")
	flush("now", "")

	set("{players}:9", "many") // not a number
	flush("resync", "")
	redistest.WaitFor(t, "a key is parked", func() bool {
		return strings.Contains(d.run("flush", "parked", "ls", "-f", file).Stdout, "{players}:9")
	})
	flush("parked show {players}:9", "many")
	flush("parked retry --all", "")
	flush("parked drop --yes {players}:9", "")
	set("{players}:9", "90")

	flush("step-down", "")
	redistest.WaitFor(t, "the only process is active again, and has flushed", func() bool {
		return d.run("flush", "drain", "--timeout", "1m", "-f", file).Code == cli.ExitOK
	})
	flush("verify", "")
	worker.Stop()

	points := storetest.QueryValue[int](t, clitest.OpenDatabase(t, database), "SELECT sum(points) FROM player")
	assert.Equal(t, points, 70+80+90)
}
