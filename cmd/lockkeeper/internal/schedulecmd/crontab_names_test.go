package schedulecmd

import (
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/config"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// equalLines returns a crontab in which each | is the same line, and each other word sets a variable.
func equalLines(line, words string) string {
	return "CRON_TZ=UTC\n" + strings.NewReplacer(" ", "\n", "|", line).Replace(words) + "\n"
}

// Each case is a series of files, with the job of each line: the same letter is the same job.
func TestJobsFollowTheirLines(t *testing.T) {
	for what, steps := range map[string][]string{
		"lines go":                    {"T=a | T=b | T=c | -> abc", "T=b | T=c | -> bc", "T=c | -> c"},
		"lines move":                  {"T=a | T=b | T=c | -> abc", "T=c | T=a | T=b | -> cab"},
		"lines come":                  {"T=a | -> a", "T=b | T=a | -> ba", "T=c | T=b | T=a | -> cba", "T=b | -> b"},
		"a line comes back":           {"T=a | T=b | -> ab", "T=b | -> b", "T=b | T=a | -> ba"},
		"a line is replaced":          {"T=a | T=b | -> ab", "T=c | T=b | -> cb", "T=d | -> d"},
		"a line becomes two others":   {"T=a | -> a", "T=b | T=c | -> bc"},
		"zones":                       {"| CRON_TZ=Asia/Tokyo | -> ab", "CRON_TZ=Asia/Tokyo | -> b"},
		"a single line's variables":   {"| -> a", "P=1 | -> a", "P=2 Q=1 | -> a"},
		"a common variable":           {"P=1 T=a | T=b | -> ab", "P=2 T=b | T=a | -> ba", "T=a | -> a"},
		"a common variable, and more": {"P=1 T=a | -> a", "P=2 T=b | T=a | -> ba"},
		"a variable that one lacks":   {"P=1 | X=1 | -> ab", "P=2 | X=1 | -> ab"},
		"a variable goes with a line": {"T=a | X=1 T=b | T=c | -> abc", "T=c | -> c"},
		"two variables":               {"T=a U=x | U=y | T=b | U=x | -> abcd", "P=1 T=a U=z | U=y | T=b | U=x | -> ebcd"},
		"the very same line":          {"P=1 | | -> ab", "P=2 | | | -> abc", "P=2 | -> a"},

		"lines move past variables":      {"T=a | M=1 L=1 T=b | -> ab", "T=b | M=1 L=1 T=a | -> ba"},
		"zones move past variables":      {"| M=1 L=1 CRON_TZ=Asia/Tokyo | -> ab", "CRON_TZ=Asia/Tokyo | M=1 L=1 CRON_TZ=UTC | -> ba"},
		"variables move past a line":     {"T=a | M=1 L=1 T=b | -> ab", "M=1 L=1 T=a | -> a"},
		"a line moves past two values":   {"T=a | M=1 T=b | M=2 T=c | -> abc", "M=1 T=b | M=2 T=c | T=a | -> bca"},
		"a variable comes between lines": {"P=1 T=a | T=b | -> ab", "P=1 T=a | P=2 T=b | -> ab", "P=3 T=a | T=b | -> ab"},
		"one of two variables goes":      {"M=1 T=a | M=2 T=b | -> ab", "T=b | -> b"},
		"one of two variables changes":   {"R=1 T=a | R=2 T=b | -> ab", "R=1 T=c | R=2 T=b | -> cb"},
		"two variables change partners":  {"R=1 T=a | R=2 T=b | -> ab", "R=1 T=b | R=2 T=a | -> cd"},
		"a line goes, and another comes": {"R=1 T=a | R=2 T=b | -> ab", "R=2 T=b | -> b", "R=2 T=b | R=1 T=c | -> bc"},
		"a deleted line has no heir":     {"P=1 T=a | T=b | -> ab", "P=1 T=b | -> b", "P=2 T=b | T=a | -> bc"},
		"a line is back beside another":  {"T=a | T=b | -> ab", "T=b | -> b", "T=a | T=c | -> ac"},
		"a line without the variable":    {"| T=a | -> ab", "T=c | T=a | -> cb"},
		"a second line adds a variable":  {"P=1 | -> a", "P=2 | X=1 | -> ab", "P=3 | -> a"},
		"the last line's variables":      {"P=1 T=a | T=b | -> ab", "P=2 T=b | -> b", "P=3 T=b | -> b", "P=4 T=b | -> b"},
	} {
		for _, start := range []string{"a new schedule", "one of a release", "white space"} {
			var records jobRecords
			names := make(map[rune]string)
			for _, step := range steps {
				words, want, _ := strings.Cut(step, " -> ")
				line := "@daily x"
				if start == "white space" {
					line += " "
				}
				s, err := config.ParseCrontab([]byte(equalLines(line, words)), "f", config.Crontab{Name: "f"})
				require.NoError(t, err)
				n := naming{jobs: s.Jobs, stored: make(map[string]bool)}
				for _, job := range s.Jobs {
					n.stored[job.Line.NumberedName] = start == "one of a release"
				}
				var ofJobs []jobRecord
				isFirst := records == nil
				ofJobs, records = n.apply(records)
				for i, letter := range want {
					got := ofJobs[i]
					if isFirst && !got.hasName(s.Jobs[i].Line.NumberedName) {
						t.Errorf("%s, %s: %+v shares no name with the releases", what, start, got)
					}
					if names[letter] == "" {
						names[letter] = got.Name
					}
					for other, name := range names {
						if (other == letter) != got.hasName(name) {
							t.Errorf("%s, %s, %s: %c is %+v, and %c was %s", what, start, step, letter, got, other, name)
						}
					}
				}
			}
		}
	}
}

// randomFile returns the words for a file with these tasks in a random order. A password above all lines has one of
// three values, and unrelated variables stand anywhere.
func randomFile(random *rand.Rand, tasks []int) string {
	random.Shuffle(len(tasks), func(i, j int) { tasks[i], tasks[j] = tasks[j], tasks[i] })
	var words []string
	for _, task := range tasks {
		words = append(words, fmt.Sprintf("REGION=%d TASK=%d |", task%3, task))
	}
	for i := range random.IntN(5) {
		words = slices.Insert(words, random.IntN(len(words)+1), fmt.Sprintf("OTHER%d=%d", i, random.IntN(2)))
	}
	return fmt.Sprintf("PASSWORD=%d %s", random.IntN(3), strings.Join(words, " "))
}

// With each deploy, tasks move, go and come, and the other variables change. Each task keeps a name of its own, also in
// the processes that still run an earlier file.
func TestJobsFollowTheirLinesThroughRandomDeploys(t *testing.T) {
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 0))
		var records jobRecords
		var processes []naming
		var files []string
		tasks, nextTask := []int{0, 1, 2}, 3
		nameOf, taskOf := make(map[int]string), make(map[string]int)
		for range 6 {
			words := randomFile(random, tasks)
			files = append(files, words)
			s, err := config.ParseCrontab([]byte(equalLines("@daily x", words)), "f", config.Crontab{Name: "f"})
			require.NoError(t, err)
			started := naming{jobs: s.Jobs}
			started.current, records = started.apply(records)
			for i, task := range tasks {
				name := started.current[i].Name
				owner, isUsed := taskOf[name]
				if isUsed && owner != task || !isUsed && nameOf[task] != "" {
					t.Fatalf("seed %d: task %d is %s, and the names were %v; files: %q", seed, task, name, nameOf, files)
				}
				nameOf[task], taskOf[name] = name, task
			}
			processes = append(processes, started)
			for i, p := range processes {
				var ofJobs []jobRecord
				ofJobs, records = p.apply(records)
				if !slices.EqualFunc(ofJobs, p.current, jobRecord.hasSameNames) {
					t.Fatalf("seed %d: the process with file %d has other names now; files: %q", seed, i, files)
				}
			}
			tasks = tasks[:1+random.IntN(len(tasks))]
			for range random.IntN(3) {
				tasks = append(tasks, nextTask)
				nextTask++
			}
			if len(tasks) == 1 { // a single line would keep its name whatever its task is
				tasks = append(tasks, nextTask)
				nextTask++
			}
		}
	}
}

// A taskStage has a crontab with one equal line for each task. A task appends its name and its tick to a file.
type taskStage struct {
	t          *testing.T
	server     *redistest.Server
	times, out string
}

func newTaskStage(t *testing.T, times string) *taskStage {
	return &taskStage{t, redistest.Start(t), times, clitest.WriteFile(t, "out", "")}
}

// args returns a command of schedule for a crontab with a task for each letter.
func (s *taskStage) args(tasks, command string) []string {
	var words []string
	for _, task := range tasks {
		words = append(words, fmt.Sprintf("TASK=%c |", task))
	}
	line := s.times + " echo $TASK $LOCKKEEPER_SCHEDULED >> " + s.out + "; while [ -e " + s.out + ".hold ]; do sleep 0.05; done"
	file := clitest.WriteFile(s.t, "sync.crontab", equalLines(line, strings.Join(words, " ")))
	return slices.Concat([]string{"schedule"}, strings.Fields(command), []string{"--crontab", file, "--redis", s.server.URL()})
}

func (s *taskStage) status(v clitest.Version, tasks string) (found status) {
	s.t.Helper()
	v.Read(s.t, &found, s.args(tasks, "ls")...)
	return found
}

// start starts a process, and waits until Redis has it and its jobs.
func (s *taskStage) start(v clitest.Version, tasks string) *clitest.Process {
	s.t.Helper()
	process := v.Start(s.t, s.args(tasks, "run")...)
	s.awaitAgreement(v, tasks, process)
	return process
}

// awaitAgreement waits until a process has the names that schedule ls has for its file.
func (s *taskStage) awaitAgreement(v clitest.Version, tasks string, process *clitest.Process) {
	s.t.Helper()
	redistest.WaitFor(s.t, "the process has the jobs of its file", func() bool {
		found, agrees := s.status(v, tasks), false
		for _, member := range found.Processes {
			if strings.HasSuffix(member.Label, fmt.Sprint("/", process.Cmd.Process.Pid)) {
				agrees = !member.ConfigDiffers
			}
		}
		for _, job := range found.Jobs {
			agrees = agrees && s.server.Do(s.t, "HEXISTS", "lockkeeper:schedule:{sync/"+job.Name+"}:state", "last") == int64(1)
		}
		return agrees
	})
}

// checkedNames returns the names that schedule check shows.
func (s *taskStage) checkedNames(v clitest.Version, tasks string) []string {
	return regexp.MustCompile(`(?m)^echo-[\w-]+`).FindAllString(v.Program(s.t, s.args(tasks, "check")...).Stdout, -1)
}

// A pause and a history stay with their task while equal lines go and come.
func TestCrontabKeepsNames(t *testing.T) {
	t.Parallel()
	s := newTaskStage(t, "0 0 1 1 *")
	names := s.checkedNames("", "abc")
	process := s.start("", "abc")
	clitest.Run(t, s.args("abc", "pause --reason retired "+names[0])...).Assert(t, cli.ExitOK, "", "")
	clitest.Run(t, s.args("abc", "trigger --wait "+names[2])...).Assert(t, cli.ExitOK, "", "")
	process.Stop()
	for _, tasks := range []string{"bc", "c", "dc"} {
		s.start("", tasks).Stop()
		jobs := s.status("", tasks).Jobs
		c := jobs[len(jobs)-1]
		assert.Equal(t, c.Name, names[2], tasks)
		require.NotEqual(t, c.Succeeded, nil, tasks)
		assert.Equal(t, jobs[0].Paused, nil, tasks)
	}
	clitest.Run(t, s.args("c", "history "+s.checkedNames("", "c")[0])...).Assert(t, cli.ExitOK, " ok ", "")
	clitest.Run(t, s.args("c", "history "+names[0])...).Assert(t, cli.ExitUsage, "", "has no job")

	const key = "lockkeeper:crontab:{sync}:lk-jobs:lk-places"
	clitest.Run(t, "schedule", "forget", "sync/"+names[0], "--yes", "--redis", s.server.URL()).Assert(t, cli.ExitOK, "", "")
	s.start("", "c").Stop()
	records := s.server.Do(t, "HGET", key, "jobs").(string)
	assert.NotContains(t, records, names[0])
	assert.Contains(t, records, names[1])
	clitest.Run(t, "schedule", "forget", "sync", "--yes", "--redis", s.server.URL()).Assert(t, cli.ExitOK, "", "")
	if s.server.Do(t, "EXISTS", key) != int64(0) {
		t.Error("the records of a forgotten schedule are left")
	}
}

// A process restores records that Redis has lost. If another process was faster, it takes the names of that one, and
// its running command goes on.
func TestCrontabAfterALossOfData(t *testing.T) {
	testcost.Long(t, "the wait for the next look at the records")
	t.Parallel()
	const key = "lockkeeper:crontab:{sync}:lk-jobs:lk-places"
	s := newTaskStage(t, "0 0 1 1 *")
	s.start("", "b").Stop()
	name := s.status("", "b").Jobs[0].Name
	process := s.start("", "ab")
	s.server.Do(t, "DEL", key)
	redistest.WaitFor(t, "the records are back", func() bool { return s.server.Do(t, "EXISTS", key) == int64(1) })
	if got := s.status("", "ab").Jobs[1].Name; got != name {
		t.Errorf("the job %s is called %s now", name, got)
	}

	require.NoError(t, os.WriteFile(s.out+".hold", nil, 0o600))
	clitest.Run(t, s.args("ab", "trigger "+name)...).Assert(t, cli.ExitOK, "", "")
	redistest.WaitFor(t, "the command runs", func() bool { return clitest.ReadFile(t, s.out) != "" })
	other := &taskStage{t, redistest.Start(t), s.times, s.out}
	other.start("", "ab").Stop()
	s.server.Do(t, "HSET", key, "digest", other.server.Do(t, "HGET", key, "digest").(string), "jobs", other.server.Do(t, "HGET", key, "jobs").(string))
	process.WaitForLog("to match other schedulers")
	redistest.WaitFor(t, "the job has its new name", func() bool {
		return s.server.Do(t, "EXISTS", "lockkeeper:schedule:{sync/"+s.checkedNames("", "ab")[1]+"}:state") == int64(1)
	})
	require.NoError(t, os.Remove(s.out+".hold"))
	var history string
	redistest.WaitFor(t, "the command has ended", func() bool {
		history = clitest.Run(t, "schedule", "history", "sync/"+name, "--json", "--redis", s.server.URL()).Stdout
		return strings.Contains(history, "outcome")
	})
	assert.Contains(t, history, `"ok"`, "the command was ended")
	process.Stop()
}

// wantOnce checks that these tasks have run a tick, and that no task has run any tick twice.
func (s *taskStage) wantOnce(what, tasks string, tick time.Time) {
	s.t.Helper()
	ran, got := slices.Sorted(strings.Lines(clitest.ReadFile(s.t, s.out))), ""
	for _, line := range ran {
		if task, isTick := strings.CutSuffix(line, " "+tick.Format(time.RFC3339)+"\n"); isTick {
			got += task
		}
	}
	if got != tasks || len(slices.Compact(slices.Clone(ran))) != len(ran) {
		s.t.Errorf("%s: got %q, want the tasks %s once at %s", what, ran, tasks, tick)
	}
}
