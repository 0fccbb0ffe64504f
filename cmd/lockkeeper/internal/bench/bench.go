package bench

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/acl"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/internal/backoff"
)

// Options are the settings of a run.
type Options struct {
	Open       func() (*cli.Server, error) // opens a client with its own connections, which Run closes
	Address    string                      // server address, shown in the result
	Prefix     string                      // key prefix; "" means none
	Duration   time.Duration               // total for all steps
	Goroutines int                         // number of concurrent callers
	Leases     int                         // number of leases to renew
	Logger     *slog.Logger

	Announce func(text string)                                  // called with a summary before the first step
	Step     func(number, of int, name string, d time.Duration) // called at the beginning of each step

	// inProcessDelay is added to each in-process handoff, which would take no time under a test's fake clock.
	inProcessDelay time.Duration
}

// Errors returned by Run.
var (
	ErrUsage       = errors.New("bench: invalid options")
	ErrInterrupted = errors.New("interrupted")
)

// Check validates the options.
func (o *Options) Check() error {
	var errs []error
	bad := func(format string, args ...any) {
		errs = append(errs, fmt.Errorf("%w: "+format, append([]any{ErrUsage}, args...)...))
	}
	if o.Duration < 2*time.Second || o.Duration > 10*time.Minute {
		bad("--duration %s: must be from 2s to 10m", o.Duration)
	}

	if o.Goroutines < 1 || o.Goroutines > 256 {
		bad("--goroutines %d: must be from 1 to 256", o.Goroutines)
	}

	if o.Leases < 1 || o.Leases > 20000 {
		bad("--leases %d: must be from 1 to 20000", o.Leases)
	}

	return errors.Join(errs...)
}

// A PermissionError reports that the Redis user lacks permissions that locks require.
type PermissionError struct {
	Missing []string // in ACL SETUSER syntax
	Err     error    // the error from Redis; nil if the run stopped before any request was denied
}

func (e *PermissionError) Error() string {
	lacks := "this user lacks " + strings.Join(e.Missing, " ")
	if e.Err == nil {
		return lacks
	}

	if reply, ok := errors.AsType[*lockkeeper.ReplyError](e.Err); ok {
		return reply.Error() + "; " + lacks
	}

	return e.Err.Error() + "; " + lacks
}

// Unwrap returns the error from Redis.
func (e *PermissionError) Unwrap() error { return e.Err }

// ttl applies to all locks except those of the renewal step. It also limits how long a client tries to release a
// lock while Redis is unresponsive.
const ttl = 5 * time.Second

// requestTimeout limits unmeasured requests, such as setup and cleanup.
const requestTimeout = 10 * time.Second

// A bench is one run.
type bench struct {
	o           Options
	run         string // the random part of all names
	stop        context.CancelCauseFunc
	currentStep string   // the name of the current step
	noInfo      bool     // INFO is unavailable
	cluster     bool     // each request must be limited to one lock's keys
	used        []string // names of locks whose keys may exist
	out         Result
}

// A step is one measurement.
type step struct {
	name   string
	weight int // share of the time
	run    func(ctx context.Context, d time.Duration) error
}

func (b *bench) steps() []step {
	goroutines := count(b.o.Goroutines, "goroutine", "goroutines")
	steps := []step{
		{rowRoundTrip, 2, b.roundTrip},
		{rowFreeLock + ", 1 goroutine", 2, b.freeLock},
		{rowFreeLock + ", " + goroutines, 3, b.freeLocks},
		{rowHandOff + ", " + strconv.Itoa(handOffClients) + " clients", 3, b.handOff},
		{rowHandOff + " in one process, " + goroutines, 2, b.handOffInProcess},
		{rowRenewals, 4, b.renewals},
	}
	if b.o.Goroutines == 1 { // the concurrent steps would add nothing
		return []step{steps[0], steps[1], steps[3], steps[5]}
	}

	return steps
}

// Run runs the benchmark. If a step fails, it returns the partial Result along with the error. If ctx is canceled,
// the error is ErrInterrupted.
func Run(ctx context.Context, o Options) (*Result, error) {
	if err := o.Check(); err != nil {
		return nil, err
	}

	b := &bench{o: o, run: strings.ToLower(rand.Text()[:10])}
	outer := ctx
	ctx, b.stop = context.WithCancelCause(ctx)
	defer b.stop(nil)

	b.out = Result{
		Redis: o.Address, KeyPattern: o.Prefix + b.name("") + "*",
		Goroutines: o.Goroutines, Notes: []string{},
	}
	begun := time.Now()
	if err := b.stopReason(outer, ctx, b.prepare(ctx)); err != nil {
		return nil, err
	}

	err := b.stopReason(outer, ctx, b.runSteps(ctx))
	b.out.Complete, b.out.Seconds = err == nil, *rounded(time.Since(begun).Seconds())
	if err != nil {
		b.out.Error = err.Error()
	}

	return &b.out, err
}

// stopReason returns why the run stopped: an outage, an interruption, or err.
func (b *bench) stopReason(outer, ctx context.Context, err error) error {
	var outage *outageError
	switch {
	case errors.As(context.Cause(ctx), &outage):
		return outage.err
	case outer.Err() != nil:
		return ErrInterrupted
	}

	return err
}

// runSteps runs each step for its share of the total duration.
func (b *bench) runSteps(ctx context.Context) error {
	steps := b.steps()
	sum := 0
	for _, s := range steps {
		sum += s.weight
	}

	for i, s := range steps {
		d := b.o.Duration * time.Duration(s.weight) / time.Duration(sum)
		b.currentStep = s.name
		b.o.Step(i+1, len(steps), s.name, d)

		if err := s.run(ctx, d); err != nil {
			return err
		}

		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}

	return nil
}

// prepare checks permissions and tries one handoff, so that problems surface before any load is generated.
func (b *bench) prepare(ctx context.Context) error {
	return b.withClients(ctx, 2, ttl, func(clients []*client) error {
		requestCtx, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()

		missing, err := b.missingPermissions(requestCtx, clients[0].Conn)
		if err != nil {
			return err
		}

		if slices.Contains(missing, "+del") { // the benchmark could not delete its keys
			return &PermissionError{Missing: missing}
		}

		if err := b.tryHandoff(requestCtx, clients[0], clients[1]); err != nil {
			if acl.Refused(err) && len(missing) > 0 {
				return &PermissionError{Missing: missing, Err: err}
			}

			return err
		}

		b.noteMissing(missing, acl.NoNotifications)
		b.noteMissing(missing, acl.NoDeadWaiterCheck)
		b.inspectServer(requestCtx, clients[0].Server)
		b.announce()
		return nil
	})
}

// noteMissing adds a note listing the missing permissions that have the given effect.
func (b *bench) noteMissing(missing []string, effect string) {
	var lacks []string
	for _, permission := range missing {
		if acl.Without(permission) == effect {
			lacks = append(lacks, permission)
		}
	}

	if len(lacks) > 0 {
		b.note("the Redis user lacks %s: %s", strings.Join(lacks, " "), effect)
	}
}

// tryHandoff acquires a lock with one client and hands it to another.
func (b *bench) tryHandoff(ctx context.Context, first, second *client) error {
	name := b.newLockName("check")
	lease, err := first.locks.Mutex(name).Try(ctx)
	if err != nil {
		return err
	}

	// Warm up the connection and the script cache, so that Acquire reaches Redis before the release. The lock is held, so
	// an error is expected.
	_, _ = second.locks.Mutex(name).Try(ctx)

	waiting := make(chan error, 1)
	go func() {
		lease, err := second.locks.Mutex(name).Acquire(ctx)
		if err == nil {
			err = lease.Release(ctx)
		}

		waiting <- err
	}()
	_ = backoff.Sleep(ctx, 100*time.Millisecond, nil) // usually enough for the second client to join the wait queue
	err = lease.Release(ctx)
	return cmp.Or(<-waiting, err)
}

// announce describes the run's duration, load and keys.
func (b *bench) announce() {
	handOffNote := ""
	if b.o.Goroutines < handOffClients {
		handOffNote = fmt.Sprintf(" (%d for the handoff between clients)", handOffClients)
	}

	b.o.Announce(fmt.Sprintf("running for about %.0f s on Redis at %s, with up to %s at a time%s and up to %s. This "+
		"can saturate one Redis core for a fifth of the run. Test keys (%s) are deleted afterward.",
		b.o.Duration.Seconds(), b.o.Address, count(b.o.Goroutines, "request", "requests"), handOffNote,
		count(b.o.Leases, "lock", "locks"), b.out.KeyPattern))
}

func (b *bench) note(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	if !slices.Contains(b.out.Notes, text) {
		b.out.Notes = append(b.out.Notes, text)
	}
}

func count(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}

	return fmt.Sprintf("%s %s", grouped(float64(n)), many)
}
