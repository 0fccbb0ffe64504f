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
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/rights"
)

// Options are the settings of a run.
type Options struct {
	Open       func() (*cli.Server, error) // opens a client with its own connections, which Run closes
	Address    string                      // of the server, for the result
	Prefix     string                      // of Lockkeeper's keys, as in lockkeeper.Config
	Duration   time.Duration               // of all steps together
	Goroutines int                         // that send requests at the same time
	Leases     int                         // to renew
	Logger     *slog.Logger

	Tell func(text string)                                  // gets an announcement before the first step; may be nil
	Step func(number, of int, name string, d time.Duration) // called at the beginning of each step; may be nil

	// inProcessDelay is added to each hand-off in one process, which would take no time by the fake clock of a test.
	inProcessDelay time.Duration
}

// Errors of Run.
var (
	ErrUsage       = errors.New("bench: invalid options")
	ErrInterrupted = errors.New("interrupted")
)

// Check returns the errors in the options.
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

// A RightsError means that the user of Redis lacks rights that locks need.
type RightsError struct {
	Missing []string // missing rights, in the form of ACL SETUSER
	Err     error    // the refusal of a request; nil if the run ended before one was refused
}

func (e *RightsError) Error() string {
	lacks := "this user lacks " + strings.Join(e.Missing, " ")
	if e.Err == nil {
		return lacks
	}

	var reply *lockkeeper.ReplyError
	if errors.As(e.Err, &reply) {
		return reply.Error() + "; " + lacks
	}

	return e.Err.Error() + "; " + lacks
}

// Unwrap returns the refusal.
func (e *RightsError) Unwrap() error { return e.Err }

// ttl is the TTL of all locks except those that are renewed. It also limits how long a client tries to
// release a lock on a silent server.
const ttl = 5 * time.Second

// closeWithin limits requests outside of the measured time, such as those that delete the keys.
const closeWithin = 10 * time.Second

// A bench is one run.
type bench struct {
	o       Options
	run     string // the random part of all names
	stop    context.CancelCauseFunc
	now     string   // the name of the current step
	noInfo  bool     // the server refuses INFO
	cluster bool     // a request can't have the keys of several locks
	used    []string // names of locks whose keys may exist
	out     Result
}

// A step is one measurement.
type step struct {
	name   string
	weight int // share of the time
	run    func(ctx context.Context, d time.Duration) error
}

func (b *bench) steps() []step {
	crowd := count(b.o.Goroutines, "goroutine", "goroutines")
	steps := []step{
		{rowRoundTrip, 2, b.roundTrip},
		{rowFreeLock + ", 1 goroutine", 2, b.freeLock},
		{rowFreeLock + ", " + crowd, 3, b.freeLocks},
		{rowHandOff + ", " + strconv.Itoa(handOffClients) + " clients", 3, b.handOff},
		{rowHandOff + " in one process, " + crowd, 2, b.handOffInProcess},
		{rowRenewals, 4, b.renewals},
	}
	if b.o.Goroutines == 1 { // then the steps for many goroutines measure nothing new
		return []step{steps[0], steps[1], steps[3], steps[5]}
	}

	return steps
}

// Run runs all steps. If an error ends the run early, Run also returns a Result with the values so far. The
// error is ErrInterrupted if ctx has ended.
func Run(ctx context.Context, o Options) (*Result, error) {
	if err := o.Check(); err != nil {
		return nil, err
	}

	b := &bench{o: o, run: strings.ToLower(rand.Text()[:10])}
	outer := ctx
	ctx, b.stop = context.WithCancelCause(ctx)
	defer b.stop(nil)

	b.out = Result{
		Redis: o.Address, KeyPattern: b.keyPrefix() + b.name("") + "*",
		Goroutines: o.Goroutines, Notes: []string{},
	}
	begun := time.Now()
	if err := b.why(outer, ctx, b.prepare(ctx)); err != nil {
		return nil, err
	}

	err := b.why(outer, ctx, b.perform(ctx))
	b.out.Complete, b.out.Seconds = err == nil, *rounded(time.Since(begun).Seconds())
	if err != nil {
		b.out.Error = err.Error()
	}

	return &b.out, err
}

// why returns the reason for the end of a run: trouble with the server, an interruption, or err.
func (b *bench) why(outer, ctx context.Context, err error) error {
	var trouble *troubleError
	switch {
	case errors.As(context.Cause(ctx), &trouble):
		return trouble.err
	case outer.Err() != nil:
		return ErrInterrupted
	}

	return err
}

// perform runs all steps.
func (b *bench) perform(ctx context.Context) error {
	steps := b.steps()
	sum := 0
	for _, s := range steps {
		sum += s.weight
	}

	for i, s := range steps {
		d := b.o.Duration * time.Duration(s.weight) / time.Duration(sum)
		b.now = s.name
		if b.o.Step != nil {
			b.o.Step(i+1, len(steps), s.name, d)
		}

		if err := s.run(ctx, d); err != nil {
			return err
		}

		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}

	return nil
}

// prepare checks the rights and passes a lock from one client to another. So an error ends the run before
// there is any load.
func (b *bench) prepare(ctx context.Context) error {
	return b.with(ctx, 2, ttl, func(clients []*client) error {
		asking, cancel := context.WithTimeout(ctx, closeWithin)
		defer cancel()

		missing, err := b.missingRights(asking, clients[0].Conn)
		if err != nil {
			return err
		}

		if slices.Contains(missing, "+del") { // the benchmark could not delete its keys
			return &RightsError{Missing: missing}
		}

		if err := b.rehearse(asking, clients[0], clients[1]); err != nil {
			if rights.Refused(err) && len(missing) > 0 {
				return &RightsError{Missing: missing, Err: err}
			}

			return err
		}

		b.noteMissing(missing, rights.NobodyWoken)
		b.noteMissing(missing, rights.DeadServed)
		b.askServer(asking, clients[0].Server)
		b.tell()
		return nil
	})
}

// noteMissing adds a note about missing rights that have this effect.
func (b *bench) noteMissing(missing []string, effect string) {
	var lacks []string
	for _, right := range missing {
		if rights.Without(right) == effect {
			lacks = append(lacks, right)
		}
	}

	if len(lacks) > 0 {
		b.note("the Redis user lacks %s: %s", strings.Join(lacks, " "), effect)
	}
}

// rehearse takes a lock with one client, and waits for it with another.
func (b *bench) rehearse(ctx context.Context, first, second *client) error {
	name := b.use("check")
	lease, err := first.locks.Mutex(name).Try(ctx)
	if err != nil {
		return err
	}

	waiting := make(chan error, 1)
	go func() {
		lease, err := second.locks.Mutex(name).Acquire(ctx)
		if err == nil {
			err = lease.Release(ctx)
		}

		waiting <- err
	}()
	within(100*time.Millisecond, ctx.Done()) // until the second client is in line, most likely
	err = lease.Release(ctx)
	return cmp.Or(<-waiting, err)
}

// tell announces the run: its duration, its load and its keys.
func (b *bench) tell() {
	if b.o.Tell == nil {
		return
	}

	besides := ""
	if b.o.Goroutines < handOffClients {
		besides = fmt.Sprintf(" (%d for the handoff between clients)", handOffClients)
	}

	b.o.Tell(fmt.Sprintf("running for about %.0f s on Redis at %s, with up to %s at a time%s and up to %s. This "+
		"can saturate one Redis core for a fifth of the run. Test keys (%s) are deleted afterward.",
		b.o.Duration.Seconds(), b.o.Address, count(b.o.Goroutines, "request", "requests"), besides,
		count(b.o.Leases, "lock", "locks"), b.out.KeyPattern))
}

func (b *bench) note(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	for _, said := range b.out.Notes {
		if said == text {
			return
		}
	}

	b.out.Notes = append(b.out.Notes, text)
}

func count(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}

	return fmt.Sprintf("%s %s", grouped(float64(n)), many)
}
