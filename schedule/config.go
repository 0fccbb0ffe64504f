package schedule

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"
	"unicode"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/logging"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// Config configures a [Scheduler].
type Config struct {
	// Name identifies the schedule. Schedulers with the same name and key prefix share its jobs. It must be 1 to
	// 100 bytes long, with no braces, slashes, whitespace or control characters.
	Name string

	// Label is a human-readable name for this scheduler, up to 256 bytes long with no control characters. It
	// defaults to the hostname and process ID.
	Label string

	// Runs is the number of runs to keep in each job's history, up to 10,000. Zero means 100.
	Runs int

	// RunTTL extends the TTL of a guarded job's lock during a run, so that the run can survive a longer Redis
	// outage. It applies only if it is longer than the client's TTL, and can't exceed the client's
	// FailoverPause. Leader jobs always use the client's TTL.
	//
	// As the next tick approaches, the TTL shrinks back to the client's, so RunTTL does not add to that tick's
	// delay after a crash.
	RunTTL time.Duration

	// Spread shares the ticks of recurring guarded jobs between hosts. While it has peers, each scheduler waits for a
	// random part of Spread before it competes for a tick, so Spread should be well above the hosts' differences in
	// clock and latency. It is capped at a tenth of the time to the next tick or to the catch-up deadline.
	//
	// Use the same value on all hosts. With zero, the host with the earliest clock gets nearly every tick. Leader jobs,
	// one-off jobs and triggered runs are unaffected.
	//
	// After a failed run, a scheduler leaves that job to its peers for 10 ticks, or up to 1,000 if it keeps failing.
	Spread time.Duration

	// FinishRuns declares that the jobs finish their work during a shutdown, as commands do with --finish. A run that
	// is being claimed when the shutdown begins then still starts, instead of being reported as stopped or lost. Its
	// context is already canceled, so Job.Run must detach it. The shutdown waits up to 5 seconds for such a claim.
	FinishRuns bool

	// Now returns the wall clock time, which determines when ticks are due. If nil, time.Now is used.
	Now func() time.Time

	// Logger logs runs, failures and schedulers whose jobs differ. If nil, only warnings and errors are logged, to
	// [lockkeeper.Client.Logger], and each is repeated at most 10 times a minute per job.
	//
	// Failures to reach Redis occur once per job and request, so they are logged at Debug level. The code that
	// owns the connection can log the outage once instead.
	Logger *slog.Logger
}

func (c Config) withDefaults(locks *lockkeeper.Client) Config {
	if c.Label == "" {
		c.Label = script.DefaultLabel()
	}

	c.Runs = cmp.Or(c.Runs, DefaultRuns)
	if c.Now == nil {
		c.Now = time.Now
	}

	if c.Logger == nil {
		c.Logger = logging.Fallback(locks.Logger)
	}

	c.Logger = logging.Guard(c.Logger)
	return c
}

// Default and maximum values of Config.Runs.
const (
	DefaultRuns = 100
	MaxRuns     = 10_000
)

func (c *Config) check() error {
	errs := []error{checkName("schedule: name", c.Name, "{}/")}
	if len(c.Label) > core.MaxLabelBytes || strings.ContainsFunc(c.Label, unicode.IsControl) {
		errs = append(errs, fmt.Errorf("schedule: label %q: must be at most %d bytes, without control characters", c.Label, core.MaxLabelBytes))
	}

	if c.RunTTL < 0 {
		errs = append(errs, fmt.Errorf("schedule: run TTL %s: must not be negative", c.RunTTL))
	}

	if c.Spread < 0 {
		errs = append(errs, fmt.Errorf("schedule: spread %s: must not be negative", c.Spread))
	}

	if c.Runs < 1 || c.Runs > MaxRuns {
		errs = append(errs, fmt.Errorf("schedule: history of %d runs: must be between 1 and %d", c.Runs, MaxRuns))
	}

	return errors.Join(errs...)
}
