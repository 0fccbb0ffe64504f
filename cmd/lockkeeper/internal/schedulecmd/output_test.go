package schedulecmd

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// Lines come whole, however they are written; what is too long is broken, and the end is kept.
func TestJobOutput(t *testing.T) {
	t.Parallel()
	var out, logs bytes.Buffer
	a := cli.NewApp(nil, &out, &logs, nil)
	last := &tail{}
	printed := a.NewAsyncWriter(&out)
	s := newStream(a, printed, "j", stdout, last)
	long := strings.Repeat("x", maxLineBytes)
	for _, piece := range []string{"on", "e\ntwo\r\n\n", "thr", "ee", "\n" + long, "\n", long + "yz\nend"} {
		n, err := s.Write([]byte(piece))
		require.Equal(t, n, len(piece))
		require.NoError(t, err)
	}
	s.close()
	s.close()
	printed.Close()
	want := "j | one\nj | two\nj | \nj | three\nj | " + long + "\nj | " + long + "\nj | yz\nj | end\n"
	if out.String() != want || logs.Len() > 0 {
		t.Errorf("got %d bytes, want %d; %q", out.Len(), len(want), logs.String())
	}
	// a long line before would be too much
	assert.Equal(t, last.String(), "yz\nend")
	for range 300 {
		last.add([]byte("0123456789"), stdout, clitest.Now)
	}
	got := last.String()
	require.LessOrEqual(t, len(got), maxTailBytes)
	assert.GreaterOrEqual(t, len(got), maxTailBytes-11)
}

// Lines of both streams that come at the same time end with the error.
func TestTailOfBothStreams(t *testing.T) {
	t.Parallel()
	last := &tail{}
	for _, line := range []struct {
		text, stream string
		after        time.Duration
	}{{"warning", stderr, 0}, {"disk is full", stderr, time.Second}, {"write the file", stdout, time.Second + time.Millisecond}, {"exits", stdout, 2 * time.Second}} {
		last.add([]byte(line.text), line.stream, clitest.Now.Add(line.after))
	}
	assert.Equal(t, last.String(), "warning\nwrite the file\ndisk is full\nexits")
}

// Control characters of a command are for its own terminal, not for that of an operator.
func TestControlCharactersOnATerminal(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		onTerminal bool
		want       string
	}{{true, "j | a\tb\\x1b[2J\\x9bc\n"}, {false, "j | a\tb\x1b[2J\x9bc\n"}} {
		var out bytes.Buffer
		s := &jobStream{job: "j", tail: &tail{}, to: &out, onTerminal: tt.onTerminal}
		_, err := s.Write([]byte("a\tb\x1b[2J\x9bc\n"))
		require.NoError(t, err, tt.onTerminal)
		assert.Equal(t, out.String(), tt.want, tt.onTerminal)
	}
}
