package schedule

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// A scenario runs one job on several processes while timed steps inject faults and deploys. The job is due every
// minute, and a run takes 20 seconds.
//
// The job writes a trace: "run" when an attempt starts, "ok" plus the job's Detail when it succeeds, and "ALERT" when
// Ended reports a final failure. A bar separates ticks, so "run run ok | run ok" means that the first was repeated.
type scenario struct {
	t           *testing.T
	server      *fakeServer
	job         Job
	live        []*process
	killed      []*process
	snapshot    []string                // the fields of the job's state
	isDown      atomic.Bool             // no process can reach Redis
	partitioned atomic.Pointer[process] // this process can't reach Redis
	broken      sync.Map                // the processes whose runs fail
	unable      sync.Map                // the processes whose Able fails
	runTime     atomic.Int64            // a time.Duration
	logs        logBuffer               // of all processes
	freeSlots   func()                  // undoes holdSlots

	mu    sync.Mutex
	busy  *process           // the process that started the latest run
	trace map[int64][]string // by tick
}

// newScenario returns a scenario with no processes yet. It sets the job's Name and When. The caller must close it.
func newScenario(t *testing.T, server *fakeServer, job Job) *scenario {
	s := &scenario{t: t, server: server, job: job, trace: make(map[int64][]string)}
	s.job.Name = "report"
	s.job.When = Every(time.Minute)
	s.runTime.Store(int64(20 * time.Second))
	return s
}

// play runs each step at its time.
func (s *scenario) play(timeline steps) {
	for _, second := range slices.Sorted(maps.Keys(timeline)) {
		sleepUntil(time.Duration(second) * time.Second)
		timeline[second](s)
	}
}

func (s *scenario) close() {
	for _, p := range s.live {
		p.stop()
	}
	for _, p := range s.killed {
		p.reap()
	}
}

func (s *scenario) record(p *process, tick Tick, event string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p.dead.Load() {
		return
	}

	if event == "run" {
		s.busy = p
	}
	s.trace[tick.Scheduled.Unix()] = append(s.trace[tick.Scheduled.Unix()], event)
}

// String returns the trace.
func (s *scenario) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	var ticks []string
	for _, tick := range slices.Sorted(maps.Keys(s.trace)) {
		ticks = append(ticks, strings.Join(s.trace[tick], " "))
	}
	return strings.Join(ticks, " | ")
}

// start adds a process. Earlier processes win the leader election and, with their faster clocks, guarded ticks.
func (s *scenario) start() {
	skew := time.Duration(3-len(s.live)) * 50 * time.Millisecond
	p := newProcess(s.t, s.server, fmt.Sprint("p", time.Now().UnixMilli()), skew)
	s.reload(p)
	p.setLogger(s.logs.logger())
	p.scheduler.cfg.RunTTL = 30 * time.Second
	p.conn.before = func(ctx context.Context, script string) error {
		if s.isDown.Load() || s.partitioned.Load() == p {
			return errConnRefused
		}
		return p.blockIfDead(ctx, script)
	}

	s.live = append(s.live, p.start())
	time.Sleep(100 * time.Millisecond)
}

// reload gives a process the current definition of the job.
func (s *scenario) reload(p *process) { assert.NoError(s.t, p.scheduler.Reload(s.jobOf(p))) }

// jobOf returns the current definition of the job with callbacks that act as process p.
func (s *scenario) jobOf(p *process) Job {
	job := s.job
	job.Able = func() error {
		if _, isUnable := s.unable.Load(p); isUnable {
			return errors.New("no directory")
		}
		return nil
	}

	job.Run = func(ctx context.Context, tick Tick) error {
		s.record(p, tick, "run")
		if _, isBroken := s.broken.Load(p); isBroken {
			return errors.New("no script")
		}
		err := sleep(ctx, time.Duration(s.runTime.Load()))
		if err == nil {
			s.record(p, tick, "ok"+job.Detail)
		}
		return err
	}

	job.Ended = func(tick Tick, outcome Outcome, err error) {
		isRepeated := job.Leader && (outcome == Lost || outcome == Stopped) && !errors.Is(err, ErrNotRepeated)
		if outcome != OK && !isRepeated && tick.Lease.Fence() > 0 {
			s.record(p, tick, "ALERT")
		}
	}
	return job
}

// removeBusy removes the busy process from s.live, and returns it.
func (s *scenario) removeBusy() *process {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.live = slices.DeleteFunc(s.live, func(p *process) bool { return p == s.busy })
	return s.busy
}

// operator returns the scheduler that sends pause, trigger and stop requests. Faults usually hit the first one.
func (s *scenario) operator() *Scheduler { return s.live[1].scheduler }

// A step is an action or a check. The keys of steps are seconds since clockStart.
type (
	step  func(*scenario)
	steps map[int]step
)

func killBusy(s *scenario) {
	p := s.removeBusy()
	p.kill()
	s.killed = append(s.killed, p)
}

func startOne(s *scenario)        { s.start() }
func stopBusy(s *scenario)        { s.removeBusy().stop() }
func breakFirst(s *scenario)      { s.broken.Store(s.live[0], true) }
func breakSecond(s *scenario)     { s.broken.Store(s.live[1], true) }
func repairAll(s *scenario)       { s.broken.Clear() }
func partitionFirst(s *scenario)  { s.partitioned.Store(s.live[0]) }
func disconnectRedis(s *scenario) { s.isDown.Store(true) }
func flushRedis(s *scenario)      { s.server.Flush() }

func pauseJob(s *scenario) {
	assert.NoError(s.t, s.operator().Pause(s.t.Context(), s.job.Name, Pause{}))
}
func resumeJob(s *scenario)  { assert.NoError(s.t, s.operator().Resume(s.t.Context(), s.job.Name)) }
func triggerJob(s *scenario) { requireTrigger(s.t, s.operator(), s.job.Name) }

// keepRunning only extends a scenario until the time of the step.
func keepRunning(*scenario) {}

func reconnect(s *scenario) {
	s.isDown.Store(false)
	s.partitioned.Store(nil)
}

const reportStateKey = "lockkeeper:schedule:{nightly/report}:state"

func saveSnapshot(s *scenario) {
	fields, err := s.server.Eval(s.t.Context(), "return redis.call('HGETALL', KEYS[1])", []string{reportStateKey}, nil)
	assert.NoError(s.t, err)
	s.snapshot = script.Texts(fields)
}

// loadSnapshot restarts Redis from a snapshot, whose locks have expired.
func loadSnapshot(s *scenario) {
	synctest.Wait()
	s.server.Flush()
	s.server.do(s.t, "HSET", reportStateKey, s.snapshot...)
	s.server.BreakSubscriptions()
}

// startWith returns a step that edits the job and adds a process.
func startWith(edits ...func(*Job)) step {
	return func(s *scenario) {
		for _, edit := range edits {
			edit(&s.job)
		}
		s.start()
	}
}

// deploy returns a step that replaces all processes but the first with ones that have an edited job.
func deploy(edit func(*Job)) step {
	return func(s *scenario) {
		edit(&s.job)
		s.live[1].stop()
		s.live[2].stop()
		s.live = s.live[:1]
		s.start()
		s.start()
	}
}

// reload returns a step in which all processes reload an edited job.
func reload(edit func(*Job)) step {
	return func(s *scenario) {
		edit(&s.job)
		for _, p := range s.live {
			s.reload(p)
		}
	}
}

// rollOut returns a step that replaces the processes one by one with ones that have an edited job.
func rollOut(edit func(*Job)) step {
	return func(s *scenario) {
		edit(&s.job)
		for range len(s.live) {
			s.live[0].stop()
			s.live = s.live[1:]
			s.start()
		}
	}
}

// restart returns a step that stops all processes, and then starts two with an edited job.
func restart(edit func(*Job)) step {
	return func(s *scenario) {
		stopAll(s)
		edit(&s.job)
		s.start()
		s.start()
	}
}

// stopAll stops the standbys first, so that none takes over.
func stopAll(s *scenario) {
	for _, p := range slices.Backward(s.live) {
		p.stop()
	}
	s.live = nil
}

func killAll(s *scenario) {
	for _, p := range s.live {
		p.kill()
	}
	s.killed = append(s.killed, s.live...)
	s.live = nil
}

// killAfterRestart kills the busy process once it has notified the restarted Redis that its run is alive.
func killAfterRestart(s *scenario) {
	p := s.removeBusy()
	loadSnapshot(s)
	time.Sleep(500 * time.Millisecond)
	p.kill()
	s.killed = append(s.killed, p)
}

// disableOthers leaves only the first process able to run the job.
func disableOthers(s *scenario) {
	for _, p := range s.live[1:] {
		s.unable.Store(p, true)
	}
}

func setRunSeconds(seconds int64) step {
	return func(s *scenario) { s.runTime.Store(seconds * int64(time.Second)) }
}

// stopRun sends a stop request for the run in progress.
func stopRun(s *scenario) {
	id := jobStatus(s.t, s.operator()).Current().ID
	assert.NoError(s.t, s.operator().Stop(s.t.Context(), s.job.Name, id, Stop{}))
}

// These edits are the arguments of deploy, reload, rollOut, restart and startWith.

func noEdit(*Job)        {}
func editCommand(j *Job) { j.Detail = "2" }
func editKind(j *Job)    { j.Leader = !j.Leader }
func editTimes(j *Job)   { j.When = Every(128 * time.Second) }

func editName(j *Job) {
	j.Name = "renamed"
	j.FormerName = "report"
}

// editLine edits the job like a crontab entry, whose name depends on its command.
func editLine(j *Job) {
	j.Name = "edited"
	j.Detail = "2"
}

// commentOut leaves only another job, which is never due.
func commentOut(j *Job) {
	j.Name = "other"
	j.When = Every(time.Hour)
}

func rollBack(j *Job) {
	*j = Job{Name: "report", When: Every(time.Minute), Leader: j.Leader, Semaphore: j.Semaphore}
}

func assertLastRunOK(s *scenario) {
	assert.Equal(s.t, jobStatus(s.t, s.live[0].scheduler).LastRun().Outcome, OK)
}

// assertTrace returns a step that checks the trace so far.
func assertTrace(want string) step { return assertTraceByKind(want, want) }

func assertTraceByKind(guarded, leader string) step {
	return func(s *scenario) {
		want := guarded
		if s.job.Leader {
			want = leader
		}
		assert.Equal(s.t, s.String(), want, fmt.Sprint("at ", time.Since(clockStart)))
	}
}
