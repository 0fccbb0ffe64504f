package schedulecmd

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
	"github.com/lockkeeper/lockkeeper/schedule"
)

func TestWaitingJobsSurviveRestartAndFailover(t *testing.T) {
	testcost.Long(t, "failovers")
	t.Parallel()
	t.Run("Sentinel", func(t *testing.T) {
		sentinel := redistest.StartSentinel(t)
		url := "redis-sentinel://" + strings.Join(sentinel.Addrs(), ",") + "/" + redistest.SentinelName
		sentinel.WaitForStable()
		testWaitingJobs(t, url, sentinel.Primary, sentinel.WaitForStable)
	})
	t.Run("Cluster", func(t *testing.T) {
		cluster := redistest.StartFailoverCluster(t)
		primary := func() *redistest.Server { return cluster.Primary("lockkeeper:db") }
		testWaitingJobs(t, clitest.ClusterURL(cluster.Servers...), primary, cluster.Heal)
	})
}

// testWaitingJobs queues one-off jobs behind a held semaphore, and then replaces the scheduler and the Redis primary.
func testWaitingJobs(t *testing.T, url string, primary func() *redistest.Server, waitForReplicas func()) {
	const jobs = 6
	const waiting = "waiting for a slot of db"
	const script = "mkdir OUT.$LOCKKEEPER_SLOT && sleep 0.2 && echo $LOCKKEEPER_SLOT >> OUT && rmdir OUT.$LOCKKEEPER_SLOT"
	f := &fleet{t: t, out: filepath.Join(t.TempDir(), "out")}
	env := []string{"LOCKKEEPER_REDIS=" + url}
	list := func() string { return clitest.RunWithEnv(t, env, "schedule", "ls", "-f", f.file).Stdout }
	start := func() *clitest.Process {
		process := clitest.Start(t, env, "schedule", "run", "-f", f.file)
		process.WaitForLog("msg=started")
		return process
	}
	waitForAll := func(text string) {
		redistest.WaitFor(t, "all jobs show "+text, func() bool { return strings.Count(list(), text) == jobs })
	}
	primary().Do(t, "SET", "lockkeeper:db", "another program")

	// A job that is loaded after its time is missed. If that happens on a busy host, try new jobs with a later time.
	var first *clitest.Process
	for lead := 2 * time.Second; ; lead *= 2 {
		var config strings.Builder
		at := time.Now().Add(lead).Format(time.RFC3339Nano)
		for i := range jobs {
			fmt.Fprintf(&config, "  - {name: j%d-%s, at: %s, leader: %t, semaphore: db, shell: %s}\n", i, lead, at, i%2 == 0, script)
		}
		f.file = f.writeConfig(config.String() + "semaphores: {db: 2}\n")
		first = start()

		var areAllWaiting bool
		redistest.WaitFor(t, "all jobs wait, or one is missed", func() bool {
			table := list()
			areAllWaiting = strings.Count(table, waiting) == jobs
			return areAllWaiting || strings.Contains(table, "JOB MISSED")
		})
		if areAllWaiting {
			break
		}
		first.SignalAndWait(syscall.SIGTERM)
	}

	start()
	start()
	first.SignalAndWait(syscall.SIGTERM)
	waitForReplicas() // or the failover could lose the holder of the semaphore
	old := primary()
	old.Kill()
	redistest.WaitFor(t, "a replica is promoted", func() bool { return primary() != nil && primary() != old })
	waitForAll(waiting)
	primary().Do(t, "DEL", "lockkeeper:db")
	waitForAll(" done ")

	slots := f.outputLines()
	assert.Len(t, slots, jobs)
	assert.Len(t, slices.DeleteFunc(slots, func(slot string) bool { return slot == "0" || slot == "1" }), 0)
}

func TestLostSlotKillsCommandDespiteGracePeriod(t *testing.T) {
	testcost.Long(t, "the expiry of a lease")
	t.Parallel()
	f := newFleet(t, `  - {name: deaf, every: 87600h, semaphore: db, grace: 1h, shell: "trap '' TERM; echo begun >> OUT; `+forever+`"}
semaphores: {db: 1}
ttl: 5s
`)
	f.startAndWait()
	f.schedule("trigger deaf")
	f.waitForOutput("begun")

	f.server.Do(t, "DEL", "lockkeeper:db")
	f.waitForStatus("the run ends", func(s *status) bool { return s.Jobs[0].Latest != nil })

	run := f.status().Jobs[0].Latest
	assert.Equal(t, run.Outcome, schedule.Lost)
	assert.Contains(t, run.Error, "its lock was lost: killed with SIGKILL")
}

func TestStopSuggestsPausingWaitingTick(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "  - {name: a, every: 100ms, semaphore: db, run: [date]}\nsemaphores: {db: 1}\n")
	f.server.Do(t, "SET", "lockkeeper:db", "another program")
	f.startAndWait()
	f.waitForStatus("the job waits", func(s *status) bool { return s.Jobs[0].Waiting })

	r := f.schedule("stop a --reason test")

	assert.Contains(t, r.Stderr, "a is waiting for a slot of db, so nothing was stopped; to skip that run, pause the job")
}
