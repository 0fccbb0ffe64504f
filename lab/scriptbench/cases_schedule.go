package main

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/lab/rig"
)

// A schedule may have any number of processes, and a process any number of jobs that it can't run. The
// cases use these numbers.
const (
	processes  = 100
	unableJobs = 10
	listedJobs = 10_000
	mostRuns   = 10_000 // of Config.Runs of package schedule

	fullHistory = 100 // runs; the default of Config.Runs
)

// jobstore is the package with the scripts of schedules.
const jobstore = "schedule/internal/jobstore"

func scheduleCases(l *limits) []benchCase {
	problem := strings.Repeat("e", l.of("schedule", "maxErrorBytes"))
	read, keys := l.of("schedule", "historyPageSize"), []string{"lock", "state", "runs"}
	running := "1 tick 1796078002000 " + micros + " " + label
	ended := "1 tick 1796078002000 " + micros + " " + micros + " failed " + label + "\n" + problem
	state := []string{"HSET", "state", "when", "every 1m0s", "last", "1796078002000", "started", "1796078002000", "run", running,
		"ended", "1 tick 1796078002000 ", "pause", `{"reason":"` + problem + `"}`}
	job := [][]string{{"SET", "lock", lockValue(0)}, state, gather([]string{"RPUSH", "runs"}, mostRuns, func(int) []string { return []string{ended} })}
	history := "a history of " + rig.Thousands(mostRuns) + " runs that failed"
	const life = "7776000000"
	unable := make([]string, unableJobs)
	for i := range unable {
		unable[i] = fmt.Sprintf(`"job-%d":"%s"`, i, problem)
	}

	together := l.of(jobstore, "MaxBatchSize")
	var jobs [][]string // like job, each with a full history
	for i := range together {
		n := strconv.Itoa(i)
		for _, command := range [][]string{job[0], append(state, "trigger", "7 {}"), gather([]string{"RPUSH", "runs"}, fullHistory, func(int) []string { return []string{ended} })} {
			jobs = append(jobs, append([]string{command[0], command[1] + n}, command[2:]...))
		}
	}

	// each returns a case for several jobs with these arguments.
	each := func(name string, keys []string, want string, args ...string) benchCase {
		return benchCase{script: jobstore + "/lua/" + name + ".lua", what: fmt.Sprintf("%d jobs, each with %d runs that failed", together, fullHistory), fill: jobs, wantPrefix: want,
			keys: gather(nil, together, func(i int) (of []string) {
				for _, key := range keys {
					of = append(of, key+strconv.Itoa(i))
				}

				return of
			}),
			args: gather([]string{strconv.Itoa(len(keys)), strconv.Itoa(len(args))}, together, func(int) []string { return args })}
	}
	says := `{"label":"` + label + `","unable":{` + strings.Join(unable, ",") + "}}"
	return append(outputCases(l), []benchCase{
		{script: jobstore + "/lua/claim.lua", what: "a run after one that was lost, " + history, fill: append(job, []string{"HSET", "state", "trigger", "7 {}"}),
			keys: keys, args: []string{owner(0), "2", "trigger", "7", "guarded", "0", "5000", label, strconv.Itoa(mostRuns), life, "3", "", ""}, wantPrefix: "[run"},
		{script: jobstore + "/lua/finish.lua", what: "a run that failed, " + history, fill: job, keys: keys[1:],
			args: []string{"1", "tick", "1796078002000", "failed", problem, "1", strconv.Itoa(mostRuns), life, "", ""}, wantPrefix: "1"},
		{script: jobstore + "/lua/control.lua", what: "the pause of a job", fill: job, keys: keys[1:2],
			args: []string{"pause", `{"reason":"` + problem + `"}`, "lockkeeper:wake:schedule:s", "job", life}, wantPrefix: "1"},
		{script: jobstore + "/lua/canceled.lua", what: "one job", fill: [][]string{{"HSET", "state", "canceled", "7 {}"}},
			keys: keys[1:2], wantPrefix: "7 {}"},
		{script: jobstore + "/lua/stop.lua", what: "a run in progress", fill: job, keys: keys[1:2],
			args: []string{"tick", "1796078002000", `{"reason":"` + problem + `"}`, problem, label, "lockkeeper:wake:schedule:s", "job", life}, wantPrefix: "asked"},
		{script: jobstore + "/lua/join.lua", what: "a job that is paused and runs", fill: job, keys: keys[1:],
			args: []string{"every 1m0s", "1", life, "0", "60000", "", "", "0", "", "", "0", "", "", "0", "0"}, wantPrefix: "[1"},
		{script: jobstore + "/lua/look.lua", what: rig.Thousands(read) + " runs of " + history, fill: job, keys: keys, args: []string{strconv.Itoa(read), "0"}, wantPrefix: "[1",
			plain: [][]string{{"LRANGE", "runs", "0", strconv.Itoa(read - 1)}}},
		{script: jobstore + "/lua/member.lua", what: fmt.Sprintf("%d processes, each with %d jobs that it can't run", processes, unableJobs),
			fill: [][]string{gather([]string{"HSET", "members"}, processes, func(i int) []string { return []string{strconv.Itoa(i), forever + " " + says} })},
			keys: []string{"members"}, args: []string{"me", says, forever}, wantPrefix: "[1", plain: [][]string{{"HGETALL", "members"}}},
		jobListsCase(life),
		{script: jobstore + "/lua/miss.lua", what: "one tick", fill: job, keys: keys[1:2], args: []string{"1796078062000", "1796078002000"}, wantPrefix: "1"},
		{script: jobstore + "/lua/memoryinfo.lua", what: "one server", keys: keys[1:2], wantPrefix: "# Memory"},
		{script: jobstore + "/lua/reportloss.lua", what: "a run without an end", fill: job, keys: keys[1:2],
			args: []string{"1", "tick", "1796078002000", "me", life}, wantPrefix: "1"},
		each("joins", keys[1:], "[[1", "every 1m0s", "1", life, "0", "60000", "", "", "0", "", "", "0", "", "", "0", "0"),
		each("claims", keys, "[[run", owner(0), "2", "trigger", "7", "guarded", "0", "5000", label, "100", life, "3", "", ""),
		each("finishes", keys[1:], "[1 1", "1", "tick", "1796078002000", "failed", problem, "1", "100", life, "", ""),
		each("looks", keys, "[[1", "1", "0"),
		{script: "adapters/gocronlock/lua/tick.lua", what: "one job", keys: keys[1:2], args: []string{"me", "60000", life}, wantPrefix: "-1"},
	}...)
}

// jobListsCase saves a job list during a rolling deploy.
func jobListsCase(life string) benchCase {
	names := strings.Repeat("report-1f0c9a3e ", listedJobs)
	return benchCase{script: jobstore + "/lua/joblists.lua", what: "two lists of " + rig.Thousands(listedJobs) + " jobs",
		fill: [][]string{{"HSET", "lists", "old", forever + " " + names}}, keys: []string{"lists"}, args: []string{"new", names, "30000", life}, wantPrefix: "[]"}
}

// outputCases are the cases of the scripts for the output of runs.
func outputCases(l *limits) []benchCase {
	block, size, runs := l.of(jobstore, "OutputBlock"), l.of("schedule", "MaxOutput"), l.of("schedule", "MaxOutputRuns")
	fill, ids := []string{"HSET", "output", "size", strconv.Itoa(l.of("schedule", "MaxOutputMemory"))}, make([]string, runs)
	for i := range ids {
		ids[i] = forever + strconv.Itoa(i)
		run := "job " + ids[i]
		fill = append(fill, "run "+run, "0 "+strconv.Itoa(size))
		for at := 0; at < size; at += block {
			fill = append(fill, "block "+run+" "+strconv.Itoa(at), strings.Repeat("x", min(block, size-at)))
		}
	}

	full := [][]string{append(fill, "job job", strings.Join(ids, " "))}
	together := l.of("schedule", "maxUploadRuns")
	each := l.of("schedule", "maxUploadBytes") / together
	keys, blockArg := []string{"output"}, strconv.Itoa(block)
	return []benchCase{
		{script: jobstore + "/lua/appendoutput.lua", what: fmt.Sprintf("%d new runs with %s bytes each", together, rig.Thousands(each)), fill: full, keys: keys, wantPrefix: "1",
			args: gather([]string{blockArg, strconv.Itoa(l.of("schedule", "MaxOutputMemory")), strconv.Itoa(runs), "7776000000"}, together, func(i int) []string {
				return []string{"job", forever + strconv.Itoa(runs+i), "0", "0", strings.Repeat("x", each)}
			})},
		{script: jobstore + "/lua/readoutput.lua", what: rig.Thousands(size) + " bytes", fill: full, keys: keys, args: []string{blockArg, "job", ids[0], "0"}, wantPrefix: "[0 x"},
		{script: jobstore + "/lua/deleteoutput.lua", what: fmt.Sprintf("%d runs with %s bytes each", runs, rig.Thousands(size)), fill: full, keys: keys,
			args: []string{blockArg, "job"}, wantPrefix: strconv.Itoa(runs)},
	}
}
