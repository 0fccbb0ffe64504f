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

// TestForget: schedule forget deletes only what no process runs, on one server and on a cluster.
func TestForget(t *testing.T) {
	t.Parallel()
	server, nodes := redistest.Start(t), redistest.StartCluster(t, 2, 0)
	t.Run("server", func(t *testing.T) { testForget(t, server.URL(), server) })
	t.Run("cluster", func(t *testing.T) { testForget(t, clitest.ClusterURL(nodes...), nodes...) })
}

// A reader without a file learns of schedule forget.
func TestNoProcessWithoutAFile(t *testing.T) {
	t.Parallel()
	s := monitor.NewSchedule(monitor.ScheduleOnRedis("nightly"), schedule.Status{Schedule: "nightly"})
	got, want := s.States[0].Line(), "NO PROCESS: no scheduler is running nightly; start one: lockkeeper schedule run -f FILE; or delete its remaining keys: lockkeeper schedule forget nightly"
	assert.Equal(t, got, want)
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
	keys := func() (list []string) { // without the counters of the locks, which live for an hour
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
	forget("nightly", "--yes").Assert(t, cli.ExitUsage, "", `"nightly" not found in Redis`)

	all := file("a", "b/c", "d", "old")
	process := clitest.Start(t, env, "schedule", "run", "-f", all)
	redistest.WaitFor(t, "the schedule runs", func() bool { return strings.Contains(do("ls", "-f", all).Stdout, "OK: 1 process runs") })
	do("trigger", "-f", all, "old", "--wait").Assert(t, cli.ExitOK, "", "")
	forget("nightly", "--yes").Assert(t, cli.ExitFailed, "", "nightly is still running on ")
	forget("nightly/old", "--yes").Assert(t, cli.ExitFailed, "", " runs nightly/old, or did in the last few minutes")

	// Another process runs a file without the job, and has not reported it for ten minutes.
	process.SignalAndWait(syscall.SIGTERM)
	few := file("a", "b/c", "d")
	process = clitest.Start(t, env, "schedule", "run", "-f", few)
	redistest.WaitFor(t, "the schedule runs again", func() bool { return strings.Contains(do("ls", "-f", few).Stdout, "OK: 1 process runs") })
	for _, node := range nodes {
		if len(node.Do(t, "KEYS", "*{nightly/old}:state").([]any)) > 0 {
			node.Do(t, "PEXPIRE", "lockkeeper:schedule:{nightly/old}:state", fmt.Sprint((90*24*time.Hour - 10*time.Minute).Milliseconds()))
		}
	}
	if r := forget("nightly/old", "--yes"); r.Code != cli.ExitOK || r.Stdout != "deleted nightly/old and its history\n" {
		t.Errorf("a job that no process has: %+v", r)
	}
	left := strings.Join(keys(), " ")
	assert.NotContains(t, left, "old")
	assert.Contains(t, left, "{nightly/b/c}:state")

	process.SignalAndWait(syscall.SIGTERM)
	forget("nightly").Assert(t, cli.ExitUsage, "", "Forget nightly? This deletes the history and pause state of 3 jobs. Can't prompt without a terminal; to confirm, add --yes")
	if r := forget("nightly", "--yes"); r.Code != cli.ExitOK || r.Stdout != "deleted nightly/a and its history\ndeleted nightly/b/c and its history\ndeleted nightly/d and its history\n" {
		t.Errorf("a schedule that no process runs: %+v", r)
	}
	if left := keys(); left != nil {
		t.Errorf("left are %s", left)
	}
}
