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
	// mostLine is how long a line of a command may be until it is broken.
	mostLine = 16 << 10

	// mostTail is how much of the end of a failed command's output the history keeps.
	mostTail = 800
)

// The names of the streams.
const (
	stdout = "stdout"
	stderr = "stderr"
)

// A jobStream is the output of one command on one of its streams. It is passed on line by line, so that
// lines of different jobs do not mix, and each line has the name of its job.
type jobStream struct {
	job, stream string
	tail        *tail

	mu   sync.Mutex // background tasks write while the run is closed
	line []byte     // the beginning of a line that has not ended

	to         io.Writer
	json       slog.Handler // replaces to if it is not nil
	onTerminal bool
}

// newStream makes a stream of a job. out has standard output.
func newStream(a *cli.App, out *cli.AsyncWriter, job, stream string, last *tail) *jobStream {
	s := &jobStream{job: job, stream: stream, tail: last}
	to := a.Logs
	if a.LogFormat == "json" { // then standard error has nothing but JSON
		s.json = slog.NewJSONHandler(to.CommandWriter(), nil)
		return s
	}

	if stream == stdout {
		to = out
	}

	s.to, s.onTerminal = to.CommandWriter(), to.IsTerminal()
	return s
}

var _ io.Writer = (*jobStream)(nil)

func (s *jobStream) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	n := len(b)
	for len(b) > 0 {
		piece, rest, ended := bytes.Cut(b, []byte("\n"))
		if room := mostLine - len(s.line); len(piece) > room {
			piece, rest, ended = b[:room], b[room:], true
		}

		s.line, b = append(s.line, piece...), rest
		if ended {
			s.end()
		}
	}

	return n, nil
}

// end ends a line.
func (s *jobStream) end() {
	line := bytes.TrimSuffix(s.line, []byte("\r"))
	s.tail.add(line, s.stream, time.Now())
	s.show(line)
	s.line = s.line[:0]
}

// show passes on one line, which ends without its line break.
func (s *jobStream) show(line []byte) {
	if s.json != nil {
		r := slog.NewRecord(time.Now(), slog.LevelInfo, string(line), 0)
		r.AddAttrs(slog.String("job", s.job), slog.String("stream", s.stream))
		_ = s.json.Handle(context.Background(), r) // whatever the level is
		return
	}

	if s.onTerminal { // a terminal obeys control characters
		cells := strings.Split(string(line), "\t")
		for i := range cells {
			cells[i] = text.Line(cells[i])
		}

		line = []byte(strings.Join(cells, "\t"))
	}

	_, _ = fmt.Fprintf(s.to, "%s | %s\n", text.Line(s.job), line)
}

// close prints the rest, which has no line break.
func (s *jobStream) close() {
	s.mu.Lock()
	defer s.mu.Unlock()

	if len(s.line) > 0 {
		s.end()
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

// sameTime is how far apart two lines can be read that a command has written in the other order.
const sameTime = 10 * time.Millisecond

// add adds a line. The streams are read apart, which loses the order of lines that come at the same time.
// Those of standard error then come last, since the reason of a failure mostly does.
func (t *tail) add(line []byte, stream string, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if len(line) > mostTail {
		line = line[len(line)-mostTail:]
	}

	i := len(t.lines)
	for stream == stdout && i > 0 && t.lines[i-1].stream == stderr && now.Sub(t.lines[i-1].at) < sameTime {
		i--
	}

	t.lines = slices.Insert(t.lines, i, tailLine{string(line), stream, now})
	t.size += len(line) + 1
	for t.size > mostTail+1 {
		t.size -= len(t.lines[0].text) + 1
		t.lines = t.lines[1:]
	}
}

// String returns the lines; "" if there are none but empty ones.
func (t *tail) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()

	var all strings.Builder
	for _, line := range t.lines {
		all.WriteString(line.text + "\n")
	}

	return strings.TrimSpace(all.String())
}
