package schedule

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/schedule/internal/jobstore"
)

// clockStart is the initial time of the fake clock.
var clockStart = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)

// sleepUntil sleeps until the fake clock has run for the given time.
func sleepUntil(elapsed time.Duration) { time.Sleep(time.Until(clockStart.Add(elapsed))) }

// withFakeClock runs a test in a synctest bubble, and then checks that every key has a TTL.
func withFakeClock(t *testing.T, test func(*testing.T, *fakeServer, *runLog)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		server := newFakeServer()
		test(t, server, newRunLog())
		server.assertAllKeysExpire(t)
	})
}

// runCase runs a subtest with a fake clock.
func runCase(t *testing.T, name string, test func(*testing.T, *fakeServer, *runLog)) {
	t.Run(name, func(t *testing.T) { withFakeClock(t, test) })
}

type jobKindTest func(t *testing.T, server *fakeServer, runs *runLog, isLeader bool)

// forEachJobKind runs a test with a fake clock, once for a guarded job and once for a leader job.
func forEachJobKind(t *testing.T, test jobKindTest) {
	for kind, isLeader := range map[string]bool{"guarded": false, "leader": true} {
		runCase(t, kind, func(t *testing.T, server *fakeServer, runs *runLog) { test(t, server, runs, isLeader) })
	}
}

// runCaseForEachKind calls forEachJobKind in a subtest.
func runCaseForEachKind(t *testing.T, name string, test jobKindTest) {
	t.Run(name, func(t *testing.T) { forEachJobKind(t, test) })
}

// A process simulates one host: a scheduler with its own client, connection and clock.
type process struct {
	t         testing.TB
	name      string
	conn      *fakeConn
	locks     *lockkeeper.Client
	scheduler *Scheduler
	cancel    context.CancelFunc
	done      chan error // receives the result of Run
	dead      atomic.Bool
	killed    chan struct{} // closed by kill
}

var (
	errDead         = errors.New("this process is dead")
	errNoDisk       = errors.New("no disk")
	errConnRefused  = errors.New("connection refused")
	errConnReset    = errors.New("connection reset")
	errNoPermission = lockkeeper.NewReplyError("NOPERM no")
)

const noSkew time.Duration = 0

// newProcess creates a process whose clock is ahead of the server's by skew. The fastest clock wins a guarded tick.
func newProcess(t testing.TB, server *fakeServer, name string, skew time.Duration, jobs ...Job) *process {
	t.Helper()
	p := &process{t: t, name: name, done: make(chan error, 1), killed: make(chan struct{})}
	p.conn = &fakeConn{server: server, before: p.blockIfDead, after: p.blockIfDead, subscription: p.untilKilled}

	var err error
	p.locks, err = lockkeeper.New(p.conn, lockkeeper.Config{})
	require.NoError(t, err)
	p.scheduler, err = New(p.locks, Config{Name: testSchedule, Label: name}, jobs...)
	require.NoError(t, err)
	p.scheduler.cfg.Now = func() time.Time { return time.Now().Add(skew) }
	return p
}

// setLogger replaces the logger of a process that hasn't started.
func (p *process) setLogger(logger *slog.Logger) {
	p.scheduler.cfg.Logger = logger
	for _, r := range p.scheduler.jobs() {
		r.log = p.scheduler.jobLogger(r.Name)
		if r.former != nil {
			r.former.log = p.scheduler.jobLogger(r.FormerName)
		}
	}
}

func startProcess(t testing.TB, server *fakeServer, name string, skew time.Duration, jobs ...Job) *process {
	t.Helper()
	return newProcess(t, server, name, skew, jobs...).start()
}

// blockIfDead is a connHook that keeps a killed process from sending or receiving anything.
func (p *process) blockIfDead(ctx context.Context, _ string) error {
	if p.dead.Load() {
		<-ctx.Done()
		return ctx.Err()
	}
	return nil
}

// untilKilled returns a context that is canceled when the process is killed.
func (p *process) untilKilled(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		select {
		case <-p.killed:
		case <-ctx.Done():
		}
		cancel()
	}()
	return ctx, cancel
}

// captureLogs collects the scheduler's log. Call it before start.
func (p *process) captureLogs() *logBuffer {
	logs := new(logBuffer)
	p.setLogger(logs.logger())
	return logs
}

func (p *process) start() *process {
	ctx, cancel := context.WithCancel(context.Background())
	p.cancel = cancel
	go func() { p.done <- p.scheduler.Run(ctx) }()
	return p
}

// stop shuts the process down gracefully, like SIGTERM, and waits for it.
func (p *process) stop() {
	p.t.Helper()
	p.cancel()
	assert.ErrorIs(p.t, <-p.done, context.Canceled, "Run of "+p.name)
	assert.NoError(p.t, p.locks.Close(context.Background()), "Close of "+p.name)
}

// kill simulates SIGKILL by disconnecting the process. Call reap before the test ends.
func (p *process) kill() {
	p.dead.Store(true)
	close(p.killed)
	p.cancel()
}

// reap waits for the goroutines of a killed process.
func (p *process) reap() {
	<-p.done
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_ = p.locks.Close(ctx)
}

func (p *process) closeClient() { _ = p.locks.Close(context.Background()) }

// newReportObserver returns an observer of the job "report", which works even if no scheduler is running.
func newReportObserver(t *testing.T, server *fakeServer) *Scheduler {
	t.Helper()
	p := newProcess(t, server, "observer", noSkew)
	t.Cleanup(func() { assert.NoError(t, p.locks.Close(context.Background())) })
	observer, err := NewObserver(p.locks, testSchedule, "report")
	require.NoError(t, err)
	return observer
}

// A runLog records each run as "LABEL SCHEDULED@STARTED", with times relative to the log's creation. For example,
// "a 10s@12s" is the tick at 10s, which a started two seconds late. A "!" marks a triggered run: "a !10s@12s".
type runLog struct {
	mu      sync.Mutex
	start   time.Time
	entries []string
	active  map[string]int // runs in progress, by job
	overlap bool
}

func newRunLog() *runLog { return &runLog{start: time.Now(), active: make(map[string]int)} }

// noWork is the duration of a run that returns immediately.
const noWork time.Duration = 0

// track returns a copy of job whose Run adds an entry to the log, and then sleeps for duration.
func (l *runLog) track(label string, job Job, duration time.Duration) Job {
	job.Run = func(ctx context.Context, tick Tick) error {
		scheduled := tick.Scheduled.Sub(l.start).Round(time.Millisecond).String()
		if tick.Triggered {
			scheduled = "!" + scheduled
		}
		started := time.Since(l.start).Round(100 * time.Millisecond)

		l.mu.Lock()
		l.entries = append(l.entries, fmt.Sprintf("%s %s@%s", label, scheduled, started))
		l.active[tick.Job]++
		l.overlap = l.overlap || l.active[tick.Job] > 1
		l.mu.Unlock()
		defer func() {
			l.mu.Lock()
			l.active[tick.Job]--
			l.mu.Unlock()
		}()

		return sleep(ctx, duration)
	}
	return job
}

// drain empties the log and returns its entries, separated by commas.
func (l *runLog) drain() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	text := strings.Join(l.entries, ", ")
	l.entries = nil
	return text
}

// assertNew drains the log and checks its entries. It also checks that no two runs of a job have overlapped.
func (l *runLog) assertNew(t *testing.T, want string) {
	t.Helper()
	assert.Equal(t, l.drain(), want)

	l.mu.Lock()
	defer l.mu.Unlock()
	assert.False(t, l.overlap, "runs of a job must not overlap")
}

// history returns a job's runs as "WHO OUTCOME (ERROR)", oldest first.
func history(t *testing.T, scheduler *Scheduler, job string) []string {
	t.Helper()
	runs, err := scheduler.History(t.Context(), job, 1000)
	require.NoError(t, err)

	var entries []string
	for _, run := range slices.Backward(runs) {
		entry := run.Who + " " + string(run.Outcome)
		if run.Error != "" {
			entry += " (" + run.Error + ")"
		}
		entries = append(entries, entry)
	}
	return entries
}

// assertHistory checks the history of the job "report".
func assertHistory(t *testing.T, scheduler *Scheduler, want ...string) {
	t.Helper()
	assert.SliceEqual(t, history(t, scheduler, "report"), want)
}

func requireStatus(t *testing.T, scheduler *Scheduler) Status {
	t.Helper()
	status, err := scheduler.Status(t.Context())
	require.NoError(t, err)
	return status
}

// jobStatus returns the status of the scheduler's first job.
func jobStatus(t *testing.T, scheduler *Scheduler) *JobStatus {
	t.Helper()
	return &requireStatus(t, scheduler).Jobs[0]
}

func requireTrigger(t *testing.T, scheduler *Scheduler, job string) {
	t.Helper()
	_, err := scheduler.Trigger(t.Context(), job, Request{})
	require.NoError(t, err)
}

func assertMatches(t *testing.T, got, pattern string) {
	t.Helper()
	if !regexp.MustCompile(pattern).MatchString(got) {
		t.Errorf("got %q, want a match for %q", got, pattern)
	}
}

// A logBuffer collects log output. It is safe for concurrent use.
type logBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

func (l *logBuffer) logger() *slog.Logger { return slog.New(slog.NewTextHandler(l, nil)) }

func doNothing(context.Context, Tick) error { return nil }

// plannedTick returns the run for a scheduled time.
func plannedTick(unixMilli int64) plannedRun {
	return plannedRun{Kind: jobstore.Tick, Number: unixMilli}
}
