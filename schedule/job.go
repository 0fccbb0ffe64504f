package schedule

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/schedule/internal/cron"
)

// CatchUp says what happens to missed ticks: no process lived or could reach Redis, the job was still
// running at its next tick, or its leader had died.
type CatchUp int

const (
	// CatchUpOne runs the latest missed tick, once, as soon as possible. It is the default.
	CatchUpOne CatchUp = iota

	// CatchUpNone drops a tick that can't begin within 5 seconds of its time.
	CatchUpNone
)

// ErrDone marks an error of Run as a message: a run that returns an error wrapping it has done its work.
var ErrDone = errors.New("done")

// lateMost is how late a tick may begin with CatchUpNone.
const lateMost = 5 * time.Second

// A Job is what to run, and when.
type Job struct {
	// Name names the job within its schedule: 1 to 100 bytes without braces, white space and
	// control characters.
	Name string

	// FormerName is the name that the job had before, and that other processes may still use; "" is none. Each
	// tick then runs once under both names together, and a pause of one name holds for both. The history
	// stays with the former name. A leader with the former name keeps the job until it ends.
	FormerName string

	// When returns the instants at which the job runs, see Every and Cron.
	When When

	// Run does the work. It should return soon after ctx has ended, and must return an error if the work
	// is not done then. ctx ends before the job can run elsewhere, when Timeout or MaxHold have passed,
	// when the process stops, and after Scheduler.Stop, whose cause matches ErrStopped. A panic counts as an
	// error. An error that wraps ErrDone does not: the history keeps it with a successful run.
	Run func(ctx context.Context, t Tick) error

	// Able, if it is not nil, returns the reason why this process can't run the job now, such as a
	// missing program. Other processes then run the job, and Able is called again every few seconds. It
	// should return at once.
	Able func() error

	// Leader keeps one process active for the job, for as long as it lives, and the others on standby. If
	// the leader dies, stops or loses the lock during a run, the next leader runs the tick again, with
	// CatchUpOne: at least once, or the latest tick in its place if more have come by then. Without
	// Leader, the first process at a tick runs it, at most once, whatever happens.
	//
	// After a run has failed for good, another process gets the next one, if there is one: a leader resigns, and
	// the process of a guarded job gives the others a head start.
	Leader bool

	// CatchUp says what happens to missed ticks.
	CatchUp CatchUp

	// Timeout ends the context of a run. 0 is no limit.
	Timeout time.Duration

	// MinHold is the shortest time between the starts of two runs, on all machines. Ticks in that time
	// are missed. 0 is none.
	MinHold time.Duration

	// MaxHold is how long a run may keep the job. After that the job can run elsewhere, even if Run has
	// not returned, and a leader resigns. The run's context ends earlier, by a tenth, at most a second. 0
	// is twice the Timeout, or no limit without a Timeout: then a hanging run keeps its job for as long
	// as its process lives. A process with a hanging run no longer runs the job.
	MaxHold time.Duration

	// Retries is how often a run is repeated if it fails, or if Timeout or MaxHold ends it, each time
	// after RetryPause. Every attempt has the whole Timeout and MaxHold, and its own entry in the
	// history. The job stays with this process, so ticks that come meanwhile are missed. After a pause or
	// the end of the process there is no further attempt. Trigger starts the next one at once, and its own
	// run after the last one. 0 is none.
	Retries    int
	RetryPause time.Duration

	// Ended, if it is not nil, is called with the outcome of a run after its last attempt. With Leader,
	// the next leader repeats a run that is Stopped or Lost, or runs a later tick in its place, unless err matches
	// ErrStopped or ErrNotRepeated. The job waits until Ended returns.
	//
	// If a process dies during a run that is not repeated, one other process calls Ended with Lost, soon after the lock has
	// expired. Tick.Lease is then its own lease. It does the same for a run that a leader has left to be repeated in vain.
	Ended func(t Tick, outcome Outcome, err error)

	// Jitter delays each tick by a random part of it that is the same on all machines, and shorter than
	// the time to the next tick. 0 is none.
	Jitter time.Duration

	// DiscardOutput makes Tick.Output drop everything, so that Redis gets none of it.
	DiscardOutput bool

	// Detail is anything else that must be the same on all machines, such as the command that Run starts.
	// It is only compared, see Status and Scheduler.Reload.
	Detail string
}

// A Tick is one run of a job, as the job itself sees it.
type Tick struct {
	Job string

	// Scheduled is the instant of the tick, or the time of the request if the run was triggered.
	Scheduled time.Time
	Triggered bool
	Attempt   int // 1 is the first; see Job.Retries

	// Lease is the lease of the job's lock. A leader has the same one for many ticks. Its fence is for
	// stores that check it, see package sqlfence. Run must not release it.
	Lease *lockkeeper.Lease

	// Output takes what the run wants operators to see, see Scheduler.Output. Redis gets it within a second,
	// and keeps the last MaxOutput bytes. Write never waits for Redis, never fails, and is safe for concurrent
	// use. What is written after Run has returned is dropped.
	Output io.Writer

	// Stopped is closed when an operator stops the run. The context of the run ends then too, so only a Run
	// that goes on after the end of its context needs it.
	Stopped <-chan struct{}
}

// Check returns all mistakes in the job as one error, or nil. New checks jobs as well.
func (j Job) Check() error {
	errs := []error{checkName("job name", j.Name, "{}"), j.checkFormerName()}
	switch w := j.When.(type) {
	case nil:
		errs = append(errs, errors.New("it has no When: use Every or Cron"))
	case every:
		errs = append(errs, w.Check())
	case *cron.Expr:
		errs = append(errs, w.Check())
	}
	if j.Run == nil {
		errs = append(errs, errors.New("it has no Run"))
	}
	if j.CatchUp != CatchUpOne && j.CatchUp != CatchUpNone {
		errs = append(errs, fmt.Errorf("catch up %d: CatchUpOne and CatchUpNone are known", j.CatchUp))
	}
	for _, d := range []struct {
		name string
		d    time.Duration
	}{{"timeout", j.Timeout}, {"min hold", j.MinHold}, {"max hold", j.MaxHold}, {"jitter", j.Jitter}, {"retry pause", j.RetryPause}} {
		if d.d < 0 {
			errs = append(errs, fmt.Errorf("%s %s: it can't be negative", d.name, d.d))
		}
	}
	if j.Retries < 0 {
		errs = append(errs, fmt.Errorf("%d retries: it can't be negative", j.Retries))
	}
	if j.MaxHold > 0 && j.MaxHold < j.Timeout {
		errs = append(errs, fmt.Errorf("max hold %s: it can't be below the timeout (%s)", j.MaxHold, j.Timeout))
	}
	for i, err := range errs {
		if err != nil {
			errs[i] = fmt.Errorf("schedule: job %q: %w", j.Name, err)
		}
	}
	return errors.Join(errs...)
}

func (j *Job) checkFormerName() error {
	switch {
	case j.FormerName == "":
		return nil
	case j.FormerName == j.Name:
		return errors.New("its former name is its name")
	}
	return checkName("former name", j.FormerName, "{}")
}

// checkName refuses names that can't be part of a key.
func checkName(what, name, not string) error {
	if name == "" || len(name) > 100 || strings.ContainsAny(name, not) || strings.ContainsFunc(name, func(r rune) bool {
		return unicode.IsControl(r) || unicode.IsSpace(r)
	}) {
		return fmt.Errorf("%s %q: 1 to 100 bytes without white space and the characters %s", what, name, not)
	}
	return nil
}

func (j *Job) maxHold() time.Duration {
	if j.MaxHold == 0 {
		return 2 * j.Timeout
	}
	return j.MaxHold
}

// hasSettingsOf reports whether two jobs behave the same, apart from their functions.
func (j *Job) hasSettingsOf(other Job) bool {
	return hashOf([]Job{*j}) == hashOf([]Job{other}) && j.FormerName == other.FormerName && j.DiscardOutput == other.DiscardOutput
}

// hashOf returns a short hash of all settings that must be the same on all machines.
func hashOf(jobs []Job) string {
	h := sha256.New()
	for _, j := range slices.SortedFunc(slices.Values(jobs), func(a, b Job) int { return cmp.Compare(a.Name, b.Name) }) {
		if j.When != nil {
			fmt.Fprintf(h, "%q %q %t %d %d %d %d %d %q\n", j.Name, j.When.String(), j.Leader, j.CatchUp, j.Timeout, j.MinHold, j.MaxHold, j.Jitter, j.Detail)
		}
		if j.Retries > 0 { // older versions don't know Retries: without any, the hash must stay the same
			fmt.Fprintf(h, "retries %d %d\n", j.Retries, j.RetryPause)
		}
	}
	return hex.EncodeToString(h.Sum(nil)[:6])
}
