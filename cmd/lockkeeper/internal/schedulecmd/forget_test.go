package schedulecmd

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/schedule"
)

func TestForgetDeletesOnlyUnusedJobs(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	nodes := redistest.StartCluster(t, 2, 0)

	t.Run("server", func(t *testing.T) { testForget(t, server.URL(), server) })
	t.Run("cluster", func(t *testing.T) { testForget(t, clitest.ClusterURL(nodes...), nodes...) })
}

func TestStatusWithoutFileSuggestsForget(t *testing.T) {
	t.Parallel()
	s := monitor.NewSchedule(monitor.ScheduleOnRedis("nightly"), schedule.Status{Schedule: "nightly"})

	const want = "NO PROCESS: no scheduler is running nightly; start one: lockkeeper schedule run -f FILE; " +
		"or delete its remaining keys: lockkeeper schedule forget nightly"
	assert.Equal(t, s.States[0].Line(), want)
}

func testForget(t *testing.T, url string, nodes ...*redistest.Server) {
	env := []string{"LOCKKEEPER_REDIS=" + url}
	forget := func(args ...string) clitest.Result {
		return clitest.RunWithEnv(t, env, append([]string{"schedule", "forget"}, args...)...)
	}
	file := func(jobs ...string) string {
		text := "schedule: nightly\njobs:\n"
		for _, job := range jobs {
			text += fmt.Sprintf("  - {name: %s, every: 24h, run: [\"true\"]}\n", job)
		}
		return clitest.WriteFile(t, "nightly.yaml", text)
	}
	keys := func() (list []string) { // except for fencing counters, which expire after an hour
		for _, node := range nodes {
			for _, key := range node.Do(t, "KEYS", "lockkeeper:schedule:*").([]any) {
				if !strings.HasSuffix(key.(string), ":lk-fence") {
					list = append(list, key.(string))
				}
			}
		}
		return list
	}
	do := func(args ...string) clitest.Result {
		return clitest.RunWithEnv(t, env, append([]string{"schedule"}, args...)...)
	}
	start := func(file string) *clitest.Process {
		process := clitest.Start(t, env, "schedule", "run", "-f", file)
		redistest.WaitFor(t, "the scheduler is registered", func() bool {
			return strings.Contains(do("ls", "-f", file).Stdout, "OK: 1 process runs")
		})
		return process
	}

	forget("nightly", "--yes").Assert(t, cli.ExitUsage, "", `"nightly" not found in Redis`)

	all := file("a", "b/c", "d", "old")
	process := start(all)
	do("trigger", "-f", all, "old", "--wait").Assert(t, cli.ExitOK, "", "")
	forget("nightly", "--yes").Assert(t, cli.ExitFailed, "", "nightly is still running on ")
	forget("nightly/old", "--yes").Assert(t, cli.ExitFailed, "", " runs nightly/old, or did in the last few minutes")

	// The next scheduler lacks the job. Shorten the TTL of its state, as if it was last refreshed ten minutes ago.
	process.SignalAndWait(syscall.SIGTERM)
	process = start(file("a", "b/c", "d"))
	const agedTTL = 90*24*time.Hour - 10*time.Minute
	for _, node := range nodes {
		if len(node.Do(t, "KEYS", "*{nightly/old}:state").([]any)) > 0 {
			node.Do(t, "PEXPIRE", "lockkeeper:schedule:{nightly/old}:state", fmt.Sprint(agedTTL.Milliseconds()))
		}
	}

	r := forget("nightly/old", "--yes")
	assert.Equal(t, r.Code, cli.ExitOK, r.Stderr)
	assert.Equal(t, r.Stdout, "deleted nightly/old and its history\n")
	left := strings.Join(keys(), " ")
	assert.NotContains(t, left, "old")
	assert.Contains(t, left, "{nightly/b/c}:state")

	process.SignalAndWait(syscall.SIGTERM)
	const prompt = "Forget nightly? This deletes the history and pause state of 3 jobs. " +
		"Can't prompt without a terminal; to confirm, add --yes"
	forget("nightly").Assert(t, cli.ExitUsage, "", prompt)

	r = forget("nightly", "--yes")
	assert.Equal(t, r.Code, cli.ExitOK, r.Stderr)
	want := "deleted nightly/a and its history\ndeleted nightly/b/c and its history\ndeleted nightly/d and its history\n"
	assert.Equal(t, r.Stdout, want)
	assert.Len(t, keys(), 0)
}

func TestForgetCountsFutureHeartbeatAsAlive(t *testing.T) {
	t.Parallel()
	f := newFleet(t, quietJob)
	f.server.Do(t, "HSET", "lockkeeper:schedule:{nightly/quiet}:state", "when", "every 24h0m0s")
	heartbeat := fmt.Sprint(time.Now().Add(time.Hour).UnixMicro(), ` {"label":"web-1/12"}`)
	f.server.Do(t, "HSET", "lockkeeper:schedule:{nightly}:members", "id", heartbeat)

	assert.Equal(t, f.status().State, monitor.StateNoProcess)
	for _, name := range []string{"nightly", "nightly/quiet"} {
		f.scheduleWithoutFile("forget", name, "--yes").Assert(t, cli.ExitFailed, "", "nightly may still be running on web-1/12")
	}

	f.startAndWait().SignalAndWait(syscall.SIGTERM)
	f.scheduleWithoutFile("forget nightly/quiet --yes").Assert(t, cli.ExitOK, "deleted nightly/quiet", "")
}
