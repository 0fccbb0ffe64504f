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

const (
	noTTL    = -1    // as State.Left
	noOutage = false // as the last argument of Ledger.Update
)

// newTerminalWatch returns a watch with a fixed clock that draws on a terminal of 80 columns.
func newTerminalWatch(out io.Writer, height int) *lockWatch {
	return &lockWatch{
		console: &console{Console: &cli.Console{Server: &cli.Server{Address: "db:6379"}}},
		screen:  &cli.Screen{Out: out, Live: true, Size: func() (int, int) { return 80, height }},
		now:     func() time.Time { return clitest.Now },
	}
}

func TestLedgerReportsChangesBetweenPolls(t *testing.T) {
	t.Parallel()
	type poll = []lockkeeper.Queue
	var free poll
	held := func(owner string, left time.Duration) poll {
		holder := lockkeeper.Holder{Owner: owner, Fence: 5, Label: owner}
		return poll{{Name: "a", Held: true, Left: left, Holder: holder}}
	}
	const s = time.Second

	for name, tt := range map[string]struct {
		polls  []poll // one per second
		outage bool   // Redis was unresponsive before the last poll
		want   string // the event of the last poll
	}{
		"unchanged":              {polls: []poll{held("x", 9*s), held("x", 8*s)}},
		"acquired":               {polls: []poll{free, held("x", 8*s)}, want: "taken: a was acquired by x (fence 5)"},
		"released":               {polls: []poll{held("x", 9*s), free}, want: "released: a is no longer held by x"},
		"released without a TTL": {polls: []poll{held("x", noTTL), free}, want: "released: a is no longer held by x"},
		"handed off": {
			polls: []poll{held("x", 9*s), held("y", 4*s)},
			want:  "handed_over: a was handed off from x to y (fence 5)",
		},
		"lost": {
			polls: []poll{held("x", 3*s), held("x", 2*s), held("x", s), free},
			want:  "lost: a was lost by x, which did not renew it",
		},
		"lost to another holder": {
			polls: []poll{held("x", 3*s), held("x", 2*s), held("x", s), held("y", 4*s)},
			want:  "lost: a was lost by x, which did not renew it; y (fence 5) now holds it",
		},
		"renewed, then released in its last second": {
			polls: []poll{held("x", s), held("x", s), free},
			want:  "gone: a is no longer held by x",
		},
		"data loss": {polls: []poll{held("x", 9*s), free}, outage: true, want: "gone: a is no longer held by x"},
	} {
		t.Run(name, func(t *testing.T) {
			var ledger monitor.Ledger
			for i, locks := range tt.polls {
				now := clitest.Now.Add(time.Duration(i) * s)
				isLast := i == len(tt.polls)-1

				var got string
				for _, event := range ledger.Update(locks, now, now, tt.outage && isLast) {
					got += event.Event + ": " + event.Line(monitor.HolderLine)
				}

				switch {
				case isLast:
					assert.Equal(t, got, tt.want)
				case i == 0 && len(locks) > 0:
					assertPrefix(t, got, "held: a is held by x")
				default:
					assert.Equal(t, got, "", fmt.Sprint("poll ", i))
				}
			}
		})
	}
}

// A TTL counts down from the moment Redis read it, even if the reply was slow.
func TestWatchReportsExpiryAfterSlowPoll(t *testing.T) {
	t.Parallel()
	at := func(ms int64) time.Time { return time.UnixMilli(ms) }
	held := func(left time.Duration) []lockkeeper.Queue {
		return []lockkeeper.Queue{{Name: "a", Held: true, Left: left}}
	}

	var w monitor.Watch
	w.Update(held(9*time.Second), nil, at(0), at(1))
	w.Update(held(time.Second), nil, at(8000), at(8100))
	events := w.Update(nil, nil, at(9010), at(9011))

	require.Len(t, events, 1)
	assert.Equal(t, events[0].Event, monitor.EventLost)
}

func TestWatchScreenShowsHandoffOverflowAndOutage(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	now := clitest.Now
	w := newTerminalWatch(&out, 14)
	w.screen.Color = true
	w.now = func() time.Time { return now }
	poll := func(locks []lockkeeper.Queue, err error) {
		t.Helper()
		w.sentAt = now
		require.NoError(t, w.handlePoll(locks, err))
		now = now.Add(time.Second)
		out.WriteString("\n")
	}

	locks := sampleLocks()
	poll(locks[:3], nil)
	other := locks[2]
	other.Holder.Owner, other.Holder.Label = "y", "web-3/9"
	poll([]lockkeeper.Queue{locks[0], other}, nil)
	poll(locks, nil)

	down := cli.Unavailable(errors.New("no answer from Redis at db:6379: connection refused"))
	poll(nil, down)
	poll(nil, down)
	poll(nil, nil)

	clitest.AssertGolden(t, "watch.txt", strings.ReplaceAll(out.String(), "\r", ""))
}

func TestWatchScreenAlwaysShowsSomeLocks(t *testing.T) {
	t.Parallel()
	locks := make([]lockkeeper.Queue, 304)
	for i := range locks {
		locks[i] = sampleLocks()[2]
		locks[i].Name = fmt.Sprintf("lock-%03d", i)
	}

	for height, wantRows := range map[int]int{4: 1, 5: 1, 8: 3, 14: 4, 24: 10} {
		t.Run(fmt.Sprint("height ", height), func(t *testing.T) {
			w := newTerminalWatch(io.Discard, height)

			require.NoError(t, w.handlePoll(nil, nil))
			require.NoError(t, w.handlePoll(locks, nil)) // every lock is new, so events compete for the space

			lines := w.lines()
			rows := 0
			for _, line := range lines {
				if strings.HasPrefix(line, "lock-") {
					rows++
				}
			}
			assert.Equal(t, rows, wantRows, strings.Join(lines, "\n"))
			assert.Less(t, len(lines), height)
		})
	}
}

// startWatch starts lockkeeper watch with its output in a pipe.
func (f *lockFixture) startWatch(args ...string) (*exec.Cmd, *clitest.LineReader) {
	f.t.Helper()
	args = append([]string{"watch", "--interval", "50ms", "--redis", f.server.URL()}, args...)
	cmd := clitest.Command(f.t, nil, args...)
	lines := clitest.ReadLines(f.t, cmd.StdoutPipe)
	require.NoError(f.t, cmd.Start())
	f.t.Cleanup(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() }) // unless it has ended
	return cmd, lines
}

// interrupt sends SIGINT and checks that the process exits with code 0.
func interrupt(t *testing.T, cmd *exec.Cmd, lines *clitest.LineReader) {
	t.Helper()
	require.NoError(t, cmd.Process.Signal(syscall.SIGINT))
	lines.Drain()
	assert.NoError(t, cmd.Wait())
}

func TestWatchReportsSameEventsAsTextAndJSON(t *testing.T) {
	t.Parallel()
	f := newLockFixture(t)
	lease := f.acquire("web-2/77", "report")
	plain, lines := f.startWatch()
	asJSON, objects := f.startWatch("--json", "rep*")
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

	next := f.acquireAsync("web-3/9", "report", 1)
	require.NoError(t, lease.Release(clitest.Context(t)))
	lines.WaitForLine(" report was handed off from web-2/77 to web-3/9 (fence ")
	e = event(monitor.EventHandedOver)
	assert.Equal(t, e.Before.Label, "web-2/77")
	assert.Equal(t, e.Holder.Label, "web-3/9")

	require.NoError(t, (<-next).Release(clitest.Context(t)))
	lines.WaitForLine(" report is no longer held by web-3/9")
	e = event(monitor.EventReleased)
	assert.Equal(t, e.Before.Label, "web-3/9")
	assert.Equal(t, e.Holder, nil)

	f.set("lockkeeper:report", "somebody", 0)
	lines.WaitForLine(" report was acquired by another program")
	e = event(monitor.EventTaken)
	assert.True(t, e.Holder.Foreign, e.Holder)
	assert.Equal(t, e.Before, nil)

	f.server.Kill()
	lines.WaitForLine(" no answer from Redis at ")
	event(monitor.EventNoAnswer)
	f.server.Restart()
	lines.WaitForLine(" Redis is responding again after ")
	e = event(monitor.EventAnswers)
	assert.Greater(t, e.Silence, 0)

	interrupt(t, plain, lines)
	interrupt(t, asJSON, objects)
}

func TestWatchWaitsForRedisAndStaysInterruptible(t *testing.T) {
	t.Parallel()
	f := newLockFixture(t)
	f.server.Kill()

	cmd, lines := f.startWatch("report")
	lines.WaitForLine("connection refused; check that Redis is running and that --redis is correct")

	f.server.Restart()
	lines.WaitForLine(" Redis is responding again after ")

	f.server.Pause()
	defer f.server.Resume()
	interrupt(t, cmd, lines)
}

// An outage is reported while the request is still in flight, and its end is noticed soon, whatever the interval.
func TestWatchReportsOutageWithoutWaitingForInterval(t *testing.T) {
	t.Parallel()
	f := newLockFixture(t)
	measureOutage := func(message string, restore func()) time.Duration {
		t.Helper()
		cmd, lines := f.startWatch("--json", "--interval", "1h")
		lines.WaitForLine(message)
		restore()
		var event monitor.Event
		assert.NoError(t, json.Unmarshal([]byte(lines.WaitForLine(`"event":"answers"`)), &event))
		interrupt(t, cmd, lines)
		return text.FromSeconds(event.Silence)
	}

	f.server.Pause()
	const unresponsive = " within 1s; the server may be overloaded or blocked by a firewall"
	assert.GreaterOrEqual(t, measureOutage(unresponsive, f.server.Resume), slowRequestThreshold)

	f.server.Kill()
	const down = "connection refused; check that Redis is running and that --redis is correct"
	assert.Greater(t, measureOutage(down, func() { f.server.Restart() }), 0)
}

// A server with so many locks that a poll is slow must still have time for other clients.
func TestWatchBacksOffAfterSlowPoll(t *testing.T) {
	t.Parallel()
	const interval = time.Second

	assert.Equal(t, pollDelay(interval, 10*time.Millisecond), 990*time.Millisecond)
	assert.Equal(t, pollDelay(interval, time.Second), 2*time.Second)
}
