package flushcmd

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/operate"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

func drainCommand(a *cli.App) *cobra.Command {
	var timeout time.Duration
	c := &cobra.Command{
		Use:   "drain -f FILE",
		Short: "Wait until every change is flushed",
		Long: `Wait until no key waits to be flushed, and show the progress. The active process does the
work, and makes no pauses meanwhile. Mappings with a scan are scanned first, so that all
changes before the drain count. Keys that are parked do not count: they can't be flushed.

Exits with 0 when nothing waits, with 75 when that takes longer than --timeout, and with
1 at once if waiting is of no use: the job or a mapping is paused, Redis has lost the job's
data, a scan fails, or no process is active. It waits for a mapping that is tried again by
itself, such as one whose table is missing.`,
		Example: `  lockkeeper flush drain -f players.yaml
  lockkeeper flush drain -f players.yaml --timeout 1m`,
		RunE: func(c *cobra.Command, _ []string) error {
			return onConsole(a, c, func(ctx context.Context, c *console) error { return c.drain(ctx, timeout) })
		},
	}
	c.Flags().DurationVar(&timeout, "timeout", 0, "how long to wait; 0 is for ever")
	return c
}

// A drainer waits until no key is left to flush.
type drainer struct {
	*console
	bar    *cli.Gauge
	most   int // keys that waited at the most
	dirty  int // keys that wait, at the last look
	oldest time.Duration
	active time.Time // when a process was last seen to be active
	asked  time.Time // when the active process was last asked for a pass

	scanned bool // the scans have marked all earlier changes
}

func (c *console) drain(ctx context.Context, timeout time.Duration) error {
	if timeout < 0 {
		return cli.Usagef("a timeout of %s: it can't be negative", timeout)
	}
	d := &drainer{console: c, bar: c.NewGauge("drain "+c.Job, "keys", false), active: time.Now()}
	waiting, cancel := ctx, context.CancelFunc(func() {})
	if timeout > 0 {
		waiting, cancel = context.WithTimeout(ctx, timeout)
	}
	defer cancel()
	parked, err := d.run(waiting)
	d.bar.End()
	left := fmt.Sprintf("%s, the oldest for %s", text.Count(d.dirty, "key waits", "keys wait"), text.Duration(d.oldest))
	if !d.scanned {
		left = "the scan has not ended"
	}
	switch {
	case ctx.Err() != nil:
		return fmt.Errorf("interrupted: %s", left)
	case err != nil && cli.TimedOut(waiting):
		return cli.TooLate(fmt.Errorf("not drained within %s: %s; see %s", timeout, left, c.Command("status")))
	case err != nil:
		return err
	}
	message := c.Job + " is drained: nothing waits"
	if parked > 0 {
		message += fmt.Sprintf("; %s: %s", text.Count(parked, "key is parked", "keys are parked"), c.Command("parked ls"))
	}
	_, err = fmt.Fprintln(c.Stdout, message)
	return err
}

// run returns the number of parked keys once no key waits.
func (d *drainer) run(ctx context.Context) (parked int, err error) {
	for {
		s, lock, err := d.status(ctx)
		if err != nil {
			return 0, err
		}
		d.dirty, d.oldest, d.most = s.Dirty, s.Oldest, max(d.most, s.Dirty)
		switch {
		case s.Emptied != nil && !d.AcceptEmpty, s.Epoch == 0 && d.isLossUnnoticed(ctx):
			return 0, fmt.Errorf("it can't be drained: %w", d.operated().HoldError())
		case !d.scanned:
			if err := d.awaitScans(ctx); err != nil {
				return 0, err
			}
			continue
		case s.Dirty == 0:
			return s.Parked, nil
		}
		if err := d.hopeless(s, lock); err != nil {
			return 0, err
		}
		if time.Since(d.asked) >= time.Second { // the process may have a long interval
			if err := d.explain(d.engine.Now(ctx)); err != nil {
				return 0, err
			}
			d.asked = time.Now()
		}
		d.bar.Report(d.most-s.Dirty, float64(d.most-s.Dirty)/float64(d.most), drainNote(s))
		if err := cli.Sleep(ctx, cli.PollInterval); err != nil {
			return 0, err
		}
	}
}

// isLossUnnoticed asks the database whether it knows a job that Redis does not know. A drain does not need the
// database otherwise, so it goes on if it can't ask.
func (d *drainer) isLossUnnoticed(ctx context.Context) bool {
	s, err := d.openExisting(ctx)
	if err != nil {
		return false
	}
	defer s.Close()
	isLost, _ := d.isDataLost(ctx, s)
	return isLost
}

// awaitScans waits for a scan of each mapping that has one. If a hold or a load prevents that, the caller
// looks at the status again.
func (d *drainer) awaitScans(ctx context.Context) error {
	switch err := d.engine.AwaitScans(ctx); {
	case errors.Is(err, flush.ErrPaused):
		return cli.Sleep(ctx, cli.PollInterval)
	case errors.Is(err, flush.ErrScanFailed):
		return fmt.Errorf("it can't be drained: %s; see %s", text.Line(strings.TrimPrefix(err.Error(), "flush: ")), d.Command("status"))
	default:
		d.scanned, d.active = err == nil, time.Now()
		return d.explain(err)
	}
}

// standbyMost is how long a standby may take to become active: after it has stepped down, it leaves the
// job to others for 5 seconds.
const standbyMost = 8 * time.Second

// hopeless returns the reason why keys will wait until an operator acts, or nil.
func (d *drainer) hopeless(s flush.Status, lock lockkeeper.State) error {
	left := text.Count(s.Dirty, "key waits", "keys wait")
	if p := operate.PauseOf(s, ""); p != nil {
		return fmt.Errorf("it can't be drained: %s is paused by %s (%s), and %s; go on with %s",
			d.Job, text.Line(p.By), text.Line(p.Reason), left, d.Command("resume"))
	}
	for _, h := range s.Held {
		if p := operate.PauseOf(s, h.Table); p != nil && !p.Retries {
			return fmt.Errorf("it can't be drained: the table %s is paused by %s (%s), and %s of it wait; go on with %s",
				h.Table, text.Line(p.By), text.Line(p.Reason), text.Count(h.Keys, "key", "keys"), d.Command("resume --table "+h.Table))
		}
	}
	if lock.Held && !lock.Holder.Foreign {
		d.active = time.Now()
		return nil
	}
	patience := d.TTL // a standby needs so long to replace a dead process
	if operate.HasStandby(s, "") {
		patience += standbyMost
	}
	switch {
	case lock.Held:
		return fmt.Errorf("it can't be drained: the lock of %s is held by something that is not Lockkeeper, and %s; see %s", d.Job, left, d.Command("status"))
	case time.Since(d.active) > patience, len(s.Members) == 0:
		return fmt.Errorf("it can't be drained: no process is active, and %s; start one with %s, or see %s", left, d.Command("run"), d.Command("status"))
	}
	return nil
}

// drainNote names the reason that may keep the count from zero.
func drainNote(s flush.Status) string {
	held := 0
	for _, h := range s.Held {
		held += h.Keys
	}
	note := "oldest " + text.Duration(s.Oldest)
	if s.Waiting > 0 {
		note += fmt.Sprintf(", %d wait for rows that they refer to", s.Waiting)
	}
	if held > 0 {
		note += fmt.Sprintf(", %d of paused tables", held)
	}
	return note
}
