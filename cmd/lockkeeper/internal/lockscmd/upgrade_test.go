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

// testMixedLocks: processes of both versions get a lock in the order in which they came, with fences that grow.
func testMixedLocks(t *testing.T, first, second clitest.Version) {
	server := redistest.Start(t)
	redis := "--redis=" + server.URL()
	// wants starts a process that holds the lock until it is ended, and waits until it has this place in the line.
	wants := func(v clitest.Version, name string, place int) *clitest.Process {
		t.Helper()
		p := v.Start(t, "run", redis, "--ttl=10s", name, "--", "sh", "-c", "echo HOLDS $LOCKKEEPER_FENCE. >&2; exec sleep 600")
		if place == 0 {
			p.WaitForLog("HOLDS ")
		}
		redistest.WaitFor(t, "it is in the line", func() bool { return server.Do(t, "ZCARD", "{lockkeeper:"+name+"}:lk-line") == int64(place) })
		return p
	}

	// A process that waits is told that it has the lock. Each version understands its own message, so the other one
	// has to send the same.
	messages := clitest.Redis(t, server).PSubscribe(t.Context(), "*")
	defer messages.Close()
	_, err := messages.Receive(clitest.Context(t))
	require.NoError(t, err)
	messageOf := func(holder clitest.Version) string {
		p, q := wants(holder, "told", 0), wants(second, "told", 1)
		// A waiter joins the queue before it subscribes. Until it has registered its channel, a handoff sends no message.
		redistest.WaitFor(t, "the waiter has registered its channel", func() bool {
			waiters := server.Do(t, "HVALS", "{lockkeeper:told}:lk-places")
			return strings.Contains(fmt.Sprint(waiters), "lockkeeper:wake:")
		})
		p.SignalAndWait(syscall.SIGTERM)
		q.WaitForLog("HOLDS ")
		q.SignalAndWait(syscall.SIGTERM)
		for {
			m, err := messages.ReceiveTimeout(t.Context(), time.Minute)
			require.NoError(t, err)
			if text := fmt.Sprint(m); strings.Contains(text, " g:") { // a grant
				return regexp.MustCompile(`[A-Z0-9]{10,}|\b\d+`).ReplaceAllString(text, "X") // without tokens and numbers
			}
		}
	}
	if got, want := messageOf(first), messageOf(second); got != want {
		t.Errorf("the waiter gets %s from the other version, and %s from its own", got, want)
	}

	var line, broken []*clitest.Process
	for i, v := range []clitest.Version{first, second, second, first, first, second} {
		line = append(line, wants(v, "report", i))
	}
	last := uint64(0)
	for i, p := range line {
		p.WaitForLog("HOLDS ")
		_, text, _ := strings.Cut(p.Stderr(), "HOLDS ")
		text, _, _ = strings.Cut(text, ".")
		fence, err := strconv.ParseUint(text, 10, 64)
		assert.NoError(t, err, text)
		assert.Greater(t, fence, last, text)
		last = fence
		for _, v := range []clitest.Version{first, second} {
			var q monitor.Queue
			v.Read(t, &q, "show", "report", redis)
			if q.Holder == nil || !strings.HasSuffix(q.Holder.Label, fmt.Sprint("/", p.Cmd.Process.Pid)) || q.Waiting != len(line)-1-i {
				t.Errorf("%q shows %+v while process %d of the line has the lock", v, q, i)
			}
		}
		if i%3 == 0 { // a process of the first version holds the lock
			second.Program(t, "break", "report", "--fence", text, redis).Assert(t, cli.ExitOK, second.Wording("report is taken from ", "report was revoked from "), "")
			broken = append(broken, p)
		} else if code := p.SignalAndWait(syscall.SIGTERM); code != 143 {
			t.Errorf("exit code %d", code)
		}
	}
	for _, p := range broken {
		if code := p.WaitForExit(); code != cli.ExitLost {
			t.Errorf("exit code %d of a process whose lock was broken", code)
		}
	}
}

// The overview of a release stays readable beside a semaphore whose name has a hash tag.
func TestUpgradeOverviewOfSeveralHolders(t *testing.T) {
	clitest.Upgrade(t, func(t *testing.T, first, _ clitest.Version) {
		if !strings.HasSuffix(string(first), "e4841e22bb9a") {
			return
		}
		s := newLockStage(t)
		s.share("{a}:x", 3, "a", "b")
		first.Program(t, "status", "--check", "--redis", s.server.URL()).Assert(t, cli.ExitOK, "", "")
	})
}
