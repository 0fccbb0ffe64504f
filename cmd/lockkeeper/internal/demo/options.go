package demo

import (
	"errors"
	"fmt"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
)

// Options are the settings of a demo.
type Options struct {
	Seconds float64       // how long the writer writes
	Workers int           // worker processes; at least 3
	Rate    int           // writes per second
	TTL     time.Duration // lock TTL
	DB      string        // path of the SQLite file; "" is a temporary file
	Input   string        // path of a JSON Lines file of records; "" generates sample data
	Keep    bool          // keep the database and the keys
	Serve   bool          // also serve the dashboard

	Screen *cli.Screen // shows the progress
}

// ErrUsage means that an option is invalid.
var ErrUsage = cli.Usagef("demo: invalid options")

// Check validates the options.
func (o *Options) Check() error {
	var errs []error
	bad := func(format string, args ...any) {
		errs = append(errs, fmt.Errorf("%w: "+format, append([]any{ErrUsage}, args...)...))
	}
	if o.Workers < 3 || o.Workers > 32 {
		bad("--workers %d: must be from 3 to 32 (one to kill, one to suspend, and one to take over)", o.Workers)
	}

	if o.Rate < 1 || o.Rate > 20000 {
		bad("--rate %d: must be from 1 to 20000 writes per second", o.Rate)
	}

	if o.TTL < 200*time.Millisecond || o.TTL > time.Minute || o.TTL%time.Millisecond != 0 {
		bad("--ttl %s: must be from 200ms to 1m, in whole milliseconds", o.TTL)
	}

	if least := 4 * o.TTL.Seconds(); o.Seconds < least || o.Seconds > 3600 {
		bad("--seconds %g: must be from %g (four times the TTL) to 3600", o.Seconds, least)
	}

	return errors.Join(errs...)
}
