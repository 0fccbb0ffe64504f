package demo

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
)

// A screen shows the progress. On a terminal, it redraws a frame; otherwise it prints a line for each event.
type screen struct {
	show   *show
	drawn  int  // lines of the last frame
	told   int  // number of printed news
	silent bool // the news has said that Redis does not answer
}

func newScreen(s *show) *screen { return &screen{show: s} }

// A reading is the state of Redis and the database at one moment.
type reading struct {
	dirty  int           // keys with unflushed changes
	oldest time.Duration // age of the first unflushed change
	rows   int
	views  int64         // in the database
	left   time.Duration // of the active worker's lease
	err    error         // why dirty, oldest and left are unknown
	silent time.Duration // since the last answer of Redis
}

// run draws until ctx ends, and then a last time.
func (s *screen) run(ctx context.Context) {
	draw := s.printNews
	if s.show.options.Live {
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

// read asks Redis and the database. Values that can't be read stay zero.
func (s *screen) read() reading {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()

	var r reading
	r.rows, _ = s.show.countRows(ctx, s.show.mapping.Table) // first, because a silent Redis uses up the time
	r.views, _ = s.show.storedViews(ctx)
	status, err := s.show.engine.Status(ctx)
	r.dirty, r.oldest, r.err = status.Dirty, status.Oldest, err
	if lock, err := s.show.locks.Inspect(ctx, flush.LockName(s.show.job)); err == nil && lock.Held {
		r.left = lock.Left
	}

	if silent, err := s.show.pulse.silence(); err != nil {
		r.silent, r.err = silent, err
	}

	return r
}

func (s *screen) title() {
	o := s.show.options
	fmt.Fprintf(o.Screen, "lockkeeper demo: %d workers, one active at a time (lock TTL %s)\n", o.Workers, o.TTL)
	fmt.Fprintf(o.Screen, "Redis: %s   database: %s\n", s.show.redis, s.show.dbPath)
	if s.show.page != "" {
		fmt.Fprintf(o.Screen, "Dashboard: %s\n", s.show.page)
	}
}

// printNews prints the news since its last call. A Redis that stops answering, or answers again, is news too.
func (s *screen) printNews() {
	b := s.show.board
	silent, err := s.show.pulse.silence()
	switch {
	case err != nil && !s.silent:
		b.tell("%s", s.trouble(reading{silent: silent, err: err}))
	case err == nil && s.silent:
		b.tell("%s is responding again", s.show.redisName())
	}

	s.silent = err != nil

	b.mu.Lock()
	defer b.mu.Unlock()

	for ; s.told < len(b.news); s.told++ {
		fmt.Fprintln(s.show.options.Screen, b.news[s.told])
	}
}

// redraw reads the state, and draws a frame with it.
func (s *screen) redraw() {
	r := s.read()
	s.show.board.mu.Lock()
	defer s.show.board.mu.Unlock()

	s.frame(r)
}

// trouble describes why the state of Redis is unknown.
func (s *screen) trouble(r reading) string {
	if r.silent == 0 {
		return fmt.Sprintf("%s did not report the backlog (%v)", s.show.redisName(), r.err)
	}

	return fmt.Sprintf("%s has been UNRESPONSIVE for %.1f s (%v)", s.show.redisName(), r.silent.Seconds(), r.err)
}

// newsShown is the number of news lines in a frame.
const newsShown = 8

// frame moves the cursor to the beginning of the last frame, and draws over it.
func (s *screen) frame(r reading) {
	lines := s.lines(r)
	var out strings.Builder
	if s.drawn > 0 {
		fmt.Fprintf(&out, "\x1b[%dA", s.drawn)
	}

	width := max(20, s.show.options.Width()-1)
	for _, line := range lines {
		out.WriteString("\r\x1b[K" + s.paint(cut(line, width)) + "\n")
	}

	s.drawn = len(lines)
	_, _ = s.show.options.Screen.Write([]byte(out.String())) // the demo goes on without its terminal
}

func (s *screen) lines(r reading) []string {
	b := s.show.board
	total := s.show.options.Seconds
	lines := []string{
		"",
		fmt.Sprintf("  %5.1f s of %.0f s", min(time.Since(b.start).Seconds(), 9999), total),
		"",
	}
	for _, name := range b.order {
		lines = append(lines, s.worker(name, b.workers[name], r))
	}

	writer := s.show.writer
	backlog := fmt.Sprintf("%d dirty keys, oldest pending change %.2f s", r.dirty, r.oldest.Seconds())
	if r.err != nil {
		backlog = "unknown: " + s.trouble(r)
	}

	lines = append(lines, "",
		"  backlog    "+backlog,
		fmt.Sprintf("  writer     %d sets, %d deletes", writer.sets.Load(), writer.deletes.Load()),
		fmt.Sprintf("  database   %d rows, %d upserts, %d deletes in %d batches", r.rows, b.flushed.Upserts, b.flushed.Deletes, b.batches),
		fmt.Sprintf("  views      %d counted, %d in the database", s.show.views.counted.Load(), r.views),
		fmt.Sprintf("  takeovers  %s", gaps(b.takeover)),
		fmt.Sprintf("  refused    stale writes: %d", b.refused),
		"",
	)
	news := b.news[max(0, len(b.news)-newsShown):]
	lines = append(lines, news...)
	for range newsShown - len(news) {
		lines = append(lines, "")
	}

	return lines
}

func (s *screen) worker(name string, w *role, r reading) string {
	line := fmt.Sprintf("  %-10s %-12s for %5.1f s", name, w.what, time.Since(w.since).Seconds())
	if w.what == "active" && r.err == nil {
		line += fmt.Sprintf("   epoch %d   lease %.1f s left of %s", w.epoch, r.left.Seconds(), s.show.options.TTL)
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

// cut cuts a line to the width of the terminal. A wrapped line would break the redrawing.
func cut(line string, width int) string {
	runes := []rune(line)
	if len(runes) <= width {
		return line
	}

	return string(runes[:width])
}

// paint colours lines with important words.
func (s *screen) paint(line string) string {
	color := ""
	switch {
	case !s.show.options.Color:
	case strings.Contains(line, "REFUSED"), strings.Contains(line, "UNRESPONSIVE"), strings.Contains(line, "KILLED"),
		strings.Contains(line, "EMPTIED"), strings.Contains(line, " killed  "):
		color = "\x1b[31m"
	case strings.Contains(line, " active "), strings.Contains(line, "took over"), strings.Contains(line, "LOADED"):
		color = "\x1b[32m"
	case strings.Contains(line, "stopped"), strings.Contains(line, "HALTS"):
		color = "\x1b[33m"
	}

	if color == "" {
		return line
	}

	return color + line + "\x1b[0m"
}
