package schedulecmd

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

const (
	// maxLineBytes is the length at which a line of output is split.
	maxLineBytes = 16 << 10

	// maxTailBytes is how much of a failed command's final output is kept in the history.
	maxTailBytes = 800
)

// The names of the streams.
const (
	stdout = "stdout"
	stderr = "stderr"
)

// A jobStream forwards a command's standard output or standard error. It writes whole lines, labeled with the job
// name, so that the output of concurrent jobs doesn't mix within a line.
type jobStream struct {
	job, stream string
	tail        *tail

	mu   sync.Mutex // background processes may write concurrently with close
	line []byte     // the current, incomplete line

	to         io.Writer
	json       slog.Handler // replaces to if it is not nil
	onTerminal bool
}

// newStream returns a stream for a job. out writes to standard output.
func newStream(a *cli.App, out *cli.AsyncWriter, job, stream string, last *tail) *jobStream {
	s := &jobStream{job: job, stream: stream, tail: last}
	to := a.Logs
	if a.LogFormat == "json" { // standard error must contain only JSON
		s.json = slog.NewJSONHandler(to.CommandWriter(), nil)
		return s
	}

	if stream == stdout {
		to = out
	}

	s.to, s.onTerminal = to.CommandWriter(), to.IsTerminal()
	return s
}

func (s *jobStream) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	n := len(b)
	for len(b) > 0 {
		piece, rest, ended := bytes.Cut(b, []byte("\n"))
		if room := maxLineBytes - len(s.line); len(piece) > room {
			piece, rest, ended = b[:room], b[room:], true
		}

		s.line, b = append(s.line, piece...), rest
		if ended {
			s.flushLine()
		}
	}

	return n, nil
}

// flushLine records and prints the buffered line.
func (s *jobStream) flushLine() {
	line := bytes.TrimSuffix(s.line, []byte("\r"))
	s.tail.add(line, s.stream, time.Now())
	s.show(line)
	s.line = s.line[:0]
}

// show prints one line, which must not include its newline.
func (s *jobStream) show(line []byte) {
	if s.json != nil {
		r := slog.NewRecord(time.Now(), slog.LevelInfo, string(line), 0)
		r.AddAttrs(slog.String("job", s.job), slog.String("stream", s.stream))
		_ = s.json.Handle(context.Background(), r) // bypasses the log level
		return
	}

	if s.onTerminal { // a terminal would interpret control characters
		cells := strings.Split(string(line), "\t")
		for i := range cells {
			cells[i] = text.Line(cells[i])
		}

		line = []byte(strings.Join(cells, "\t"))
	}

	_, _ = fmt.Fprintf(s.to, "%s | %s\n", text.Line(s.job), line)
}

// close flushes any incomplete last line.
func (s *jobStream) close() {
	s.mu.Lock()
	defer s.mu.Unlock()

	if len(s.line) > 0 {
		s.flushLine()
	}
}

// closeStreams returns a function that closes both streams of a command.
func closeStreams(stdout, stderr *jobStream) func() {
	return func() {
		stdout.close()
		stderr.close()
	}
}

// A tail keeps the last lines of both streams.
type tail struct {
	mu    sync.Mutex
	lines []tailLine
	size  int
}

type tailLine struct {
	text, stream string
	at           time.Time
}

// reorderWindow is the interval within which lines from the two streams may be read out of order.
const reorderWindow = 10 * time.Millisecond

// add appends a line. The streams are read separately, so the order of nearly simultaneous lines is unknown.
// Standard error is then put last, because the cause of a failure is usually printed last.
func (t *tail) add(line []byte, stream string, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if len(line) > maxTailBytes {
		line = line[len(line)-maxTailBytes:]
	}

	i := len(t.lines)
	for stream == stdout && i > 0 && t.lines[i-1].stream == stderr && now.Sub(t.lines[i-1].at) < reorderWindow {
		i--
	}

	t.lines = slices.Insert(t.lines, i, tailLine{string(line), stream, now})
	t.size += len(line) + 1
	for t.size > maxTailBytes+1 {
		t.size -= len(t.lines[0].text) + 1
		t.lines = t.lines[1:]
	}
}

// String returns the lines, or "" if they are all blank.
func (t *tail) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()

	var all strings.Builder
	for _, line := range t.lines {
		all.WriteString(line.text + "\n")
	}

	return strings.TrimSpace(all.String())
}
