package lockscmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

func watchCommand(a *cli.App) *cobra.Command {
	var asJSON bool
	var every time.Duration
	c := &cobra.Command{
		Use:   "watch [PATTERN]",
		Short: "Watch lock activity",
		Long: `Watch locks being acquired, released, handed off, or lost because they weren't renewed, until you
press Ctrl-C. On a terminal, watch displays a live table. Otherwise, it prints one line per held
lock, then one line per change. If Redis stops responding, watch reports the outage and waits.

If a lock changes hands several times within one interval, only the last holder is shown. Each
reader and each semaphore slot is tracked separately. With a very large number of locks, watch
polls less often to limit the load on Redis.`,
		Example: `  lockkeeper watch
  lockkeeper watch 'report:*' --interval 200ms
  lockkeeper watch --json | jq -c 'select(.event == "lost")'`,
		Args: onePattern,
		RunE: func(c *cobra.Command, args []string) error {
			if every < minInterval {
				return cli.Usagef("--interval %s: must be at least %s", every, minInterval)
			}

			return onConsole(a, c, func(ctx context.Context, c *console) error {
				w := &lockWatch{console: c, match: patternOf(args), screen: a.NewScreen(a.Stdout), asJSON: asJSON, now: time.Now}
				return w.run(ctx, every)
			})
		},
	}
	c.Flags().DurationVar(&every, "interval", time.Second, "polling interval")
	cli.AddJSONFlag(c, &asJSON)
	return c
}

const (
	minInterval = 50 * time.Millisecond

	// idleFactor is the minimum delay after a poll, as a multiple of the poll's duration.
	idleFactor = 2

	// slowRequestThreshold is how long a request may take before watch reports it. The request is not canceled.
	slowRequestThreshold = time.Second

	// maxRetryDelay is the longest delay between polls while Redis is unresponsive.
	maxRetryDelay = time.Second

	// minLockRows is how many table rows take priority over recent events on a small terminal.
	minLockRows = 4

	// maxRecentEvents is how many events a terminal shows.
	maxRecentEvents = 8
)

// A lockWatch polls locks and displays their changes until its context is canceled.
type lockWatch struct {
	*console
	match  string
	screen *cli.Screen
	asJSON bool
	now    func() time.Time

	changes      monitor.Watch
	locks        []lockkeeper.Queue // result of the last successful poll, sorted by name
	recentEvents []monitor.Event    // oldest first
	seen         time.Time          // time of the last successful poll
	sentAt       time.Time          // approximately when the latest request was sent
	outageErr    error              // why Redis is unresponsive, or nil
}

func (w *lockWatch) run(ctx context.Context, every time.Duration) error {
	for {
		began := w.now()
		err := w.poll(ctx)
		if ctx.Err() != nil {
			return nil
		}

		if err != nil {
			return err
		}

		wait := pollDelay(every, w.now().Sub(began))
		if !w.changes.DownSince.IsZero() {
			wait = min(every, maxRetryDelay)
		}

		if cli.Sleep(ctx, wait) != nil {
			return nil
		}
	}
}

// poll reads the locks and displays the changes, or reports that Redis is unresponsive.
func (w *lockWatch) poll(ctx context.Context) error {
	var locks []lockkeeper.Queue
	answered := make(chan error, 1)
	began := w.now()
	w.sentAt = began

	go func() {
		answered <- w.each(ctx, monitor.HeldLocks(ctx, w.Locks, w.match), func(q lockkeeper.Queue) error { locks = append(locks, q); return nil })
	}()

	tick := time.NewTicker(slowRequestThreshold / 5)
	defer tick.Stop()

	for requests := requestsSent(w.Server); ; {
		select {
		case err := <-answered:
			if err == nil {
				w.sentAt = began // the TTLs count from here
			}

			return w.handlePoll(locks, err)
		case <-tick.C:
		}

		if n := requestsSent(w.Server); n != requests { // a large scan takes many requests, so time each one separately
			requests, w.sentAt = n, w.now()
		}

		if w.now().Sub(w.sentAt) < slowRequestThreshold {
			continue
		}

		if err := w.handlePoll(nil, cmp.Or(w.outageErr, w.Server.TimeoutError(slowRequestThreshold))); err != nil {
			w.Server.Close()
			<-answered
			return err
		}
	}
}

// requestsSent counts the requests sent so far. An increase means that the previous request has completed.
func requestsSent(s *cli.Server) uint32 {
	pool := s.Redis.PoolStats()
	return pool.Hits + pool.Misses
}

// pollDelay returns how long to sleep after a poll.
func pollDelay(every, took time.Duration) time.Duration { return max(every-took, idleFactor*took) }

// handlePoll records the result of a poll and displays the changes. It doesn't return transient errors.
func (w *lockWatch) handlePoll(locks []lockkeeper.Queue, err error) error {
	if err != nil && !cli.IsTransient(err) {
		return err
	}

	now := w.now()
	events := w.changes.Update(locks, err, w.sentAt, now)
	if w.outageErr = err; err == nil {
		slices.SortFunc(locks, compareLocks(sortName))
		w.locks, w.seen = locks, now
	}

	return w.show(events)
}

func (w *lockWatch) show(events []monitor.Event) error {
	if w.screen.Live && !w.asJSON {
		for _, e := range events {
			if e.Event != monitor.EventHeld && e.Event != monitor.EventNoAnswer { // the screen shows these anyway
				w.recentEvents = append(w.recentEvents, e)
			}
		}

		w.recentEvents = w.recentEvents[max(0, len(w.recentEvents)-maxRecentEvents):]
		w.screen.Draw(w.lines())
		return nil
	}

	encoder := cli.NewJSONEncoder(w.App.Stdout)
	for i := range events {
		e := &events[i]
		var err error
		if w.asJSON {
			err = encoder.Encode(e)
		} else {
			_, err = io.WriteString(w.App.Stdout, e.At.Format(time.RFC3339)+" "+e.Line(monitor.HolderLine)+"\n")
		}

		if err != nil {
			return err
		}
	}

	return nil
}

// lines renders the terminal view: the lock count or the outage, the table of locks, and recent events.
func (w *lockWatch) lines() []string {
	const head = 2 // lines of a table before its rows
	_, height := w.screen.Size()
	lines := w.headline()

	room := height - 1 - len(lines)
	_, neededRows := countFitting(w.locks, minLockRows)
	events := w.eventLines(min(height/3, room-head-min(neededRows, minLockRows)-1))
	room -= len(events)
	if len(w.locks) > 0 {
		maxRows := max(1, room-head)
		fits, rows := countFitting(w.locks, maxRows)
		table := lockLines(w.locks[:fits], w.screen)[:head+min(rows, maxRows)]
		if (fits < len(w.locks) || rows > maxRows) && maxRows > 1 {
			table[len(table)-1] = w.moreLine(maxRows - 1)
		}

		if room <= head {
			table = table[head:]
		}

		lines = append(lines, table...)
	}

	return append(lines, events...)
}

// countFitting returns how many locks start within the first maxRows table rows, and their total number of rows.
func countFitting(locks []lockkeeper.Queue, maxRows int) (fits, rows int) {
	for ; fits < len(locks) && rows < maxRows; fits++ {
		rows += len(lockRows(&locks[fits]))
	}

	return fits, rows
}

// moreLine returns the footer for a table that is truncated to shown rows.
func (w *lockWatch) moreLine(shown int) string {
	fits, rows := countFitting(w.locks, shown)
	switch more := len(w.locks) - fits; {
	case rows == shown:
		return fmt.Sprintf("and %d more; filter with a PATTERN", more)
	case more > 0:
		return "and more holders, and " + text.Count(more, "more lock", "more locks") + "; filter with a PATTERN"
	}

	return "and more holders; lockkeeper show NAME lists them"
}

func (w *lockWatch) headline() []string {
	if !w.changes.DownSince.IsZero() {
		lines := []string{w.screen.Paint(cli.Red, text.Line(w.outageErr.Error()))}
		if w.seen.IsZero() {
			return lines
		}

		return append(lines, "Last known state, "+text.Duration(w.now().Sub(w.seen))+" ago:")
	}

	waiting := 0
	for i := range w.locks {
		waiting += w.locks[i].Length
	}

	return []string{fmt.Sprintf("%s held, %s, on Redis at %s", text.Count(len(w.locks), "lock is", "locks are"),
		text.Count(waiting, "waiter", "waiters"), w.Server.Address)}
}

// eventLines returns a blank line and up to limit recent events, or nil if there are none to show.
func (w *lockWatch) eventLines(limit int) []string {
	if len(w.recentEvents) == 0 || limit <= 0 {
		return nil
	}

	lines := []string{""}
	for _, e := range w.recentEvents[max(0, len(w.recentEvents)-limit):] {
		line := fmt.Sprintf("%8s ago  %s", text.Duration(w.now().Sub(e.At)), e.Line(monitor.HolderName))
		if e.Event == monitor.EventLost {
			line = w.screen.Paint(cli.Red, line)
		}

		lines = append(lines, line)
	}

	return lines
}
