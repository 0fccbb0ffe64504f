package demo

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/flush"
)

// A screen shows the progress. On a terminal, it redraws a frame; otherwise it prints a line for each event.
type screen struct {
	scenario *scenario
	printed  int  // number of messages printed
	inOutage bool // the current outage has been reported
}

func newScreen(s *scenario) *screen { return &screen{scenario: s} }

// A snapshot is the state of Redis and the database at one moment.
type snapshot struct {
	dirty    int           // keys with unflushed changes
	oldest   time.Duration // age of the first unflushed change
	rows     int
	views    int64         // in the database
	left     time.Duration // remaining TTL of the active worker's lease
	err      error         // why dirty, oldest and left are unknown
	downtime time.Duration // time since Redis last responded
}

// run draws until ctx is canceled, and then once more.
func (s *screen) run(ctx context.Context) {
	draw := s.printMessages
	if s.scenario.options.Screen.Live {
		draw = s.redraw
	}

	ticker := time.NewTicker(200 * time.Millisecond)
	defer ticker.Stop()

	s.title()
	for {
		draw()
		select {
		case <-ctx.Done():
			draw()
			return
		case <-ticker.C:
		}
	}
}

// read queries Redis and the database. Values that can't be read are left zero.
func (s *screen) read() snapshot {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()

	var r snapshot
	r.rows, _ = s.scenario.countRows(ctx, s.scenario.mapping.Table) // first, because an unresponsive Redis would use up the timeout
	r.views, _ = s.scenario.storedViews(ctx)

	status, err := s.scenario.engine.Status(ctx)
	r.dirty, r.oldest, r.err = status.Dirty, status.Oldest, err
	if lock, err := s.scenario.locks.Inspect(ctx, flush.LockName(s.scenario.job)); err == nil && lock.Held {
		r.left = lock.Left
	}

	if downtime, err := s.scenario.heartbeat.downtime(); err != nil {
		r.downtime, r.err = downtime, err
	}

	return r
}

func (s *screen) title() {
	o := s.scenario.options
	fmt.Fprintf(o.Screen.Out, "lockkeeper demo: %d workers, one active at a time (lock TTL %s)\n", o.Workers, o.TTL)
	fmt.Fprintf(o.Screen.Out, "Redis: %s   database: %s\n", s.scenario.redis, s.scenario.dbPath)
	if s.scenario.dashboardURL != "" {
		fmt.Fprintf(o.Screen.Out, "Dashboard: %s\n", s.scenario.dashboardURL)
	}
}

// printMessages prints the messages logged since the last call, including the start or end of a Redis outage.
func (s *screen) printMessages() {
	b := s.scenario.board
	downtime, err := s.scenario.heartbeat.downtime()
	switch {
	case err != nil && !s.inOutage:
		b.log("%s", s.describeOutage(snapshot{downtime: downtime, err: err}))
	case err == nil && s.inOutage:
		b.log("%s is responding again", s.scenario.redisName())
	}

	s.inOutage = err != nil

	b.mu.Lock()
	defer b.mu.Unlock()

	for ; s.printed < len(b.messages); s.printed++ {
		fmt.Fprintln(s.scenario.options.Screen.Out, b.messages[s.printed])
	}
}

// redraw reads the state, and draws a frame with it.
func (s *screen) redraw() {
	r := s.read()
	s.scenario.board.mu.Lock()
	defer s.scenario.board.mu.Unlock()

	frame := s.lines(r)
	for i, line := range frame {
		frame[i] = s.paint(line)
	}

	s.scenario.options.Screen.Draw(frame)
}

// describeOutage explains why the state of Redis is unknown.
func (s *screen) describeOutage(r snapshot) string {
	if r.downtime == 0 {
		return fmt.Sprintf("%s did not report the backlog (%v)", s.scenario.redisName(), r.err)
	}

	return fmt.Sprintf("%s has been UNRESPONSIVE for %.1f s (%v)", s.scenario.redisName(), r.downtime.Seconds(), r.err)
}

// maxMessages is the number of message lines in a frame, if the terminal is high enough.
const maxMessages = 8

func (s *screen) lines(r snapshot) []string {
	b := s.scenario.board
	total := s.scenario.options.Seconds
	lines := []string{
		"",
		fmt.Sprintf("  %5.1f s of %.0f s", min(time.Since(b.start).Seconds(), 9999), total),
		"",
	}
	for _, name := range b.order {
		lines = append(lines, s.worker(name, b.workers[name], r))
	}

	writer := s.scenario.writer
	backlog := fmt.Sprintf("%d dirty keys, oldest pending change %.2f s", r.dirty, r.oldest.Seconds())
	if r.err != nil {
		backlog = "unknown: " + s.describeOutage(r)
	}

	lines = append(lines, "",
		"  backlog    "+backlog,
		fmt.Sprintf("  writer     %d sets, %d deletes", writer.sets.Load(), writer.deletes.Load()),
		fmt.Sprintf("  database   %d rows, %d upserts, %d deletes in %d batches", r.rows, b.flushed.Upserts, b.flushed.Deletes, b.batches),
		fmt.Sprintf("  views      %d counted, %d in the database", s.scenario.views.counted.Load(), r.views),
		fmt.Sprintf("  takeovers  %s", gaps(b.takeover)),
		fmt.Sprintf("  refused    stale writes: %d", b.refused),
		"",
	)
	_, height := s.scenario.options.Screen.Size()
	messages := make([]string, min(maxMessages, max(0, height-len(lines)-1))) // the cursor needs a row too
	copy(messages, b.messages[max(0, len(b.messages)-len(messages)):])
	return append(lines, messages...)
}

func (s *screen) worker(name string, w *workerState, r snapshot) string {
	line := fmt.Sprintf("  %-10s %-12s for %5.1f s", name, w.state, time.Since(w.since).Seconds())
	if w.state == "active" && r.err == nil {
		line += fmt.Sprintf("   epoch %d   lease %.1f s left of %s", w.epoch, r.left.Seconds(), s.scenario.options.TTL)
	}

	return line
}

func gaps(takeovers []Takeover) string {
	if len(takeovers) == 0 {
		return "none yet"
	}

	var parts []string
	for _, t := range takeovers {
		parts = append(parts, fmt.Sprintf("%s %.0f ms", t.Cause, t.GapMS))
	}

	return fmt.Sprintf("%d (no active worker for: %s)", len(takeovers), strings.Join(parts, ", "))
}

// paint colors lines that contain certain keywords.
func (s *screen) paint(line string) string {
	color := ""
	switch {
	case strings.Contains(line, "REFUSED"), strings.Contains(line, "UNRESPONSIVE"), strings.Contains(line, "KILLED"),
		strings.Contains(line, "EMPTIED"), strings.Contains(line, " killed  "):
		color = cli.Red
	case strings.Contains(line, " active "), strings.Contains(line, "took over"), strings.Contains(line, "LOADED"):
		color = cli.Green
	case strings.Contains(line, "stopped"), strings.Contains(line, "HALTS"):
		color = cli.Yellow
	}

	return s.scenario.options.Screen.Paint(color, line)
}
