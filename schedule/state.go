package schedule

import (
	"context"
	"embed"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/core"
	"github.com/lockkeeper/lockkeeper/internal/replication"
	"github.com/lockkeeper/lockkeeper/internal/script"
	"github.com/lockkeeper/lockkeeper/schedule/internal/cron"
)

//go:embed lua/*.lua
var luaFiles embed.FS

var (
	joinScript     = loadScript("join")
	joinsScript    = loadScript("joins")
	claimScript    = loadScript("claim")
	claimsScript   = loadScript("claims")
	finishScript   = loadScript("finish")
	finishesScript = loadScript("finishes")
	lookScript     = loadScript("look")
	looksScript    = loadScript("looks")
	controlScript  = loadScript("control")
	memberScript   = loadScript("member")
	stopScript     = loadScript("stop")

	appendOutputScript = loadScript("appendoutput")
	readOutputScript   = loadScript("readoutput")
	deleteOutputScript = loadScript("deleteoutput")
)

// loadScript reads an embedded script. It can't fail for the names above.
func loadScript(name string) *script.Script { return script.New(scriptText(name)) }

func scriptText(name string) string { return script.Text(luaFiles, name) }

const (
	// stateLife is how long a job's state outlives its last process. A week is not enough: ticks may be a
	// month apart, and a pause should hold.
	stateLife = 90 * 24 * time.Hour

	// evalMost bounds one request to Redis.
	evalMost = 3 * time.Second
)

// keys are the keys of one job, all in one cluster slot.
type keys struct {
	lock  string // the key of the lock
	state string // hash: the state of the job
	runs  string // list: runs that have ended, the latest first
}

// LockName returns the name of a job's lock.
func LockName(schedule, job string) string {
	return core.ScheduleLockPrefix + schedule + "/" + job + "}"
}

func keysOf(prefix, schedule, job string) keys {
	lock := prefix + LockName(schedule, job)
	return keys{lock: lock, state: lock + ":state", runs: lock + ":runs"}
}

// membersKey returns the key of the hash with the reports of a schedule's processes.
func membersKey(prefix, schedule string) string {
	return prefix + core.ScheduleLockPrefix + schedule + "}:members"
}

// channelOf returns the channel on which processes hear of an operator's request. The rights of a lock
// client include it.
func channelOf(prefix, schedule string) string { return prefix + "wake:schedule:" + schedule }

// eval runs a script. Its errors name the schedule.
func (s *Scheduler) eval(ctx context.Context, lua *script.Script, keys []string, args ...string) (any, error) {
	ctx, cancel := context.WithTimeout(ctx, evalMost)
	defer cancel()
	reply, err := lua.Run(ctx, s.conn, &s.dialect, keys, args)
	if err != nil {
		return nil, s.unavailable(err)
	}
	return reply, nil
}

// evalFor returns an eval for writes that a failover must keep, as far as the lock client is set up for that.
func (s *Scheduler) evalFor(need replication.Need) script.Eval {
	return func(ctx context.Context, lua *script.Script, keys []string, args ...string) (any, error) {
		ctx, cancel := context.WithTimeout(ctx, evalMost)
		defer cancel()
		reply, err := s.locks.Replicas().Ensure(ctx, need, lua, keys, args)
		if err != nil {
			return nil, s.unavailable(err)
		}
		return reply, nil
	}
}

func (s *Scheduler) unavailable(err error) error {
	return unavailableError{fmt.Errorf("schedule: %q: Redis: %w", s.cfg.Name, err)}
}

// An unavailableError matches lockkeeper.ErrUnavailable, as the errors of locks do.
type unavailableError struct{ error }

func (e unavailableError) Unwrap() error { return e.error }

func (unavailableError) Is(target error) bool { return target == lockkeeper.ErrUnavailable }

// state is the state of a job on Redis.
type state struct {
	now     int64 // of the server, in us
	last    int64 // the last tick that counts as done, in ms
	started int64 // when the last run began, in ms of the server
	new     int64 // when the server first heard of the job, in ms of the server
	since   int64 // since when the job is expected to run as it does now, in ms of the server
	when    string
	back    int64 // when the server learned that it had lost the job, in ms of the server
	paused  *Pause
	request *Request
	running *Run
	retry   retry

	stop      *Stop
	stopped   runName          // the run that stop is about
	stoppable lockkeeper.Fence // of the last run whose process looks for requests to stop

	output string // see work.outputNote

	begun    int64     // the latest tick for which a run has begun, in ms
	mark     cron.Mark // of the last tick, if its job has a time zone
	unmarked bool      // Redis does not have the mark yet
}

// join reads the state of a job, for a process that runs it. A last tick without a mark gets one.
func (s *Scheduler) join(ctx context.Context, r *runner) (state, error) {
	if err := s.checkTags(ctx); err != nil {
		return state{}, err
	}
	st, err := s.joinWith(ctx, r, cron.Mark{})
	if err == nil && st.unmarked {
		st, err = s.joinWith(ctx, r, st.mark)
	}
	return st, err
}

func (s *Scheduler) joinWith(ctx context.Context, r *runner, found cron.Mark) (state, error) {
	begins := "1"
	if r.joined.Load() {
		begins = "0"
	}
	reply, err := s.joins.run(ctx, []string{r.keys.state, r.keys.runs}, r.When.String(), begins, millis(stateLife),
		strconv.FormatInt(r.known.Load(), 10), millis(settleMost), found.String())
	if err != nil {
		return state{}, err
	}
	v, ok := reply.([]any)
	if !ok || len(v) != 2 {
		return state{}, unexpected(reply)
	}
	st := r.parseState(v[0], v[1])
	r.joined.Store(true)
	if st.last != st.new || st.now/1000-st.new >= settleMost.Milliseconds() { // else another process may still know a later tick
		r.learn(st.last)
	}
	return st, nil
}

// learn notes that a tick and all before it count as done.
func (r *runner) learn(tick int64) {
	for known := r.known.Load(); tick > known && !r.known.CompareAndSwap(known, tick); known = r.known.Load() {
	}
}

// parseState reads the fields of a job. An unreadable field, such as one set by hand, counts as missing.
func (r *runner) parseState(now, fields any) state {
	list, _ := fields.([]any)
	m := make(map[string]string, len(list)/2)
	for i := 0; i+1 < len(list); i += 2 {
		name, _ := list[i].(string)
		m[name], _ = list[i+1].(string)
	}
	st := state{now: number(now), last: number(m["last"]), started: number(m["started"]), new: number(m["new"]), back: number(m["back"]),
		since: number(m["since"]), when: m["when"]}
	st.begun = max(tickOf(m["run"]), tickOf(m["ended"]))
	r.readMark(&st, m)
	st.stopped, st.stop = parseStop(m["stop"])
	st.output = m["output"]
	st.stoppable = lockkeeper.Fence(number(m["stoppable"]))
	if text, ok := m["pause"]; ok {
		st.paused = parsePause(text)
	}
	if text, ok := m["trigger"]; ok {
		st.request = parseRequest(text)
	}
	if fence, at, ok := strings.Cut(m["retry"], " "); ok {
		st.retry = retry{lockkeeper.Fence(number(fence)), time.UnixMilli(number(at)).UTC()}
	}
	if text, ok := m["run"]; ok {
		st.running = parseRun(r.Name, text, false)
	}
	return st
}

// A retry is the time of the next attempt after a failed run, and the failed run's fence.
type retry struct {
	fence lockkeeper.Fence
	at    time.Time
}

// tickOf returns the tick of a run that starts with FENCE KIND NUMBER, or 0.
func tickOf(run string) int64 {
	if part := strings.Fields(run); len(part) > 2 && part[1] == tick {
		return number(part[2])
	}
	return 0
}

// parseRun reads a run as the scripts write it: FENCE KIND NUMBER STARTED WHO. A run that has ended is
// FENCE KIND NUMBER STARTED ENDED OUTCOME WHO, with the error on the next lines.
func parseRun(job, text string, ended bool) *Run {
	n := 5
	if ended {
		n = 7
	}
	head, problem, _ := strings.Cut(text, "\n")
	part := strings.SplitN(head, " ", n)
	if len(part) != n {
		return nil
	}
	run := &Run{
		Job:       job,
		ID:        part[3],
		Fence:     lockkeeper.Fence(number(part[0])),
		Triggered: part[1] == trigger,
		Started:   time.UnixMicro(number(part[3])).UTC(),
		Who:       part[n-1],
		Error:     problem,
	}
	if run.Triggered {
		run.Scheduled = time.UnixMicro(number(part[2])).UTC()
	} else {
		run.Scheduled = time.UnixMilli(number(part[2])).UTC()
	}
	if ended {
		run.Ended = time.UnixMicro(number(part[4])).UTC()
		run.Outcome = Outcome(part[5])
	}
	return run
}

func unexpected(reply any) error {
	return fmt.Errorf("schedule: unexpected reply from Redis: %v (%T)", reply, reply)
}

func millis(d time.Duration) string { return strconv.FormatInt(d.Milliseconds(), 10) }

func number(reply any) int64 { return script.Number(reply) }
