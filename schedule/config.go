package schedule

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"
	"unicode"

	"github.com/lockkeeper/lockkeeper/internal/core"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// Config says how a Scheduler works.
type Config struct {
	// Name names the schedule: all processes with the same name and prefix share its jobs. 1 to 100 bytes
	// without braces, slashes, white space and control characters.
	Name string

	// Label names this process to people. "" is the host's name and the process's number. At most 256
	// bytes, without control characters.
	Label string

	// Runs is how many runs of each job are kept in its history. 0 is 100; at most 10,000.
	Runs int

	// RunTTL is the TTL of a guarded job's lock during a run, if it is longer than the client's, so that the run survives
	// a longer outage of Redis. It shrinks to the client's TTL as the next tick comes near, so a crash delays no tick
	// further. It can't exceed the client's FailoverPause. A leader always has the client's TTL.
	RunTTL time.Duration

	// Now is the wall clock of this process and decides when a tick is due. nil is time.Now.
	Now func() time.Time

	// Logger gets runs, failures, and processes with other jobs. An unreachable Redis is logged at level
	// Debug, once for each job and request: the owner of the connection can log it once for all. nil logs
	// nothing.
	Logger *slog.Logger
}

func (c Config) withDefaults() Config {
	if c.Label == "" {
		c.Label = script.DefaultLabel()
	}
	if c.Runs == 0 {
		c.Runs = DefaultRuns
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return c
}

// The default of Config.Runs, and its largest value.
const (
	DefaultRuns = 100
	MaxRuns     = 10_000
)

func (c *Config) check() error {
	errs := []error{checkName("schedule: name", c.Name, "{}/")}
	if len(c.Label) > core.MaxLabelBytes || strings.ContainsFunc(c.Label, unicode.IsControl) {
		errs = append(errs, fmt.Errorf("schedule: label %q: at most %d bytes, without control characters", c.Label, core.MaxLabelBytes))
	}
	if c.RunTTL < 0 {
		errs = append(errs, fmt.Errorf("schedule: run TTL %s: it can't be negative", c.RunTTL))
	}
	if c.Runs < 1 || c.Runs > MaxRuns {
		errs = append(errs, fmt.Errorf("schedule: %d runs in the history: 1 to %d", c.Runs, MaxRuns))
	}
	return errors.Join(errs...)
}
