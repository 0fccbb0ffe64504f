package lockscmd

import (
	"bufio"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/creack/pty"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// TestLocksOnATerminal: a terminal gets colours unless NO_COLOR is set, watch draws in place,
// and Ctrl-C ends it with 0.
func TestLocksOnATerminal(t *testing.T) {
	t.Parallel()
	s := newLockStage(t)
	s.set("lockkeeper:cron", "somebody", 0)
	for _, env := range []string{"NO_COLOR=", "NO_COLOR=1"} {
		person, tty, err := pty.Open()
		if err != nil {
			t.Skip("optional: no terminals here: ", err)
		}
		defer person.Close()
		defer tty.Close()
		require.NoError(t, pty.Setsize(person, &pty.Winsize{Rows: 24, Cols: 80}))
		cmd := clitest.Command(t, []string{"TERM=xterm", env}, "watch", "--interval", "50ms", "--redis", s.server.URL())
		cmd.Stdin, cmd.Stdout, cmd.Stderr = tty, tty, tty
		cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
		require.NoError(t, cmd.Start())
		killed := time.AfterFunc(time.Minute, func() { _ = cmd.Process.Kill() }) // a test that hangs says nothing
		lines := bufio.NewScanner(person)
		frames, row := 0, ""
		for frames < 3 && lines.Scan() {
			if strings.Contains(lines.Text(), "1 lock is held, 0 waiters") {
				frames++
			}
			if strings.Contains(lines.Text(), "cron") {
				row = lines.Text()
			}
		}
		assert.Contains(t, lines.Text(), "\x1b[J\x1b[4A\r", "it is not drawn in place")
		assert.Equal(t, strings.Contains(row, cli.Red), env == "NO_COLOR=", env, row)
		_, err = person.WriteString("\x03")
		require.NoError(t, err)
		assert.NoError(t, cmd.Wait())
		killed.Stop()
	}
}
