package lockscmd

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// TestLockLedger: the events between two looks at a lock.
func TestLockLedger(t *testing.T) {
	t.Parallel()
	at := time.Date(2026, 12, 1, 12, 0, 0, 0, time.UTC)
	lock := func(owner string, left time.Duration) lockkeeper.Queue {
		q := lockkeeper.Queue{State: lockkeeper.State{Name: "a", Held: owner != "", Left: left}}
		if owner != "" {
			q.Holder = lockkeeper.Holder{Owner: owner, Fence: 5, Label: owner}
		}
		return q
	}
	const s = time.Second
	for _, tt := range []struct {
		name  string
		looks []lockkeeper.Queue // one a second; the first is before the change
		blind bool               // Redis did not answer before the last one
		want  string             // of the last
	}{
		{"nothing", []lockkeeper.Queue{lock("x", 9*s), lock("x", 8*s)}, false, ""},
		{"taken", []lockkeeper.Queue{lock("", 0), lock("x", 8*s)}, false, "taken: a was acquired by x (fence 5)"},
		{"released", []lockkeeper.Queue{lock("x", 9*s), lock("", 0)}, false, "released: a was released by x"},
		{"released without a TTL", []lockkeeper.Queue{lock("x", -1), lock("", 0)}, false, "released: a was released by x"},
		{"handed over", []lockkeeper.Queue{lock("x", 9*s), lock("y", 4*s)}, false, "handed_over: a was handed off from x to y (fence 5)"},
		{"lost", []lockkeeper.Queue{lock("x", 3*s), lock("x", 2*s), lock("x", s), lock("", 0)}, false, "lost: a was lost by x, which did not renew it"},
		{"lost to another", []lockkeeper.Queue{lock("x", 3*s), lock("x", 2*s), lock("x", s), lock("y", 4*s)}, false,
			"lost: a was lost by x, which did not renew it; y (fence 5) now holds it"},
		{"renewed, and released in its last second", []lockkeeper.Queue{lock("x", s), lock("x", s), lock("", 0)}, false, "gone: a is free; last held by x"},
		{"Redis has lost its memory", []lockkeeper.Queue{lock("x", 9*s), lock("", 0)}, true, "gone: a is free; last held by x"},
	} {
		var l monitor.Ledger
		var got string
		for i, q := range tt.looks {
			var locks []lockkeeper.Queue
			if q.Held {
				locks = append(locks, q)
			}
			now := at.Add(time.Duration(i) * s)
			events := l.Update(locks, now, now, tt.blind && i == len(tt.looks)-1)
			got = ""
			for _, e := range events {
				got += e.Event + ": " + e.Line(monitor.HolderLine)
			}
			if first := i == 0 && q.Held; first && !strings.HasPrefix(got, "held: a is held by x") || !first && i < len(tt.looks)-1 && got != "" {
				t.Errorf("%s: look %d says %q", tt.name, i, got)
			}
		}
		assert.Equal(t, got, tt.want, tt.name)
	}
}

// A TTL has been running since Redis read it, also if the answer was slow.
func TestLockExpiresAfterASlowLook(t *testing.T) {
	t.Parallel()
	at := func(ms int64) time.Time { return time.UnixMilli(ms) }
	held := func(left time.Duration) []lockkeeper.Queue {
		return []lockkeeper.Queue{{State: lockkeeper.State{Name: "a", Held: true, Left: left}}}
	}
	var w monitor.Watch
	w.Update(held(9*time.Second), nil, at(0), at(1))
	w.Update(held(time.Second), nil, at(8000), at(8100))
	events := w.Update(nil, nil, at(9010), at(9011))
	require.Len(t, events, 1)
	assert.Equal(t, events[0].Event, monitor.EventLost)
}

// TestWatchScreen: what a terminal shows, with a lock that changes hands, more locks than
// there is room, and Redis that does not answer.
func TestWatchScreen(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	now := time.Date(2026, 12, 1, 12, 0, 0, 0, time.UTC)
	w := &lockWatch{
		console: &console{Console: &cli.Console{Server: &cli.Server{Address: "db:6379"}}},
		screen:  &cli.Screen{Out: &out, Live: true, Color: true, Size: func() (int, int) { return 80, 14 }},
		now:     func() time.Time { return now },
	}
	look := func(locks []lockkeeper.Queue, err error) {
		t.Helper()
		w.sentAt = now
		require.NoError(t, w.handlePoll(locks, err))
		now = now.Add(time.Second)
		out.WriteString("\n")
	}
	locks := shownLocks()
	look(locks[:3], nil)
	other := locks[2]
	other.Holder.Owner, other.Holder.Label = "y", "web-3/9"
	look([]lockkeeper.Queue{locks[0], other}, nil)
	look(locks, nil)
	down := cli.Unavailable(errors.New("no answer from Redis at db:6379: connection refused"))
	look(nil, down)
	look(nil, down)
	look(nil, nil)
	clitest.AssertGolden(t, "watch.txt", strings.ReplaceAll(out.String(), "\r", ""))
}

// TestWatchSmallScreen: some locks are always visible, however many locks and changes there are.
func TestWatchSmallScreen(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 12, 1, 12, 0, 0, 0, time.UTC)
	locks := make([]lockkeeper.Queue, 304)
	for i := range locks {
		locks[i] = shownLocks()[2]
		locks[i].Name = fmt.Sprintf("lock-%03d", i)
	}
	for _, tt := range []struct{ height, rows int }{{4, 1}, {5, 1}, {8, 3}, {14, 4}, {24, 10}} {
		w := &lockWatch{
			console: &console{Console: &cli.Console{Server: &cli.Server{Address: "db:6379"}}},
			screen:  &cli.Screen{Out: io.Discard, Live: true, Size: func() (int, int) { return 80, tt.height }},
			now:     func() time.Time { return now },
		}
		for _, look := range [][]lockkeeper.Queue{nil, locks} { // every lock is newly taken, which is a change
			require.NoError(t, w.handlePoll(look, nil))
		}
		lines := w.lines()
		rows := 0
		for _, line := range lines {
			if strings.HasPrefix(line, "lock-") {
				rows++
			}
		}
		if rows != tt.rows || len(lines) >= tt.height {
			t.Errorf("%d lines show %d locks, want %d:\n%s", tt.height, rows, tt.rows, strings.Join(lines, "\n"))
		}
	}
}

// watches starts watch in a pipe.
func (s *lockStage) watches(args ...string) (*exec.Cmd, *clitest.LineReader) {
	s.t.Helper()
	cmd := clitest.Command(s.t, nil, append([]string{"watch", "--interval", "50ms", "--redis", s.server.URL()}, args...)...)
	lines := clitest.ReadLines(s.t, cmd.StdoutPipe)
	require.NoError(s.t, cmd.Start())
	s.t.Cleanup(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() }) // unless it has ended
	return cmd, lines
}

// interrupted sends what Ctrl-C sends, and wants the exit code 0.
func interrupted(t *testing.T, cmd *exec.Cmd, lines *clitest.LineReader) {
	t.Helper()
	require.NoError(t, cmd.Process.Signal(syscall.SIGINT))
	lines.Drain()
	assert.NoError(t, cmd.Wait())
}

// TestWatchLocks: two people see the same, one of them as JSON, through an outage.
func TestWatchLocks(t *testing.T) {
	t.Parallel()
	s := newLockStage(t)
	lease := s.takes("web-2/77", "report")
	plain, lines := s.watches()
	asJSON, objects := s.watches("--json", "rep*")
	event := func(want string) (e monitor.Event) {
		t.Helper()
		require.NoError(t, json.Unmarshal([]byte(objects.WaitForLine(`"event":"`+want+`"`)), &e))
		return e
	}
	lines.WaitForLine(" report is held by web-2/77 (fence " + lease.Fence().String() + "), for ")
	e := event(monitor.EventHeld)
	assert.Equal(t, e.Name, "report")
	assert.Equal(t, e.Holder.Label, "web-2/77")
	assert.Equal(t, e.Before, nil)

	next := s.waits("web-3/9", "report", 1)
	require.NoError(t, lease.Release(clitest.Context(t)))
	lines.WaitForLine(" report was handed off from web-2/77 to web-3/9 (fence ")
	e = event(monitor.EventHandedOver)
	assert.Equal(t, e.Before.Label, "web-2/77")
	assert.Equal(t, e.Holder.Label, "web-3/9")
	require.NoError(t, (<-next).Release(clitest.Context(t)))
	lines.WaitForLine(" report was released by web-3/9")
	e = event(monitor.EventReleased)
	assert.Equal(t, e.Before.Label, "web-3/9")
	assert.Equal(t, e.Holder, nil)

	s.set("lockkeeper:report", "somebody", 0)
	lines.WaitForLine(" report was acquired by another program")
	e = event(monitor.EventTaken)
	assert.True(t, e.Holder.Foreign)
	assert.Equal(t, e.Before, nil)

	s.server.Kill()
	lines.WaitForLine(" no answer from Redis at ")
	event(monitor.EventNoAnswer)
	s.server.Restart()
	lines.WaitForLine(" Redis is responding again after ")
	e = event(monitor.EventAnswers)
	assert.Greater(t, e.Silence, 0, e)
	interrupted(t, plain, lines)
	interrupted(t, asJSON, objects)
}

// TestWatchBeforeRedis: it waits for a server that is not there yet, and Ctrl-C ends it also
// while one does not answer.
func TestWatchBeforeRedis(t *testing.T) {
	t.Parallel()
	s := newLockStage(t)
	s.server.Kill()
	cmd, lines := s.watches("report")
	lines.WaitForLine("connection refused; check that Redis is running and that --redis is correct")
	s.server.Restart()
	lines.WaitForLine(" Redis is responding again after ")
	s.server.Pause()
	defer s.server.Resume()
	interrupted(t, cmd, lines)
}

// TestWatchSilence: that Redis does not answer is said while the request is still on its way,
// and its end is noticed soon, whatever the interval is.
func TestWatchSilence(t *testing.T) {
	t.Parallel()
	s := newLockStage(t)
	for _, tt := range []struct {
		name       string
		begin, end func()
		want       string
		least      time.Duration
	}{
		{"stopped", s.server.Pause, s.server.Resume, " within 1s; the server may be overloaded or blocked by a firewall", slowRequestThreshold},
		{"killed", s.server.Kill, func() { s.server.Restart() }, "connection refused; check that Redis is running and that --redis is correct", 1},
	} {
		tt.begin()
		cmd, lines := s.watches("--json", "--interval", "1h")
		lines.WaitForLine(tt.want)
		tt.end()
		var e monitor.Event
		if err := json.Unmarshal([]byte(lines.WaitForLine(`"event":"answers"`)), &e); err != nil || text.FromSeconds(e.Silence) < tt.least {
			t.Errorf("%s: %v, %+v", tt.name, err, e)
		}
		interrupted(t, cmd, lines)
	}
}

// TestWatchRests: a server with so many locks that a look takes long has time for others.
func TestWatchRests(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ every, took, want time.Duration }{
		{time.Second, 10 * time.Millisecond, 990 * time.Millisecond},
		{time.Second, time.Second, 2 * time.Second},
	} {
		if got := pollDelay(tt.every, tt.took); got != tt.want {
			t.Errorf("after a look of %s it rests for %s, want %s", tt.took, got, tt.want)
		}
	}
}
