package lockscmd

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// share makes a process for each label, which holds a semaphore, or with 0 slots is a reader.
func (s *lockStage) share(name string, slots int, labels ...string) (leases []*lockkeeper.Lease) {
	s.t.Helper()
	c := s.process("", time.Hour)
	for _, label := range labels {
		lock := c.Shared(name, lockkeeper.WithLabel(label))
		if slots > 0 {
			lock = c.Semaphore(name, slots, lockkeeper.WithLabel(label))
		}
		lease, err := lock.Try(clitest.Context(s.t))
		require.NoError(s.t, err)
		leases = append(leases, lease)
	}
	return leases
}

// holders returns the labels of a lock's holders, by slot.
func (s *lockStage) holders(name string) string {
	s.t.Helper()
	q, err := s.process("", time.Hour).Queue(clitest.Context(s.t), name, 0)
	require.NoError(s.t, err)
	var labels []string
	for _, hold := range monitor.Holds(&q) {
		labels = append(labels, hold.Holder.Label)
	}
	return strings.Join(labels, " ")
}

func TestBreakOneOfSeveral(t *testing.T) {
	t.Parallel()
	s := newLockStage(t)
	leases := s.share("x", 3, "a", "b", "c")
	ofB := leases[1].Fence().String()
	s.program("break", "x").Assert(t, cli.ExitUsage, "", "a fencing token is required: 3 holders (a, b, c) hold x; specify one holder with --fence, or use --all; to list the fencing tokens: lockkeeper show x")
	r := s.program("break", "x", "--all")
	r.Assert(t, cli.ExitUsage, "", "to remove all holders: lockkeeper break x --all --fence ")
	_, line, _ := strings.Cut(r.Stderr, "holders: lockkeeper ")
	copied := strings.Fields(line)
	s.program("break", "x", "--fence", copied[4]).Assert(t, cli.ExitFailed, "", "refers to all holders of x; nothing was broken")
	s.program("break", "x", "--all", "--fence", ofB).Assert(t, cli.ExitFailed, "", "does not refer to all holders of x; nothing was broken")
	if got := s.holders("x"); got != "a b c" {
		t.Fatalf("after the refusals, the holders are %q", got)
	}

	s.program("break", "x", "--fence", ofB).Assert(t, cli.ExitOK, "x was revoked from b (slot 1 of 3, fence "+ofB+"); 2 holders (a, c) now hold it\nb will notice", "")
	s.program("break", "x", "--fence", ofB).Assert(t, cli.ExitFailed, "", "no current holder of x has fencing token "+ofB+"; nothing was broken. 2 holders (a, c) hold it")
	s.waits("writer", "x", 1)
	clitest.Run(t, copied...).Assert(t, cli.ExitOK, "x was revoked from 2 holders (a, c); writer (fence ", "")
	clitest.Run(t, copied...).Assert(t, cli.ExitFailed, "", "nothing was broken")
	s.program("break", "x", "--all").Assert(t, cli.ExitUsage, "", "a fencing token is required: writer has held x")
	assert.Equal(t, s.holders("x"), "writer")
}

// The line to copy has the fence of the last holder, and not that of the group that it has left over.
func TestBreakLastOfSeveral(t *testing.T) {
	t.Parallel()
	s := newLockStage(t)
	leases := s.share("x", 0, "a", "b")
	require.NoError(t, leases[0].Release(clitest.Context(t)))
	fence := leases[1].Fence().String()
	s.program("break", "x").Assert(t, cli.ExitUsage, "", "to break this lease: lockkeeper break x --fence "+fence)
	s.program("break", "x", "--fence", fence).Assert(t, cli.ExitOK, "x was revoked from b (reader, fence "+fence+"); the lock is now free", "")
}

func TestTicket(t *testing.T) {
	t.Parallel()
	s := newLockStage(t)
	_, err := s.takes("web-1/12", "x").Pass(clitest.Context(t), time.Hour)
	require.NoError(t, err)
	s.program("ls").Assert(t, cli.ExitOK, "a ticket from web-1/12 (not adopted yet)", "")
	s.program("show", "x").Assert(t, cli.ExitOK, ticketMeaning, "")
	s.program("show", "x", "--json").Assert(t, cli.ExitOK, `"ticket": true`, "")
	_, line, _ := strings.Cut(s.program("break", "x").Stderr, "lease: lockkeeper ")
	clitest.Run(t, strings.Fields(line)...).Assert(t, cli.ExitOK, "the ticket can no longer be adopted", "")
}

func TestMoreHoldersThanListed(t *testing.T) {
	t.Parallel()
	s := newLockStage(t)
	leases := s.share("x", 0, slices.Repeat([]string{"r"}, monitor.MaxHolds+1)...)
	s.program("ls").Assert(t, cli.ExitOK, "and at least 990 more; see lockkeeper show", "")
	s.program("show", "x").Assert(t, cli.ExitOK, "holders  at least 1000 readers", "")
	s.program("show", "x", "--json").Assert(t, cli.ExitOK, `"more_holders": true`, "")
	listed := s.program("show", "x", "--limit", "1000").Stdout
	unlisted := slices.DeleteFunc(leases, func(l *lockkeeper.Lease) bool { return strings.Contains(listed, l.Fence().String()) })
	if len(unlisted) != 1 {
		t.Fatalf("%d holders are not listed", len(unlisted))
	}
	s.program("break", "x", "--fence", unlisted[0].Fence().String()).Assert(t, cli.ExitOK, "x was revoked from a holder (fence ", "")
}

var sharedAt = time.Date(2026, 12, 1, 12, 0, 0, 0, time.UTC)

// sharedLock returns a semaphore, or with 0 slots a lock of readers, with a holder in each slot that has a label. Its
// group is a day old, and the holder of slot i has held it for i+1 minutes.
func sharedLock(name string, slots int, labels ...string) lockkeeper.Queue {
	holder := func(owner string, fence int, age time.Duration) lockkeeper.Holder {
		return lockkeeper.Holder{Owner: fmt.Sprintf("%s~%d", owner, slots), Fence: lockkeeper.Fence(1796126400000000 + fence),
			Since: sharedAt.Add(-age), Label: owner, Reader: slots == 0, Slots: slots}
	}
	q := lockkeeper.Queue{At: sharedAt, State: lockkeeper.State{Name: name, Held: true, Left: 30 * time.Second, Holder: holder("*", 0, 24*time.Hour)}}
	q.Holder.Label, q.Holder.Group = "several holders", max(1, len(labels))
	for slot, label := range labels {
		if label != "" {
			hold := lockkeeper.Hold{Holder: holder(label, slot+1, time.Duration(slot+1)*time.Minute), Left: 30 * time.Second}
			hold.Holder.Slot = slot
			q.Holds = append(q.Holds, hold)
		}
	}
	return q
}

func TestLinesOfSeveralHolders(t *testing.T) {
	t.Parallel()
	exports := sharedLock("exports", 5, "web-1/12", "", "evil\x1b[2J", "ticket.X")
	exports.Holds[2].Holder.Label = "a ticket from web-2/77"
	exports.Length, exports.Waiters = 3, []lockkeeper.Waiter{
		{Owner: "A.B", Label: "writer", Since: sharedAt, Left: 1},
		{Owner: "A.C~5", Label: "exporter", Since: sharedAt, Left: 1},
		{Owner: "A.D~0", Label: "reader", Since: sharedAt, Left: 1},
	}
	mixed := sharedLock("mixed", 2, "a", "b")
	mixed.Holds[1].Holder.Slots = 3
	locks := []lockkeeper.Queue{exports, sharedLock("many", 0, strings.Split("abcdefghijkl", "")...), mixed, sharedLock("unlisted", 2)}
	lines := lockLines(locks, &cli.Screen{})
	for i := range locks {
		lines = append(append(lines, ""), queueLines(&locks[i], 3)...)
	}
	var b strings.Builder
	require.NoError(t, cli.PrintJSON(&b, monitor.NewQueue(&exports)))
	clitest.AssertGolden(t, "holders.txt", strings.Join(lines, "\n")+"\n\n"+b.String())
}

// The age of a busy semaphore is that of its oldest holder, however long ago it was last free.
func TestAgeOfSeveralHolders(t *testing.T) {
	t.Parallel()
	busy, mutex := sharedLock("busy", 5, "a", "b"), shownLocks()[2]
	l := monitor.NewLock(&busy)
	assert.Equal(t, l.Holder.Label, "b")
	assert.Equal(t, l.Holder.HeldSeconds, 120)
	assert.Less(t, compareLocks(sortAge)(mutex, busy), 0, "a hold of 2 minutes comes before one of 3 hours")
}

func TestLedgerOfSeveralHolders(t *testing.T) {
	t.Parallel()
	alone := sharedLock("x", 3, "a")
	alone.Holder = alone.Holds[0].Holder
	dying := sharedLock("x", 3, "a", "b")
	dying.Holds[1].Left = time.Second
	writer := shownLocks()[2]
	writer.Name = "x"
	crowd := func(first int) lockkeeper.Queue {
		labels := make([]string, monitor.MaxHolds)
		for i := range labels {
			labels[i] = fmt.Sprint("r", first+i)
		}
		return sharedLock("x", 0, labels...)
	}
	for want, looks := range map[string][]lockkeeper.Queue{
		"x is held by a (reader), for 1m0s|x is held by b (reader), for 2m0s|": {sharedLock("x", 0, "a", "b")},

		"x was acquired by b (slot 1 of 3)|":                                         {alone, sharedLock("x", 3, "a", "b")},
		"x was released by a (slot 0 of 3)|":                                         {sharedLock("x", 3, "a", "b"), sharedLock("x", 3, "", "b")},
		"x was handed off from b (slot 1 of 3) to c (slot 1 of 3)|":                  {sharedLock("x", 3, "a", "b"), sharedLock("x", 3, "a", "c")},
		"x was released by b (reader)|x was acquired by c (reader)|":                 {sharedLock("x", 0, "a", "b"), sharedLock("x", 0, "a", "c")},
		"x was lost by b (slot 1 of 3), which did not renew it|":                     {sharedLock("x", 3, "a", "b"), dying, sharedLock("x", 3, "a")},
		"x is no longer held by b (slot 1 of 3)|":                                    {dying, sharedLock("x", 3, "a")},
		"x was handed off from web-2/77 to a (reader)|x was acquired by b (reader)|": {writer, sharedLock("x", 0, "a", "b")},

		// A look that has missed holders reports no change of them.
		"x was acquired by c (slot 2 of 3)|": {sharedLock("x", 3, "a", "b"), sharedLock("x", 3), sharedLock("x", 3, "a", "b", "c")},
		"":                                   {crowd(0), crowd(5)},
	} {
		var ledger monitor.Ledger
		got := ""
		for i, q := range looks {
			if i == 1 {
				got = ""
			}
			now := sharedAt.Add(time.Duration(i) * time.Second)
			for _, e := range ledger.Update([]lockkeeper.Queue{q}, now, now, false) {
				got += e.Line(monitor.HolderName) + "|"
			}
		}
		assert.Equal(t, got, want)
	}
}

// The rows of holders never push the top of the screen away, and a cut table says so.
func TestWatchScreenOfSeveralHolders(t *testing.T) {
	t.Parallel()
	locks := []lockkeeper.Queue{sharedLock("x", 9, "a", "b", "c", "d"), sharedLock("y", 0, "e", "f", "g")}
	for height, want := range map[int]string{
		5:  "x     a (slot 0 of 9)",
		7:  "and more holders, and 1 more lock; filter with a PATTERN",
		9:  "and 1 more; filter with a PATTERN",
		10: "and more holders; lockkeeper show NAME lists them",
		11: "y     g (reader)",
	} {
		w := &lockWatch{
			console: &console{Console: &cli.Console{Server: &cli.Server{Address: "db:6379"}}},
			screen:  &cli.Screen{Out: io.Discard, Live: true, Size: func() (int, int) { return 80, height }},
			now:     func() time.Time { return sharedAt },
		}
		require.NoError(t, w.handlePoll(slices.Clone(locks), nil))
		if lines := w.lines(); len(lines) >= height || !strings.HasPrefix(lines[len(lines)-1], want) {
			t.Errorf("%d lines:\n%s", height, strings.Join(lines, "\n"))
		}
	}
}
