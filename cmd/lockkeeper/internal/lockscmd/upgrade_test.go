package lockscmd

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestUpgradeLocks(t *testing.T) { clitest.Upgrade(t, testMixedLocks) }

// Processes of both versions acquire a lock in arrival order, with increasing fencing tokens.
func testMixedLocks(t *testing.T, first, second clitest.Version) {
	server := redistest.Start(t)
	redis := "--redis=" + server.URL()

	// enqueue starts a process that holds the lock until it is stopped, and waits until it has the given queue
	// position. Position 0 is the holder.
	enqueue := func(v clitest.Version, name string, position int) *clitest.Process {
		t.Helper()
		const script = "echo HOLDS $LOCKKEEPER_FENCE. >&2; exec sleep 600"
		p := v.Start(t, "run", redis, "--ttl=10s", name, "--", "sh", "-c", script)
		if position == 0 {
			p.WaitForLog("HOLDS ")
		}
		redistest.WaitFor(t, "the process joins the wait queue", func() bool {
			return server.Do(t, "ZCARD", "{lockkeeper:"+name+"}:lk-line") == int64(position)
		})
		return p
	}

	// A handoff notifies the waiter. Each version understands its own message, so the other must send the same one.
	messages := clitest.Redis(t, server).PSubscribe(t.Context(), "*")
	defer messages.Close()
	_, err := messages.Receive(clitest.Context(t))
	require.NoError(t, err)

	handoffMessage := func(from clitest.Version) string {
		holder := enqueue(from, "told", 0)
		waiter := enqueue(second, "told", 1)
		// A waiter joins the queue before it subscribes. Until it has registered its channel, a handoff sends no message.
		redistest.WaitFor(t, "the waiter has registered its channel", func() bool {
			waiters := server.Do(t, "HVALS", "{lockkeeper:told}:lk-places")
			return strings.Contains(fmt.Sprint(waiters), "lockkeeper:wake:")
		})

		holder.SignalAndWait(syscall.SIGTERM)
		waiter.WaitForLog("HOLDS ")
		waiter.SignalAndWait(syscall.SIGTERM)

		for {
			m, err := messages.ReceiveTimeout(t.Context(), time.Minute)
			require.NoError(t, err)
			if text := fmt.Sprint(m); strings.Contains(text, " g:") { // a grant
				return regexp.MustCompile(`[A-Z0-9]{10,}|\b\d+`).ReplaceAllString(text, "X") // without tokens and numbers
			}
		}
	}
	assert.Equal(t, handoffMessage(first), handoffMessage(second))

	var queue, broken []*clitest.Process
	for i, v := range []clitest.Version{first, second, second, first, first, second} {
		queue = append(queue, enqueue(v, "report", i))
	}

	last := uint64(0)
	for i, p := range queue {
		p.WaitForLog("HOLDS ")
		_, text, _ := strings.Cut(p.Stderr(), "HOLDS ")
		text, _, _ = strings.Cut(text, ".")
		fence, err := strconv.ParseUint(text, 10, 64)
		assert.NoError(t, err)
		assert.Greater(t, fence, last)
		last = fence

		for _, v := range []clitest.Version{first, second} {
			var q monitor.Queue
			v.Read(t, &q, "show", "report", redis)
			assert.Equal(t, q.Waiting, len(queue)-1-i, v)
			require.NotEqual(t, q.Holder, nil, v)
			if pid := p.Cmd.Process.Pid; !strings.HasSuffix(q.Holder.Label, fmt.Sprint("/", pid)) {
				t.Errorf("version %q: got holder %q, want process %d", v, q.Holder.Label, pid)
			}
		}

		if i%3 == 0 { // a process of the first version holds the lock
			second.Program(t, "break", "report", "--fence", text, redis).Assert(t, cli.ExitOK, "report was revoked from ", "")
			broken = append(broken, p)
		} else {
			assert.Equal(t, p.SignalAndWait(syscall.SIGTERM), 128+int(syscall.SIGTERM))
		}
	}

	for _, p := range broken {
		assert.Equal(t, p.WaitForExit(), cli.ExitLost)
	}
}
