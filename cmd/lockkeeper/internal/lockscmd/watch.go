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
			if every < leastInterval {
				return cli.Usagef("--interval %s: must be at least %s", every, leastInterval)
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
	leastInterval = 50 * time.Millisecond

	// restShare is how many times as long as a look the pause after it lasts.
	restShare = 2

	// patience is how long a request may take before watch reports that. The request continues.
	patience = time.Second

	// againAfter is the longest pause between requests while Redis does not answer.
	againAfter = time.Second

	// leastRows is how many rows of locks have priority over the latest changes.
	leastRows = 4

	// newsShown is how many changes a terminal shows.
	newsShown = 8
)

// A lockWatch shows the locks until its context ends.
type lockWatch struct {
	*console
	match  string
	screen *cli.Screen
	asJSON bool
	now    func() time.Time

	changes monitor.Watch
	locks   []lockkeeper.Queue // the result of the last look, by name
	news    []monitor.Event    // the latest last
	seen    time.Time          // the time of the last look
	asked   time.Time          // about when the latest request was sent
	why     error              // the reason why Redis does not answer; nil while it does
}

func (w *lockWatch) run(ctx context.Context, every time.Duration) error {
	for {
		began := w.now()
		err := w.look(ctx)
		if ctx.Err() != nil {
			return nil
		}

		if err != nil {
			return err
		}

		wait := pause(every, w.now().Sub(began))
		if !w.changes.DownSince.IsZero() {
			wait = min(every, againAfter)
		}

		if cli.Sleep(ctx, wait) != nil {
			return nil
		}
	}
}

// look reads the locks, and shows the changes, or that Redis does not answer.
func (w *lockWatch) look(ctx context.Context) error {
	var locks []lockkeeper.Queue
	answered := make(chan error, 1)
	began := w.now()
	w.asked = began
	go func() {
		answered <- w.each(ctx, monitor.HeldLocks(ctx, w.Locks, w.match), func(q lockkeeper.Queue) error { locks = append(locks, q); return nil })
	}()
	tick := time.NewTicker(patience / 5)
	defer tick.Stop()

	for requests := requestsSent(w.Server); ; {
		select {
		case err := <-answered:
			if err == nil {
				w.asked = began // the TTLs count from here
			}

			return w.took(locks, err)
		case <-tick.C:
		}

		if n := requestsSent(w.Server); n != requests { // with many locks there are many requests, each with its own patience
			requests, w.asked = n, w.now()
		}

		if w.now().Sub(w.asked) < patience {
			continue
		}

		if err := w.took(nil, cmp.Or(w.why, w.Server.NoAnswer(patience))); err != nil {
			w.Server.Close()
			<-answered
			return err
		}
	}
}

// requestsSent returns how many requests were sent. An increase means that the previous one was answered.
func requestsSent(s *cli.Server) uint32 {
	pool := s.Redis.PoolStats()
	return pool.Hits + pool.Misses
}

// pause returns the pause after a look.
func pause(every, took time.Duration) time.Duration { return max(every-took, restShare*took) }

// took handles the result of a look, and shows the changes. It returns an error only if waiting can't
// mend it.
func (w *lockWatch) took(locks []lockkeeper.Queue, err error) error {
	if err != nil && !cli.IsTransient(err) {
		return err
	}

	now := w.now()
	events := w.changes.Update(locks, err, w.asked, now)
	if w.why = err; err == nil {
		slices.SortFunc(locks, compareLocks(sortName))
		w.locks, w.seen = locks, now
	}

	return w.show(events)
}

func (w *lockWatch) show(events []monitor.Event) error {
	if w.screen.Live && !w.asJSON {
		for _, e := range events {
			if e.Event != monitor.EventHeld && e.Event != monitor.EventNoAnswer { // the screen shows these anyway
				w.news = append(w.news, e)
			}
		}

		w.news = w.news[max(0, len(w.news)-newsShown):]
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

// lines returns the lines for a terminal: the number of locks, or the reason why it is unknown, a table
// of locks, and the latest changes.
func (w *lockWatch) lines() []string {
	const head = 2 // lines of a table before its rows
	_, height := w.screen.Size()
	lines := w.headline()
	room := height - 1 - len(lines)
	_, neededRows := countFitting(w.locks, leastRows)
	news := w.newsLines(min(height/3, room-head-min(neededRows, leastRows)-1))
	room -= len(news)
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

	return append(lines, news...)
}

// countFitting returns how many of the first locks begin within so many rows of a table, and all rows of these locks.
func countFitting(locks []lockkeeper.Queue, maxRows int) (fits, rows int) {
	for ; fits < len(locks) && rows < maxRows; fits++ {
		rows += len(lockRows(&locks[fits]))
	}

	return fits, rows
}

// moreLine returns the note below a table that is cut after so many rows.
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
		lines := []string{w.screen.Paint(cli.Red, text.Line(w.why.Error()))}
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

// newsLines returns an empty line and the latest changes, if there is room for any.
func (w *lockWatch) newsLines(most int) []string {
	if len(w.news) == 0 || most <= 0 {
		return nil
	}

	lines := []string{""}
	for _, e := range w.news[max(0, len(w.news)-most):] {
		line := fmt.Sprintf("%8s ago  %s", text.Duration(w.now().Sub(e.At)), e.Line(monitor.HolderName))
		if e.Event == monitor.EventLost {
			line = w.screen.Paint(cli.Red, line)
		}

		lines = append(lines, line)
	}

	return lines
}
