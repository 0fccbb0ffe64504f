package schedulecmd

import (
	"bufio"
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/binarytest"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

// BenchmarkBurst compares a scheduler's CPU time for 100 and 1,000 jobs that are due together. It fails unless every
// job runs exactly once, with no alert. Set LOCKKEEPER_TEST_BINARY to measure another build.
func BenchmarkBurst(b *testing.B) {
	if _, err := os.Stat("/proc/self/schedstat"); err != nil {
		b.Skip("needs Linux's scheduler statistics")
	}

	for _, kind := range []string{"guarded", "leader"} {
		b.Run(kind, func(b *testing.B) {
			var small, large time.Duration
			for b.Loop() {
				small += runBurst(b, 100, kind == "leader")
				large += runBurst(b, 1000, kind == "leader")
			}

			b.ReportMetric(0, "ns/op") // mostly the wait for the tick
			b.ReportMetric(small.Seconds()/float64(b.N), "cpu-s/100-jobs")
			b.ReportMetric(large.Seconds()/float64(b.N), "cpu-s/1000-jobs")
			b.ReportMetric(float64(large)/float64(small), "ratio")
		})
	}
}

// runBurst returns the CPU time of a scheduler from its start to the end of one tick, excluding its commands.
func runBurst(b *testing.B, jobs int, isLeader bool) time.Duration {
	b.Helper()
	server := redistest.Start(b)
	dir := b.TempDir()
	due := time.Now().Add(3 * time.Second).UnixMilli() // intervals start at the epoch, so this one has a single tick
	var file strings.Builder
	file.WriteString("schedule: burst\njobs:\n")
	for i := range jobs {
		const command = "shell: 'echo %[1]d >> ran; sleep 2', on_failure: [touch, alert]"
		fmt.Fprintf(&file, "  - {name: j%d, every: %dms, leader: %t, "+command+"}\n", i, due, isLeader)
	}

	self, err := os.Executable()
	if err != nil {
		b.Fatal(err)
	}
	binary := cmp.Or(os.Getenv(binarytest.BinaryPath), self)
	cmd := exec.CommandContext(b.Context(), binary, "schedule", "run", "-f", "-", "--redis", server.URL())
	cmd.Dir = dir
	cmd.Env = []string{binarytest.AsProgram + "=1", "PATH=" + os.Getenv("PATH")}
	cmd.Stdin = strings.NewReader(file.String())
	log, err := cmd.StderrPipe()
	if err != nil {
		b.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		b.Fatal(err)
	}
	defer time.AfterFunc(time.Minute, func() { _ = cmd.Process.Kill() }).Stop()

	var cpu time.Duration
	var ended, succeeded int
	for lines := bufio.NewScanner(log); lines.Scan(); {
		if !strings.Contains(lines.Text(), "run ended") {
			continue
		}
		if strings.Contains(lines.Text(), "outcome=ok") {
			succeeded++
		}
		ended++
		if ended == jobs {
			cpu = cpuTime(cmd.Process.Pid)
			_ = cmd.Process.Signal(syscall.SIGTERM) // Wait reports a scheduler that has died
		}
	}
	if err := cmd.Wait(); err != nil {
		b.Errorf("scheduler: %v", err)
	}

	ran, _ := os.ReadFile(filepath.Join(dir, "ran")) // missing if nothing ran
	starts := strings.Fields(string(ran))
	distinct := make(map[string]bool)
	for _, job := range starts {
		distinct[job] = true
	}
	if len(starts) != jobs || len(distinct) != jobs || succeeded != jobs {
		b.Errorf("got %d starts of %d jobs and %d successes in %s of CPU time, want %d of each",
			len(starts), len(distinct), succeeded, cpu, jobs)
	}
	if _, err := os.Stat(filepath.Join(dir, "alert")); err == nil {
		b.Errorf("got an alert with %d jobs, want none", jobs)
	}
	return cpu
}

// cpuTime adds up the run time of a process's threads. Unlike its rusage, that excludes its children.
func cpuTime(pid int) (total time.Duration) {
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", pid))
	for _, file := range files {
		text, _ := os.ReadFile(file)
		runTime, _, _ := strings.Cut(string(text), " ")
		nanoseconds, _ := strconv.ParseInt(runTime, 10, 64)
		total += time.Duration(nanoseconds)
	}
	return total
}
