package schedule

import (
	"cmp"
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

// A stage has three processes with one job, whose ticks are at 1m and 2m and whose runs take 20 s. The job itself writes
// the log by which an event is judged.
type stage struct {
	t        *testing.T
	server   *fakeServer
	job      Job
	all      []*process // those that live
	killed   []*process
	snapshot []string                // the fields of the job's state
	isDown   atomic.Bool             // no process reaches Redis
	cutOff   atomic.Pointer[process] // this one does not
	broken   sync.Map                // has the processes whose runs fail
	unable   sync.Map                // has the processes that can't run the job
	runTime  atomic.Int64            // a time.Duration
	output   aLog                    // of all processes

	mu   sync.Mutex
	last *process           // has begun the latest run
	log  map[int64][]string // by tick
}

// newStage returns a stage with no processes yet, which must be closed.
func newStage(t *testing.T, server *fakeServer, job Job, isLeader bool) *stage {
	s := &stage{t: t, server: server, job: job, log: make(map[int64][]string)}
	s.job.Name, s.job.When, s.job.Leader = "report", Every(time.Minute), isLeader
	runsTake(20)(s)
	return s
}

func (s *stage) play(event steps) {
	for _, second := range slices.Sorted(maps.Keys(event)) {
		s.at(second)
		event[second](s)
	}
}

func (s *stage) close() {
	for _, p := range s.all {
		p.stop()
	}
	for _, p := range s.killed {
		p.bury()
	}
}

// at sleeps until a second of the bubble.
func (s *stage) at(second int) {
	time.Sleep(time.Until(fleetStart.Add(time.Duration(second) * time.Second)))
}

func (s *stage) write(p *process, t Tick, word string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p.dead.Load() {
		return
	}
	if word == "run" {
		s.last = p
	}
	s.log[t.Scheduled.Unix()] = append(s.log[t.Scheduled.Unix()], word)
}

// String returns the log, with a bar between two ticks.
func (s *stage) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	var ticks []string
	for _, tick := range slices.Sorted(maps.Keys(s.log)) {
		ticks = append(ticks, strings.Join(s.log[tick], " "))
	}
	return strings.Join(ticks, " | ")
}

// start starts a process. The earlier ones have faster clocks, so they win a guarded tick and the election.
func (s *stage) start() {
	p := newProcess(s.t, s.server, fmt.Sprint("p", time.Now().UnixMilli()), time.Duration(3-len(s.all))*50*time.Millisecond)
	s.must(p.s.Reload(s.jobOf(p)))
	p.s.cfg.Logger = s.output.logger()
	p.s.cfg.RunTTL = 30 * time.Second
	alive := p.conn.before
	p.conn.before = func(ctx context.Context, name string) error {
		if s.isDown.Load() || s.cutOff.Load() == p {
			return errors.New("connection refused")
		}
		return alive(ctx, name)
	}
	s.all = append(s.all, p.start())
	time.Sleep(100 * time.Millisecond)
}

// jobOf returns the current definition of the job for a process. Its runs log their Detail when they succeed.
func (s *stage) jobOf(p *process) Job {
	job := s.job
	job.Able = func() error {
		if _, isUnable := s.unable.Load(p); isUnable {
			return errors.New("no directory")
		}
		return nil
	}
	job.Run = func(ctx context.Context, t Tick) error {
		s.write(p, t, "run")
		if _, isBroken := s.broken.Load(p); isBroken {
			return errors.New("no script")
		}
		err := sleep(ctx, time.Duration(s.runTime.Load()))
		if err == nil {
			s.write(p, t, "ok"+job.Detail)
		}
		return err
	}
	job.Ended = func(t Tick, outcome Outcome, err error) {
		isRepeated := job.Leader && (outcome == Lost || outcome == Stopped) && !errors.Is(err, ErrNotRepeated)
		if outcome != OK && !isRepeated && t.Lease.Fence() > 0 {
			s.write(p, t, "ALARM")
		}
	}
	return job
}

// takeBusy removes the process of the latest run from the stage.
func (s *stage) takeBusy() *process {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.all = slices.DeleteFunc(s.all, func(p *process) bool { return p == s.last })
	return s.last
}

func (s *stage) must(err error) {
	assert.NoError(s.t, err)
}

// A step is a part of an event. steps has them by their seconds.
type (
	step  func(*stage)
	steps map[int]step
)

func killBusy(s *stage) {
	p := s.takeBusy()
	p.kill()
	s.killed = append(s.killed, p)
}

func stopBusy(s *stage)     { s.takeBusy().stop() }
func breakFirst(s *stage)   { s.broken.Store(s.all[0], true) }
func breakSecond(s *stage)  { s.broken.Store(s.all[1], true) }
func repairAll(s *stage)    { s.broken.Clear() }
func cutOffFirst(s *stage)  { s.cutOff.Store(s.all[0]) }
func silenceRedis(s *stage) { s.isDown.Store(true) }
func emptyRedis(s *stage)   { s.server.Flush() }
func pauseJob(s *stage)     { s.must(s.all[1].s.Pause(s.t.Context(), s.job.Name, Pause{})) }
func resumeJob(s *stage)    { s.must(s.all[1].s.Resume(s.t.Context(), s.job.Name)) }

func triggerJob(s *stage) {
	_, err := s.all[1].s.Trigger(s.t.Context(), s.job.Name, Request{})
	s.must(err)
}

func heal(s *stage) {
	s.isDown.Store(false)
	s.cutOff.Store(nil)
}

const stageState = "lockkeeper:schedule:{nightly/report}:state"

func saveSnapshot(s *stage) {
	fields, err := s.server.Eval(s.t.Context(), "return redis.call('HGETALL', KEYS[1])", []string{stageState}, nil)
	s.must(err)
	s.snapshot = script.Texts(fields)
}

// loadSnapshot restarts Redis from a snapshot, whose locks have expired.
func loadSnapshot(s *stage) {
	synctest.Wait()
	s.server.Flush()
	s.server.do(s.t, "HSET", stageState, s.snapshot...)
	s.server.BreakSubscriptions()
}

// deploy returns a step that replaces all processes but the first with ones that have an edited job.
func deploy(edit func(*Job)) step {
	return func(s *stage) {
		edit(&s.job)
		s.all[1].stop()
		s.all[2].stop()
		s.all = s.all[:1]
		s.start()
		s.start()
	}
}

// reload returns a step in which all processes reload an edited job.
func reload(edit func(*Job)) step {
	return func(s *stage) {
		edit(&s.job)
		for _, p := range s.all {
			s.must(p.s.Reload(s.jobOf(p)))
		}
	}
}

// rollOut returns a step that replaces the processes one by one with ones that have an edited job.
func rollOut(edit func(*Job)) step {
	return func(s *stage) {
		edit(&s.job)
		for range len(s.all) {
			s.all[0].stop()
			s.all = s.all[1:]
			s.start()
		}
	}
}

// restart returns a step that stops all processes, and then starts two with an edited job.
func restart(edit func(*Job)) step {
	return func(s *stage) {
		stopAll(s)
		edit(&s.job)
		s.start()
		s.start()
	}
}

// stopAll stops the standbys first, so that none takes over.
func stopAll(s *stage) {
	for _, p := range slices.Backward(s.all) {
		p.stop()
	}
	s.all = nil
}

func killAll(s *stage) {
	for _, p := range s.all {
		p.kill()
	}
	s.killed = append(s.killed, s.all...)
	s.all = nil
}

// killAfterRestart kills the busy process once it has told the restarted Redis that its run is alive.
func killAfterRestart(s *stage) {
	p := s.takeBusy()
	loadSnapshot(s)
	time.Sleep(500 * time.Millisecond)
	p.kill()
	s.killed = append(s.killed, p)
}

// disableOthers leaves only the first process able to run the job.
func disableOthers(s *stage) {
	for _, p := range s.all[1:] {
		s.unable.Store(p, true)
	}
}

func runsTake(seconds time.Duration) step {
	return func(s *stage) { s.runTime.Store(int64(seconds * time.Second)) }
}

// stopRun stops the run in progress as an operator does.
func stopRun(s *stage) {
	status, err := s.all[1].s.Status(s.t.Context())
	s.must(err)
	s.must(s.all[1].s.Stop(s.t.Context(), s.job.Name, status.Jobs[0].Current().ID, Stop{}))
}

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

func rollBack(j *Job) { *j = Job{Name: "report", When: Every(time.Minute), Leader: j.Leader} }

// wantSuccess checks that operators see a success as the last run.
func wantSuccess(s *stage) {
	if status, err := s.all[0].s.Status(s.t.Context()); err != nil || status.Jobs[0].LastRun().Outcome != OK {
		s.t.Errorf("the status is %+v, %v", status.Jobs, err)
	}
}

// wantLog returns a step that checks the log so far, for both kinds of jobs.
func wantLog(guarded, leader string) step {
	return func(s *stage) {
		want := guarded
		if s.job.Leader {
			want = cmp.Or(leader, guarded)
		}
		if got := s.String(); got != want {
			s.t.Errorf("at %s: got %q, want %q", time.Since(fleetStart), got, want)
		}
	}
}

// Whatever happens, a tick that has begun ends in one success or one alert, unless the next tick of a leader job
// replaces it. No finished tick runs again.
func TestOrdinaryEvents(t *testing.T) {
	t.Parallel()
	const well, alarmed, repeated = "run ok | run ok", "run ALARM | run ok", "run run ok | run ok"
	const replaced, edited, rolledBack = "run | run ok", "run ok | run ok2", "run ok2 | run ok"
	rename := deploy(editName)
	retrying := Job{Retries: 1, RetryPause: ten}
	for _, tt := range []struct {
		event           string
		job             Job
		steps           steps
		guarded, leader string // the log; "" for a leader is the same
	}{
		{"a machine dies", Job{}, steps{65: killBusy, 92: wantLog("run ALARM", "run run")}, alarmed, repeated},
		{"it dies shortly before the next tick", Job{}, steps{36: triggerJob, 49: killBusy, 61: wantLog("run ALARM | run", "")}, "run ALARM | " + well, ""},
		{"it dies, and nothing is caught up", Job{CatchUp: CatchUpNone}, steps{65: killBusy}, alarmed, ""},
		{"it dies within the catch-up deadline", Job{CatchUpWithin: 30 * time.Second}, steps{65: killBusy}, alarmed, repeated},
		{"it is stopped after the catch-up deadline", Job{CatchUpWithin: ten}, steps{75: stopBusy}, alarmed, ""},
		{"a reload adds a catch-up deadline", Job{}, steps{30: reload(func(j *Job) { j.CatchUpWithin = ten }), 50: silenceRedis, 75: heal}, "run ok", ""},
		{"it dies in a pause", Job{}, steps{62: pauseJob, 65: killBusy}, "run ALARM", ""},
		{"it dies between attempts", retrying, steps{1: breakFirst, 65: killBusy}, alarmed, repeated},
		{"it is stopped", Job{}, steps{65: stopBusy}, alarmed, repeated},
		{"it is stopped between attempts", retrying, steps{1: breakFirst, 65: stopBusy}, alarmed, repeated},
		{"it is stopped in a triggered run", Job{}, steps{20: triggerJob, 25: stopBusy}, "run ALARM | " + well, ""},
		{"it is stopped, and nothing is caught up", Job{CatchUp: CatchUpNone}, steps{70: stopBusy}, alarmed, ""},
		{"a pause ends the attempts", retrying, steps{1: breakFirst, 65: pauseJob}, "run ALARM", ""},
		{"it lacks the script", Job{}, steps{1: breakFirst}, alarmed, ""},
		{"two lack the script", Job{}, steps{1: breakFirst, 2: breakSecond, 205: heal}, "run ALARM | " + alarmed, ""},

		{"Redis is silent for ten seconds", Job{}, steps{62: silenceRedis, 72: heal}, well, repeated},
		{"it is away until long after a run", Job{}, steps{79: silenceRedis, 117: heal}, well, ""},
		{"it is away across a tick", Job{}, steps{50: silenceRedis, 70: heal}, well, ""},
		{"it is emptied in a run", Job{}, steps{62: emptyRedis}, alarmed, repeated},
		{"the next tick comes before a repeat", Job{}, steps{62: silenceRedis, 108: emptyRedis, 109: heal, 160: heal}, well, replaced},
		{"the same with a snapshot", Job{}, steps{50: saveSnapshot, 66: silenceRedis, 121: loadSnapshot, 122: heal}, well, replaced},
		{"it starts from a snapshot", Job{}, steps{50: saveSnapshot, 81: loadSnapshot}, well, ""},
		{"the snapshot has a run", Job{}, steps{70: saveSnapshot, 100: loadSnapshot}, well, ""},
		{"its process has ended since", Job{}, steps{70: saveSnapshot, 90: stopBusy, 100: loadSnapshot, 110: wantSuccess}, well, ""},
		{"its loss was reported", Job{}, steps{62: saveSnapshot, 65: killBusy, 105: loadSnapshot}, alarmed, repeated},
		{"Redis dies with the machine", Job{}, steps{50: saveSnapshot, 66: killBusy, 67: loadSnapshot}, alarmed, repeated},
		{"it is emptied right after a run", Job{}, steps{80: emptyRedis}, well, ""},
		{"the snapshot has a request", Job{}, steps{65: triggerJob, 70: saveSnapshot, 110: loadSnapshot}, "run ok | " + well, ""},
		{"the snapshot lacks a pause", Job{}, steps{20: saveSnapshot, 31: pauseJob, 32: loadSnapshot, 100: resumeJob}, "run ok", ""},
		{"the snapshot has an ended pause", Job{}, steps{20: pauseJob, 30: saveSnapshot, 71: resumeJob, 72: loadSnapshot}, "run ok", ""},
		{"it is emptied in a pause", Job{}, steps{31: pauseJob, 32: emptyRedis, 100: resumeJob}, "run ok", ""},
		{"the pause is ended right then", Job{}, steps{20: pauseJob, 71: emptyRedis, 72: resumeJob}, "run ok", ""},
		{"one process has missed its end", Job{}, steps{16: pauseJob, 20: cutOffFirst, 25: resumeJob, 31: emptyRedis, 32: heal}, well, ""},

		{"a deploy renames the job", Job{}, steps{30: rename, 100: stopBusy}, well, ""},
		{"it does so shortly before a tick", Job{CatchUp: CatchUpNone}, steps{112: rename, 114: stopBusy}, well, ""},
		{"the new name is paused", Job{}, steps{30: rename, 40: pauseJob, 100: resumeJob}, "run ok", ""},
		{"new processes restart in an old one's run", Job{}, steps{30: rename, 65: rename}, well, ""},
		{"it renames a job with retries", retrying, steps{1: breakFirst, 30: rename}, "run run ALARM | run ok", ""},
		{"the last old process dies", Job{}, steps{30: rename, 65: killBusy}, alarmed, repeated},
		{"it dies in the deploy", Job{}, steps{62: rename, 65: killBusy}, alarmed, repeated},
		{"a new process dies", Job{}, steps{30: rename, 100: stopBusy, 125: killBusy, 170: heal}, "run ok | run ALARM", "run ok | run run ok"},
		{"a new one is stopped between attempts", retrying, steps{30: rename, 100: stopBusy, 101: breakFirst, 125: stopBusy}, "run ok | run ALARM", "run ok | run run ok"},
		{"a deploy changes the times", Job{}, steps{62: deploy(func(j *Job) { j.When = Every(2 * time.Minute) }), 65: stopBusy}, alarmed, ""},
		{"a deploy removes the job", Job{}, steps{62: deploy(func(j *Job) { j.Name = "other" }), 65: stopBusy}, alarmed, ""},

		{"Redis loses the lock of a run that then succeeds", Job{}, steps{1: runsTake(19), 65: saveSnapshot, 72: loadSnapshot}, well, repeated},
		{"a trigger is waiting at that time", Job{}, steps{1: runsTake(19), 64: triggerJob, 65: saveSnapshot, 72: loadSnapshot}, "run ok | " + well, "run run ok | " + well},
		{"Redis loses the lock, and then the host dies", Job{}, steps{65: saveSnapshot, 71: killAfterRestart}, alarmed, repeated},
		{"a host stops while the next tick waits", Job{}, steps{1: runsTake(90), 100: runsTake(20), 125: stopBusy}, alarmed, replaced},
		{"the same without catch-up", Job{CatchUp: CatchUpNone}, steps{1: runsTake(90), 100: runsTake(20), 122: stopBusy}, alarmed, replaced},
		{"a host dies while the next tick waits", Job{}, steps{1: runsTake(90), 100: runsTake(20), 121: killBusy}, alarmed, replaced},
		{"no survivor can run the job", Job{}, steps{10: disableOthers, 61: reload(editCommand), 65: killBusy}, "run ALARM", ""},

		{"a reload changes nothing", Job{}, steps{60: reload(noEdit), 65: reload(noEdit), 120: reload(noEdit)}, well, ""},
		{"a reload edits an idle job", Job{}, steps{100: reload(editCommand)}, edited, ""},
		{"a reload edits a running job", Job{}, steps{65: reload(editCommand)}, edited, ""},
		{"the old run outlasts the next tick", Job{}, steps{1: runsTake(70), 65: reload(editCommand), 100: runsTake(20), 129: wantLog("run", "")}, edited, ""},
		{"the old run keeps its retries", retrying, steps{1: breakFirst, 65: reload(rollBack), 100: repairAll}, "run run ALARM | run ok", ""},
		{"the old run keeps its timeout", Job{Timeout: ten}, steps{65: reload(rollBack)}, alarmed, ""},
		{"an operator stops the old run", Job{}, steps{65: reload(editCommand), 70: stopRun}, "run ALARM | run ok2", ""},
		{"the host of the old run dies", Job{}, steps{62: reload(editCommand), 65: killBusy}, "run ALARM | run ok2", "run run ok2 | run ok2"},
		{"a reload changes the times", Job{}, steps{65: reload(editTimes), 127: wantLog("run ok", "")}, well, ""},
		{"a reload changes the kind", Job{}, steps{65: reload(editKind)}, well, ""},
		{"a reload renames the job", Job{}, steps{65: reload(editName)}, well, ""},
		{"a reload removes a running job", Job{}, steps{65: reload(commentOut)}, "run ok", ""},
		{"the host of the removed job stops", Job{}, steps{62: reload(commentOut), 65: stopBusy, 100: reload(rollBack)}, alarmed, ""},
		{"a reload edits a paused job", Job{}, steps{20: pauseJob, 30: reload(editCommand), 100: resumeJob}, "run ok2", ""},
		{"a reload while Redis is down", Job{}, steps{50: silenceRedis, 55: reload(editCommand), 70: heal}, "run ok2 | run ok2", ""},
		{"Redis then starts from a snapshot", Job{}, steps{50: saveSnapshot, 90: silenceRedis, 92: reload(editCommand), 94: loadSnapshot, 95: heal}, edited, ""},

		{"a rollback by reload", Job{}, steps{58: reload(editLine), 62: reload(rollBack)}, rolledBack, ""},
		{"a rollback by rolling deploy", Job{}, steps{30: rollOut(editLine), 90: rollOut(rollBack)}, rolledBack, ""},
		{"a rollback by restart", Job{}, steps{30: restart(editLine), 90: restart(rollBack)}, rolledBack, ""},
		{"a rollback during the old run", Job{}, steps{62: reload(commentOut), 65: reload(rollBack)}, well, ""},
		{"a rollback of a rename", Job{}, steps{30: reload(editName), 90: reload(rollBack)}, well, ""},
		{"a job is uncommented", Job{}, steps{30: reload(commentOut), 90: reload(rollBack)}, "run ok", ""},
		{"it is uncommented after a crash", Job{}, steps{35: restart(commentOut), 61: killAll, 110: restart(rollBack)}, "run ok", ""},
		{"all hosts are down across a tick", Job{}, steps{58: stopAll, 62: restart(noEdit)}, well, ""},
		{"they crash, and start with an edited job", Job{}, steps{58: killAll, 70: restart(editCommand)}, "run ok2 | run ok2", ""},
	} {
		for kind, isLeader := range map[string]bool{"guarded": false, "leader": true} {
			t.Run(tt.event+"/"+kind, func(t *testing.T) {
				bubble(t, func(t *testing.T, server *fakeServer, _ *logbook) {
					s := newStage(t, server, tt.job, isLeader)
					defer s.close()
					for range 3 {
						s.start()
					}
					s.play(tt.steps)
					s.at(155)
					wantLog(tt.guarded, tt.leader)(s)
				})
			})
		}
	}
}
