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

func TestWatchRedrawsInPlaceAndHonorsNoColor(t *testing.T) {
	t.Parallel()
	f := newLockFixture(t)
	f.set("lockkeeper:cron", "somebody", 0)

	for env, wantColor := range map[string]bool{"NO_COLOR=": true, "NO_COLOR=1": false} {
		t.Run(env, func(t *testing.T) {
			terminal, tty, err := pty.Open()
			if err != nil {
				t.Skip("optional: no terminals here: ", err)
			}
			defer terminal.Close()
			defer tty.Close()
			require.NoError(t, pty.Setsize(terminal, &pty.Winsize{Rows: 24, Cols: 80}))

			cmd := clitest.Command(t, []string{"TERM=xterm", env}, "watch", "--interval", "50ms", "--redis", f.server.URL())
			cmd.Stdin, cmd.Stdout, cmd.Stderr = tty, tty, tty
			cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
			require.NoError(t, cmd.Start())
			watchdog := time.AfterFunc(time.Minute, func() { _ = cmd.Process.Kill() })
			defer watchdog.Stop()

			lines := bufio.NewScanner(terminal)
			var frames int
			var row string
			for frames < 3 && lines.Scan() {
				if strings.Contains(lines.Text(), "1 lock is held, 0 waiters") {
					frames++
				}
				if strings.Contains(lines.Text(), "cron") {
					row = lines.Text()
				}
			}
			assert.Contains(t, lines.Text(), "\x1b[J\x1b[4A\r", "each frame must overwrite the previous one")
			assert.Equal(t, strings.Contains(row, cli.Red), wantColor, row)

			_, err = terminal.WriteString(clitest.CtrlC)
			require.NoError(t, err)
			assert.NoError(t, cmd.Wait())
		})
	}
}
