package packaging_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/binarytest"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

const (
	scheduleRecipesPage = "docs/guides/schedule.md"
	pipelineHeading     = "Run a job after another has succeeded"
	timersHeading       = "Migrate from systemd timers or Kubernetes CronJobs"

	pipelineWork    = "echo extracting"
	startPipeline   = "lockkeeper schedule run -f pipeline.yaml"
	triggerPipeline = "lockkeeper schedule trigger pipeline/extract --wait"
)

func TestPipelineRecipe(t *testing.T) {
	skipUnless(t)
	buildBinary(t)
	for _, command := range []string{pipelineWork, startPipeline, triggerPipeline} {
		require.Contains(t, scheduleGuideSection(t, pipelineHeading), command)
	}

	t.Run("the second job runs once after each success", func(t *testing.T) {
		s := newPipeline(t, pipelineWork)
		s.assertIdleAfter("publish", 0)

		for runs := 1; runs <= 2; runs++ {
			s.mustRun(triggerPipeline)
			s.waitForRuns("publish", runs, "ok")
			s.assertIdleAfter("publish", runs)
		}

		assert.Contains(t, s.mustRun("lockkeeper schedule logs pipeline/publish"), "publishing")
		s.mustRun("lockkeeper schedule ls -f pipeline.yaml --check")
	})

	t.Run("the second job is paused", func(t *testing.T) {
		s := newPipeline(t, pipelineWork)
		s.mustRun("lockkeeper schedule pause pipeline/publish --reason test")

		s.mustRun(triggerPipeline)

		s.waitForRuns("publish", 1, "ok")
	})

	t.Run("the first job fails", func(t *testing.T) {
		s := newPipeline(t, "false")

		out, code := s.run(triggerPipeline)

		assert.Equal(t, code, 1, out)
		s.waitForRuns("extract", 1, "failed")
		s.assertIdleAfter("publish", 0)
	})

	t.Run("the host dies before the trigger", func(t *testing.T) {
		s := newPipeline(t, pipelineWork+" && kill -KILL $PPID $$") // the scheduler and the job's shell

		s.mustRun("lockkeeper schedule trigger pipeline/extract")
		s.waitFor("one scheduler dies", func() bool {
			s.services = slices.DeleteFunc(s.services, func(scheduler *service) bool {
				_, err := os.Stat(scheduler.file + ".status")
				return err == nil
			})
			return len(s.services) == 1
		})

		s.waitFor("the other one reports it", func() bool { return strings.Contains(output(s.services[0].file), "a run was lost") })
		s.assertIdleAfter("publish", 0)

		s.mustRun("lockkeeper schedule trigger pipeline/publish --wait")
	})
}

// newPipeline starts the recipe with work as the first job's command.
func newPipeline(t *testing.T, work string) *scheduleSite {
	t.Helper()
	t.Parallel()
	blocks := blocksOf(t, scheduleRecipesPage)
	i := slices.IndexFunc(blocks, func(b block) bool { return b.file == "pipeline.yaml" })
	require.GreaterOrEqual(t, i, 0, "the guide has no pipeline.yaml")

	// A tick during the test would add a run, so move it half a day away.
	const nightly = `"0 2 * * *"`
	require.Contains(t, blocks[i].text, nightly)
	later := fmt.Sprintf(`"0 %d * * *"`, time.Now().UTC().Add(12*time.Hour).Hour())
	return newScheduleSite(t, "pipeline", strings.NewReplacer(nightly, later, pipelineWork, work).Replace(blocks[i].text))
}

// mappedSetting matches the setting in a table row's last cell.
var mappedSetting = regexp.MustCompile("(?m)\\| `(\\w+): ([^`]+)`[^|\n]*\\|$")

// The guide's statements about the other schedulers come from these sources:
//
//   - systemd.timer(5): OnUnitActiveSec is relative to the unit's last activation. Persistent, which defaults to false,
//     makes up for missed times with one run. RandomizedDelaySec picks a new delay each time.
//   - systemd.service(5): TimeoutStartSec, not RuntimeMaxSec, limits a oneshot service. See also TimeoutStopSec and Restart.
//   - https://kubernetes.io/docs/concepts/workloads/controllers/cron-jobs/: there is no starting deadline by default.
//     With Forbid, a missed Job can start once the previous one ends. Clearing suspend starts missed Jobs.
//   - https://kubernetes.io/docs/concepts/workloads/controllers/job/: backoffLimit defaults to 6, with exponential
//     delays. A failed node's pod is replaced. activeDeadlineSeconds covers all of a Job's pods.
func TestTimerRecipeSettingsAreAccepted(t *testing.T) {
	skipUnless(t)
	buildBinary(t)
	section := scheduleGuideSection(t, timersHeading)
	rows := mappedSetting.FindAllStringSubmatch(section, -1)
	require.Equal(t, len(rows), strings.Count(section, "\n| ")-1, "every row below the header has a setting")

	config := "schedule: timers\ntimezone: UTC\njobs:\n"
	for i, row := range rows {
		settings := map[string]string{"run": "[echo, migrated]"}
		if row[1] != "every" {
			settings["cron"] = `"0 6 * * *"`
		}
		settings[row[1]] = row[2]

		config += fmt.Sprintf("  - name: row%d\n", i)
		for _, name := range slices.Sorted(maps.Keys(settings)) {
			config += "    " + name + ": " + settings[name] + "\n"
		}
	}

	s := newScheduleSite(t, "timers", config)

	assert.NotContains(t, s.mustRun("lockkeeper schedule check -f timers.yaml"), "warning")
	for i := range rows {
		s.mustRun(fmt.Sprintf("lockkeeper schedule trigger -f timers.yaml row%d --wait", i))
	}
}

// scheduleGuideSection returns the text between a heading and the next one.
func scheduleGuideSection(t *testing.T, title string) string {
	t.Helper()
	page, err := os.ReadFile(filepath.Join("..", scheduleRecipesPage))
	require.NoError(t, err)

	_, section, found := strings.Cut(string(page), "# "+title+"\n")
	require.True(t, found, title)
	section, _, _ = strings.Cut(section, "\n##")
	return section
}

// A scheduleSite runs a schedule on its own Redis, with two schedulers as if on two hosts.
type scheduleSite struct {
	*shell
	file string
}

func newScheduleSite(t *testing.T, name, config string) *scheduleSite {
	t.Helper()
	dir := t.TempDir()
	s := &scheduleSite{file: name + ".yaml"}
	require.NoError(t, os.WriteFile(filepath.Join(dir, s.file), []byte(config), 0o600))
	require.NoError(t, os.Symlink(os.Getenv(binarytest.BinaryPath), filepath.Join(dir, "lockkeeper")))

	s.shell = newShell(t, dir, []string{"PATH=" + dir + ":" + os.Getenv("PATH"), "LOCKKEEPER_REDIS=" + redistest.Start(t).URL()})
	t.Cleanup(s.stop)
	s.serve("lockkeeper schedule run -f "+s.file, "started", 2)
	s.waitFor("both schedulers have registered", func() bool { return len(s.status().Processes) == 2 })
	return s
}

// scheduleStatus is part of the output of schedule ls --json.
type scheduleStatus struct {
	Jobs      []scheduledJob
	Processes []any
}

type scheduledJob struct {
	Name             string
	Next             time.Time
	Request, Running any
}

func (s *scheduleSite) status() (status scheduleStatus) {
	s.t.Helper()
	s.readJSON("ls", &status)
	return status
}

func (s *scheduleSite) history(job string) (runs []struct{ Outcome string }) {
	s.t.Helper()
	s.readJSON("history "+job, &runs)
	return runs
}

func (s *scheduleSite) readJSON(command string, into any) {
	s.t.Helper()
	out := s.mustRun("lockkeeper schedule " + command + " --json -f " + s.file)
	require.NoError(s.t, json.Unmarshal([]byte(out), into), out)
}

// waitForRuns waits until a job has finished a number of runs, and checks the outcome of the last one.
func (s *scheduleSite) waitForRuns(job string, runs int, outcome string) {
	s.t.Helper()
	s.waitFor(job+" has run", func() bool { return len(s.history(job)) >= runs })
	assert.Equal(s.t, s.history(job)[0].Outcome, outcome)
}

// assertIdleAfter checks that a job has had exactly this many runs, and that no other is coming. A run is first
// requested, then running, then in the history, so reading in that order finds it without a sleep.
func (s *scheduleSite) assertIdleAfter(job string, runs int) {
	s.t.Helper()
	jobs := s.status().Jobs
	i := slices.IndexFunc(jobs, func(j scheduledJob) bool { return j.Name == job })
	require.GreaterOrEqual(s.t, i, 0, job)

	assert.True(s.t, jobs[i].Request == nil, "a trigger is pending")
	assert.True(s.t, jobs[i].Running == nil, "a run is in progress")
	assert.True(s.t, jobs[i].Next.After(time.Now().AddDate(10, 0, 0)), "the job would run by itself", jobs[i].Next)
	assert.Equal(s.t, len(s.history(job)), runs)
}
