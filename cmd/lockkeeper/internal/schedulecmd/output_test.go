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

func TestStreamReassemblesLinesAndKeepsTail(t *testing.T) {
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
	assert.Equal(t, out.String(), want)
	assert.Equal(t, logs.String(), "")
	assert.Equal(t, last.String(), "yz\nend", "the preceding long line doesn't fit")

	const line = "0123456789"
	for range 300 {
		last.add([]byte(line), stdout, clitest.Now)
	}
	got := last.String()
	require.LessOrEqual(t, len(got), maxTailBytes)
	assert.GreaterOrEqual(t, len(got), maxTailBytes-len(line+"\n"))
}

func TestTailPutsStderrAfterSimultaneousStdout(t *testing.T) {
	t.Parallel()
	last := &tail{}

	last.add([]byte("warning"), stderr, clitest.Now)
	last.add([]byte("disk is full"), stderr, clitest.Now.Add(time.Second))
	last.add([]byte("write the file"), stdout, clitest.Now.Add(time.Second+time.Millisecond))
	last.add([]byte("exits"), stdout, clitest.Now.Add(2*time.Second))

	assert.Equal(t, last.String(), "warning\nwrite the file\ndisk is full\nexits")
}

// A job's output must not control the operator's terminal.
func TestStreamEscapesControlCharactersOnTerminal(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		onTerminal bool
		want       string
	}{
		"terminal": {onTerminal: true, want: "j | a\tb\\x1b[2J\\x9bc\n"},
		"pipe":     {want: "j | a\tb\x1b[2J\x9bc\n"},
	} {
		t.Run(name, func(t *testing.T) {
			var out bytes.Buffer
			s := &jobStream{job: "j", tail: &tail{}, to: &out, onTerminal: tt.onTerminal}

			_, err := s.Write([]byte("a\tb\x1b[2J\x9bc\n"))

			require.NoError(t, err)
			assert.Equal(t, out.String(), tt.want)
		})
	}
}
