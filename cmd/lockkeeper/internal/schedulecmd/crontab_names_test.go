package schedulecmd

import (
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/config"
	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
	"github.com/lockkeeper/lockkeeper/schedule"
)

// identicalLines returns a crontab in which each | in words becomes line, and every other word sets a variable.
func identicalLines(line, words string) string {
	return "CRON_TZ=UTC\n" + strings.NewReplacer(" ", "\n", "|", line).Replace(words) + "\n"
}

// A crontabRevision is one version of a crontab whose job lines are identical.
type crontabRevision struct {
	words string // see identicalLines
	jobs  string // a letter for each job line; the same letter in two revisions means the same job
}

func TestJobsFollowTheirLines(t *testing.T) {
	for name, revisions := range map[string][]crontabRevision{
		"lines removed":              {{"T=a | T=b | T=c |", "abc"}, {"T=b | T=c |", "bc"}, {"T=c |", "c"}},
		"lines reordered":            {{"T=a | T=b | T=c |", "abc"}, {"T=c | T=a | T=b |", "cab"}},
		"lines added":                {{"T=a |", "a"}, {"T=b | T=a |", "ba"}, {"T=c | T=b | T=a |", "cba"}, {"T=b |", "b"}},
		"line restored":              {{"T=a | T=b |", "ab"}, {"T=b |", "b"}, {"T=b | T=a |", "ba"}},
		"line replaced":              {{"T=a | T=b |", "ab"}, {"T=c | T=b |", "cb"}, {"T=d |", "d"}},
		"line replaced by two":       {{"T=a |", "a"}, {"T=b | T=c |", "bc"}},
		"time zones":                 {{"| CRON_TZ=Asia/Tokyo |", "ab"}, {"CRON_TZ=Asia/Tokyo |", "b"}},
		"only line edited":           {{"|", "a"}, {"P=1 |", "a"}, {"P=2 Q=1 |", "a"}},
		"shared variable edited":     {{"P=1 T=a | T=b |", "ab"}, {"P=2 T=b | T=a |", "ba"}, {"T=a |", "a"}},
		"shared edit and new line":   {{"P=1 T=a |", "a"}, {"P=2 T=b | T=a |", "ba"}},
		"variable on one line":       {{"P=1 | X=1 |", "ab"}, {"P=2 | X=1 |", "ab"}},
		"variable removed with line": {{"T=a | X=1 T=b | T=c |", "abc"}, {"T=c |", "c"}},
		"two variables":              {{"T=a U=x | U=y | T=b | U=x |", "abcd"}, {"P=1 T=a U=z | U=y | T=b | U=x |", "ebcd"}},
		"exact duplicates":           {{"P=1 | |", "ab"}, {"P=2 | | |", "abc"}, {"P=2 |", "a"}},

		"lines pass variables": {{"T=a | M=1 L=1 T=b |", "ab"}, {"T=b | M=1 L=1 T=a |", "ba"}},
		"zones pass variables": {
			{"| M=1 L=1 CRON_TZ=Asia/Tokyo |", "ab"}, {"CRON_TZ=Asia/Tokyo | M=1 L=1 CRON_TZ=UTC |", "ba"},
		},
		"variables pass a line":   {{"T=a | M=1 L=1 T=b |", "ab"}, {"M=1 L=1 T=a |", "a"}},
		"line passes two values":  {{"T=a | M=1 T=b | M=2 T=c |", "abc"}, {"M=1 T=b | M=2 T=c | T=a |", "bca"}},
		"variable between lines":  {{"P=1 T=a | T=b |", "ab"}, {"P=1 T=a | P=2 T=b |", "ab"}, {"P=3 T=a | T=b |", "ab"}},
		"one variable removed":    {{"M=1 T=a | M=2 T=b |", "ab"}, {"T=b |", "b"}},
		"one variable edited":     {{"R=1 T=a | R=2 T=b |", "ab"}, {"R=1 T=c | R=2 T=b |", "cb"}},
		"variables recombined":    {{"R=1 T=a | R=2 T=b |", "ab"}, {"R=1 T=b | R=2 T=a |", "cd"}},
		"removal then addition":   {{"R=1 T=a | R=2 T=b |", "ab"}, {"R=2 T=b |", "b"}, {"R=2 T=b | R=1 T=c |", "bc"}},
		"deleted name not reused": {{"P=1 T=a | T=b |", "ab"}, {"P=1 T=b |", "b"}, {"P=2 T=b | T=a |", "bc"}},
		"restored with new line":  {{"T=a | T=b |", "ab"}, {"T=b |", "b"}, {"T=a | T=c |", "ac"}},
		"line without variable":   {{"| T=a |", "ab"}, {"T=c | T=a |", "cb"}},
		"new line adds variable":  {{"P=1 |", "a"}, {"P=2 | X=1 |", "ab"}, {"P=3 |", "a"}},
		"last line edited":        {{"P=1 T=a | T=b |", "ab"}, {"P=2 T=b |", "b"}, {"P=3 T=b |", "b"}, {"P=4 T=b |", "b"}},
	} {
		t.Run(name, func(t *testing.T) {
			const fresh, upgraded = false, true
			t.Run("new schedule", func(t *testing.T) { assertJobNames(t, "@daily x", fresh, revisions) })
			t.Run("upgraded schedule", func(t *testing.T) { assertJobNames(t, "@daily x", upgraded, revisions) })
			t.Run("trailing space", func(t *testing.T) { assertJobNames(t, "@daily x ", fresh, revisions) })
		})
	}
}

// assertJobNames deploys each revision in turn, and checks that every job keeps its own name. If upgraded is set,
// Redis already has state under the numbered names that release 0.3 stored.
func assertJobNames(t *testing.T, line string, upgraded bool, revisions []crontabRevision) {
	var records jobRecords
	names := make(map[rune]string)
	for _, revision := range revisions {
		s, err := config.ParseCrontab([]byte(identicalLines(line, revision.words)), "f", config.Crontab{Name: "f"})
		require.NoError(t, err)
		n := naming{jobs: s.Jobs, stored: make(map[string]bool)}
		for _, job := range s.Jobs {
			n.stored[job.Line.NumberedName] = upgraded
		}
		isFirst := records == nil

		var assigned []jobRecord
		assigned, records = n.apply(records)

		for i, letter := range revision.jobs {
			got := assigned[i]
			if isFirst {
				assert.True(t, got.hasName(s.Jobs[i].Line.NumberedName), "must keep the stored name", got)
			}
			if names[letter] == "" {
				names[letter] = got.Name
			}
			for other, name := range names {
				note := fmt.Sprintf("%q: does job %c have the name %s of job %c?", revision.words, letter, name, other)
				assert.Equal(t, got.hasName(name), other == letter, note, got)
			}
		}
	}
}

// randomFile shuffles tasks and returns the words of a crontab that runs them. The file starts with one of three
// passwords, and has unrelated variables at random positions.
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

// Each deploy reorders, removes and adds tasks, and changes other variables. Every task keeps its own name, even in
// schedulers that still run an earlier file.
func TestJobsFollowTheirLinesThroughRandomDeploys(t *testing.T) {
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 0))
		var records jobRecords
		var processes []naming
		var files []string
		tasks := []int{0, 1, 2}
		nextTask := len(tasks)
		nameOf, taskOf := make(map[int]string), make(map[string]int)

		for range 6 {
			words := randomFile(random, tasks)
			files = append(files, words)
			note := fmt.Sprintf("seed %d, files %q", seed, files)
			s, err := config.ParseCrontab([]byte(identicalLines("@daily x", words)), "f", config.Crontab{Name: "f"})
			require.NoError(t, err)

			started := naming{jobs: s.Jobs}
			started.current, records = started.apply(records)
			for i, task := range tasks {
				name := started.current[i].Name
				if owner, isUsed := taskOf[name]; isUsed {
					require.Equal(t, task, owner, "a task took another task's name", note)
				} else {
					require.Equal(t, nameOf[task], "", "a task was renamed", note)
				}
				nameOf[task], taskOf[name] = name, task
			}

			processes = append(processes, started)
			for i, p := range processes {
				var assigned []jobRecord
				assigned, records = p.apply(records)
				if !slices.EqualFunc(assigned, p.current, jobRecord.hasSameNames) {
					t.Fatalf("scheduler %d: got %+v, want the names of %+v; %s", i, assigned, p.current, note)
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

const thisVersion clitest.Version = ""

const syncRecordsKey = "lockkeeper:crontab:{sync}:lk-jobs:lk-places"

// A taskFixture runs crontabs with one identical line per task. A task appends its name and scheduled time to out.
type taskFixture struct {
	t          *testing.T
	server     *redistest.Server
	times, out string
}

func newTaskFixture(t *testing.T, times string) *taskFixture {
	return &taskFixture{t: t, server: redistest.Start(t), times: times, out: clitest.WriteFile(t, "out", "")}
}

// args returns the arguments of a schedule subcommand, for a crontab with one task per letter of tasks.
func (f *taskFixture) args(tasks, command string) []string {
	var words []string
	for _, task := range tasks {
		words = append(words, fmt.Sprintf("TASK=%c |", task))
	}
	hold := "while [ -e " + f.out + ".hold ]; do sleep 0.05; done"
	line := f.times + " echo $TASK $LOCKKEEPER_SCHEDULED >> " + f.out + "; " + hold
	file := clitest.WriteFile(f.t, "sync.crontab", identicalLines(line, strings.Join(words, " ")))
	return append(strings.Fields("schedule "+command), "--crontab", file, "--redis", f.server.URL())
}

func (f *taskFixture) status(v clitest.Version, tasks string) (found status) {
	f.t.Helper()
	v.Read(f.t, &found, f.args(tasks, "ls")...)
	return found
}

// start starts a scheduler, and waits until it and its jobs are registered in Redis.
func (f *taskFixture) start(v clitest.Version, tasks string) *clitest.Process {
	f.t.Helper()
	process := v.Start(f.t, f.args(tasks, "run")...)
	f.waitForMatchingJobs(v, tasks, process)
	return process
}

// waitForMatchingJobs waits until a scheduler uses the job names that schedule ls shows for its file.
func (f *taskFixture) waitForMatchingJobs(v clitest.Version, tasks string, process *clitest.Process) {
	f.t.Helper()
	redistest.WaitFor(f.t, "the process has the jobs of its file", func() bool {
		found := f.status(v, tasks)
		agrees := false
		for _, member := range found.Processes {
			if strings.HasSuffix(member.Label, fmt.Sprint("/", process.Cmd.Process.Pid)) {
				agrees = !member.ConfigDiffers
			}
		}
		for _, job := range found.Jobs {
			key := "lockkeeper:schedule:{sync/" + job.Name + "}:state"
			agrees = agrees && f.server.Do(f.t, "HEXISTS", key, "last") == int64(1)
		}
		return agrees
	})
}

// checkedNames returns the names that schedule check shows.
func (f *taskFixture) checkedNames(v clitest.Version, tasks string) []string {
	return regexp.MustCompile(`(?m)^echo-[\w-]+`).FindAllString(v.Program(f.t, f.args(tasks, "check")...).Stdout, -1)
}

// A task keeps its pause state and history while identical lines are removed and added.
func TestCrontabKeepsNames(t *testing.T) {
	t.Parallel()
	s := newTaskFixture(t, "0 0 1 1 *")
	names := s.checkedNames(thisVersion, "abc")
	process := s.start(thisVersion, "abc")
	clitest.Run(t, s.args("abc", "pause --reason retired "+names[0])...).Assert(t, cli.ExitOK, "", "")
	clitest.Run(t, s.args("abc", "trigger --wait "+names[2])...).Assert(t, cli.ExitOK, "", "")
	process.Stop()

	for _, tasks := range []string{"bc", "c", "dc"} {
		s.start(thisVersion, tasks).Stop()
		jobs := s.status(thisVersion, tasks).Jobs
		c := jobs[len(jobs)-1]
		assert.Equal(t, c.Name, names[2], tasks)
		require.NotEqual(t, c.Succeeded, nil, tasks)
		assert.Equal(t, jobs[0].Paused, nil, tasks)
	}

	clitest.Run(t, s.args("c", "history "+s.checkedNames(thisVersion, "c")[0])...).Assert(t, cli.ExitOK, " ok ", "")
	clitest.Run(t, s.args("c", "history "+names[0])...).Assert(t, cli.ExitUsage, "", "has no job")

	forget := func(name string) clitest.Result {
		return clitest.Run(t, "schedule", "forget", name, "--yes", "--redis", s.server.URL())
	}
	forget("sync/"+names[0]).Assert(t, cli.ExitOK, "", "")
	s.start(thisVersion, "c").Stop()
	records := s.server.Do(t, "HGET", syncRecordsKey, "jobs").(string)
	assert.NotContains(t, records, names[0])
	assert.Contains(t, records, names[1])

	forget("sync").Assert(t, cli.ExitOK, "", "")
	assert.False(t, keyExists(t, s.server, syncRecordsKey), "forgetting a schedule must delete its records")
}

// A scheduler restores the records that Redis has lost. If another scheduler was faster, it adopts that one's names
// without interrupting its running command.
func TestCrontabNamesRecoverFromDataLoss(t *testing.T) {
	testcost.Long(t, "the wait for the next check of the records")
	t.Parallel()
	s := newTaskFixture(t, "0 0 1 1 *")
	s.start(thisVersion, "b").Stop()
	name := s.status(thisVersion, "b").Jobs[0].Name
	process := s.start(thisVersion, "ab")

	s.server.Do(t, "DEL", syncRecordsKey)
	redistest.WaitFor(t, "the records are restored", func() bool { return keyExists(t, s.server, syncRecordsKey) })
	assert.Equal(t, s.status(thisVersion, "ab").Jobs[1].Name, name)

	require.NoError(t, os.WriteFile(s.out+".hold", nil, 0o600))
	clitest.Run(t, s.args("ab", "trigger "+name)...).Assert(t, cli.ExitOK, "", "")
	redistest.WaitFor(t, "the command runs", func() bool { return clitest.ReadFile(t, s.out) != "" })

	other := &taskFixture{t: t, server: redistest.Start(t), times: s.times, out: s.out}
	other.start(thisVersion, "ab").Stop()
	otherField := func(field string) string { return other.server.Do(t, "HGET", syncRecordsKey, field).(string) }
	s.server.Do(t, "HSET", syncRecordsKey, "digest", otherField("digest"), "jobs", otherField("jobs"))
	process.WaitForLog("to match other schedulers")
	redistest.WaitFor(t, "the job has its new name", func() bool {
		return keyExists(t, s.server, "lockkeeper:schedule:{sync/"+s.checkedNames(thisVersion, "ab")[1]+"}:state")
	})

	require.NoError(t, os.Remove(s.out+".hold"))
	var history string
	redistest.WaitFor(t, "the command has ended", func() bool {
		history = clitest.Run(t, "schedule", "history", "sync/"+name, "--json", "--redis", s.server.URL()).Stdout
		return strings.Contains(history, "outcome")
	})
	assert.Contains(t, history, `"ok"`, "the rename must not terminate the command")
	process.Stop()
}

// A crontabFixture deploys versions of the crontab app.crontab.
type crontabFixture struct {
	t      *testing.T
	server *redistest.Server
	file   string
}

func newCrontabFixture(t *testing.T) *crontabFixture {
	return &crontabFixture{t: t, server: redistest.Start(t), file: clitest.WriteFile(t, "app.crontab", "")}
}

func (f *crontabFixture) args(command string) []string {
	return append(strings.Fields(command), "--crontab", f.file, "--redis", f.server.URL())
}

func (f *crontabFixture) run(command string) clitest.Result {
	f.t.Helper()
	return clitest.Run(f.t, f.args(command)...)
}

// deploy starts a scheduler with these lines, and returns the status of its first job once Redis has it.
func (f *crontabFixture) deploy(v clitest.Version, lines ...string) (*clitest.Process, schedule.JobStatus) {
	f.t.Helper()
	overwrite(f.t, f.file, "CRON_TZ=UTC\n"+strings.Join(lines, "\n")+"\n")
	process := v.Start(f.t, f.args("schedule run --reload")...)
	var found status
	redistest.WaitFor(f.t, "Redis has the scheduler and its job", func() bool {
		v.Read(f.t, &found, f.args("schedule ls")...)
		isOwn := func(p monitor.ScheduleProcess) bool {
			return strings.HasSuffix(p.Label, fmt.Sprint("/", process.Cmd.Process.Pid))
		}
		return slices.ContainsFunc(found.Processes, isOwn) && f.hasField(found.Jobs[0].Name, "last")
	})
	return process, found.Jobs[0]
}

func (f *crontabFixture) hasField(job, field string) bool {
	return f.server.Do(f.t, "HEXISTS", "lockkeeper:schedule:{app/"+job+"}:state", field) == int64(1)
}

// awaitPausedNames waits until n job names are paused. A scheduler copies a pause before it plans a run, but may
// register the job first.
func (f *crontabFixture) awaitPausedNames(n int) {
	f.t.Helper()
	redistest.WaitFor(f.t, fmt.Sprint(n, " job names are paused"), func() bool {
		paused := 0
		for _, key := range f.server.Do(f.t, "KEYS", "lockkeeper:schedule:{app/*}:state").([]any) {
			if f.server.Do(f.t, "HEXISTS", key.(string), "pause") == int64(1) {
				paused++
			}
		}
		return paused == n
	})
}

func TestNamedEntryKeepsItsPauseAndHistory(t *testing.T) {
	t.Parallel()
	f := newCrontabFixture(t)
	process, derived := f.deploy(thisVersion, "@yearly echo first")
	f.run("schedule pause --reason audit "+derived.Name).Assert(t, cli.ExitOK, "", "")
	process.Stop()

	process, _ = f.deploy(thisVersion, "# lockkeeper: name=invoices", "@yearly echo first")
	f.awaitPausedNames(2)
	f.run("schedule trigger invoices --wait").Assert(t, cli.ExitOK, "", "")
	monitored := clitest.Run(t, "__complete", "schedule", "trigger", "--redis", f.server.URL(), "").Stdout
	assert.Contains(t, monitored, "app/invoices")
	assert.NotContains(t, monitored, derived.Name, "it would double each alert")
	process.Stop()

	process, job := f.deploy(thisVersion, "# lockkeeper: name=invoices", "@monthly echo second")
	assert.NotEqual(t, job.Paused, nil, "after the edit")
	assert.NotEqual(t, job.Succeeded, nil, "after the edit")
	f.awaitPausedNames(3) // the next name inherits the pause from the edited line's generated name
	process.Stop()

	_, job = f.deploy(thisVersion, "# lockkeeper: name=billing", "@monthly echo second")
	assert.Equal(t, job.Name, "billing")
	f.awaitPausedNames(4)
}

const entryWithToken = `@yearly AUTH="Bearer TOKEN" true`

func TestNewJobIsNotNamedAfterAValue(t *testing.T) {
	t.Parallel()
	for name, lines := range map[string][]string{
		"one entry":      {entryWithToken},
		"trailing space": {entryWithToken + " "},
		"copies":         {entryWithToken, "TASK=b", entryWithToken},
	} {
		t.Run(name, func(t *testing.T) {
			f := newCrontabFixture(t)

			_, job := f.deploy(thisVersion, lines...)
			f.run("schedule trigger --wait "+job.Name).Assert(t, cli.ExitOK, "", "")

			assertPrefix(t, job.Name, "job-")
			assert.NotContains(t, f.run("schedule ls --json").Stdout, "TOKEN")
			assert.NotContains(t, fmt.Sprint(f.server.Do(t, "KEYS", "*")), "TOKEN")
		})
	}
}

func TestExistingJobKeepsAValueAsItsName(t *testing.T) {
	t.Parallel()
	f := newCrontabFixture(t)
	process, job := f.deploy(thisVersion, entryWithToken)
	process.Stop()
	existing := strings.Replace(job.Name, "job", "TOKEN", 1)
	f.server.Do(t, "RENAME", "lockkeeper:schedule:{app/"+job.Name+"}:state", "lockkeeper:schedule:{app/"+existing+"}:state")
	f.server.Do(t, "DEL", recordsKey("lockkeeper:", "app"))

	process, job = f.deploy(thisVersion, entryWithToken)

	assert.Equal(t, job.Name, existing)
	process.WaitForLog("# lockkeeper: name=NAME")
}

// Whichever version registers an entry with a quoted value, the other one uses the same job.
func TestUpgradeSharesJobWithAValue(t *testing.T) {
	clitest.Upgrade(t, func(t *testing.T, first, second clitest.Version) {
		f := newCrontabFixture(t)

		_, registered := f.deploy(first, entryWithToken)
		_, adopted := f.deploy(second, entryWithToken)

		assert.Equal(t, adopted.Name, registered.Name)
		assert.Len(t, f.server.Do(t, "KEYS", "*:state").([]any), 1)
	})
}
