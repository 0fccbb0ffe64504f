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
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// readers is the slot count that selects a read lock instead of a semaphore.
const readers = 0

// acquireShared acquires a slot or a read lock for each label.
func (f *lockFixture) acquireShared(name string, slots int, labels ...string) (leases []*lockkeeper.Lease) {
	f.t.Helper()
	c := f.newClient("", time.Hour)
	for _, label := range labels {
		lock := c.Shared(name, lockkeeper.WithLabel(label))
		if slots > 0 {
			lock = c.Semaphore(name, slots, lockkeeper.WithLabel(label))
		}
		lease, err := lock.Try(clitest.Context(f.t))
		require.NoError(f.t, err)
		leases = append(leases, lease)
	}
	return leases
}

// holders returns the labels of a lock's holders, by slot.
func (f *lockFixture) holders(name string) string {
	f.t.Helper()
	q, err := f.newClient("", time.Hour).Queue(clitest.Context(f.t), name, 0)
	require.NoError(f.t, err)
	var labels []string
	for _, hold := range monitor.Holds(&q) {
		labels = append(labels, hold.Holder.Label)
	}
	return strings.Join(labels, " ")
}

func TestBreakOneOfSeveral(t *testing.T) {
	t.Parallel()
	f := newLockFixture(t)
	leases := f.acquireShared("x", 3, "a", "b", "c")
	fenceB := leases[1].Fence().String()

	const needsFence = "a fencing token is required: 3 holders (a, b, c) hold x; " +
		"specify one holder with --fence, or use --all; to list the fencing tokens: lockkeeper show x"
	f.run("break", "x").Assert(t, cli.ExitUsage, "", needsFence)

	r := f.run("break", "x", "--all")
	r.Assert(t, cli.ExitUsage, "", "to remove all holders: lockkeeper break x --all --fence ")
	_, line, _ := strings.Cut(r.Stderr, "holders: lockkeeper ")
	copied := strings.Fields(line)
	groupFence := copied[slices.Index(copied, "--fence")+1]

	needsAll := "refers to all holders of x; nothing was broken"
	f.run("break", "x", "--fence", groupFence).Assert(t, cli.ExitFailed, "", needsAll)
	notAll := "does not refer to all holders of x; nothing was broken"
	f.run("break", "x", "--all", "--fence", fenceB).Assert(t, cli.ExitFailed, "", notAll)
	require.Equal(t, f.holders("x"), "a b c", "a rejected break must not remove a holder")

	revoked := "x was revoked from b (slot 1 of 3, fence " + fenceB + "); 2 holders (a, c) now hold it\nb will notice"
	f.run("break", "x", "--fence", fenceB).Assert(t, cli.ExitOK, revoked, "")
	staleFence := "no current holder of x has fencing token " + fenceB + "; nothing was broken. 2 holders (a, c) hold it"
	f.run("break", "x", "--fence", fenceB).Assert(t, cli.ExitFailed, "", staleFence)

	f.acquireAsync("writer", "x", 1)
	clitest.Run(t, copied...).Assert(t, cli.ExitOK, "x was revoked from 2 holders (a, c); writer (fence ", "")
	clitest.Run(t, copied...).Assert(t, cli.ExitFailed, "", "nothing was broken")
	f.run("break", "x", "--all").Assert(t, cli.ExitUsage, "", "a fencing token is required: writer has held x")
	assert.Equal(t, f.holders("x"), "writer")
}

// The suggested command has the fencing token of the remaining holder, not that of its former group.
func TestBreakLastOfSeveral(t *testing.T) {
	t.Parallel()
	f := newLockFixture(t)
	leases := f.acquireShared("x", readers, "a", "b")
	require.NoError(t, leases[0].Release(clitest.Context(t)))
	fence := leases[1].Fence().String()

	f.run("break", "x").Assert(t, cli.ExitUsage, "", "to break this lease: lockkeeper break x --fence "+fence)
	revoked := "x was revoked from b (reader, fence " + fence + "); the lock is now free"
	f.run("break", "x", "--fence", fence).Assert(t, cli.ExitOK, revoked, "")
}

func TestTicketIsShownAndCanBeBroken(t *testing.T) {
	t.Parallel()
	f := newLockFixture(t)
	_, err := f.acquire("web-1/12", "x").Pass(clitest.Context(t), time.Hour)
	require.NoError(t, err)

	f.run("ls").Assert(t, cli.ExitOK, "a ticket from web-1/12 (not adopted yet)", "")
	f.run("show", "x").Assert(t, cli.ExitOK, ticketMeaning, "")
	f.run("show", "x", "--json").Assert(t, cli.ExitOK, `"ticket": true`, "")

	_, line, _ := strings.Cut(f.run("break", "x").Stderr, "lease: lockkeeper ")
	clitest.Run(t, strings.Fields(line)...).Assert(t, cli.ExitOK, "the ticket can no longer be adopted", "")
}

func TestUnlistedHolderIsCountedAndCanBeBroken(t *testing.T) {
	t.Parallel()
	// Holders are listed by expiry. With few connections, the client doesn't subscribe, so no early renewal reorders them.
	f := newLockFixture(t, redistest.Args("--maxclients", "100"))
	leases := f.acquireShared("x", readers, slices.Repeat([]string{"r"}, monitor.MaxHolds+1)...)

	f.run("ls").Assert(t, cli.ExitOK, "and at least 990 more; see lockkeeper show", "")
	f.run("show", "x").Assert(t, cli.ExitOK, "holders  at least 1000 readers", "")
	f.run("show", "x", "--json").Assert(t, cli.ExitOK, `"more_holders": true`, "")

	listed := f.run("show", "x", "--limit", "1000").Stdout
	unlisted := slices.DeleteFunc(leases, func(lease *lockkeeper.Lease) bool {
		return strings.Contains(listed, lease.Fence().String())
	})
	require.Equal(t, len(unlisted), 1)
	revoked := "x was revoked from a holder (fence "
	f.run("break", "x", "--fence", unlisted[0].Fence().String()).Assert(t, cli.ExitOK, revoked, "")
}

// sharedLock returns a semaphore or a read lock, with a holder in each slot whose label isn't empty. Its group is a
// day old, and the holder of slot i has held it for i+1 minutes.
func sharedLock(name string, slots int, labels ...string) lockkeeper.Queue {
	const ttl = 30 * time.Second
	holder := func(owner string, fence int, age time.Duration) lockkeeper.Holder {
		return lockkeeper.Holder{
			Owner: fmt.Sprintf("%s~%d", owner, slots), Fence: lockkeeper.Fence(1796126400000000 + fence),
			Since: clitest.Now.Add(-age), Label: owner, Reader: slots == readers, Slots: slots,
		}
	}
	group := holder("*", 0, 24*time.Hour)
	group.Label = "several holders"
	group.Group = max(1, len(labels))

	q := lockkeeper.Queue{At: clitest.Now, Name: name, Held: true, Left: ttl, Holder: group}
	for slot, label := range labels {
		if label != "" {
			hold := lockkeeper.Hold{Holder: holder(label, slot+1, time.Duration(slot+1)*time.Minute), Left: ttl}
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
	exports.Length = 3
	exports.Waiters = []lockkeeper.Waiter{
		{Owner: "A.B", Label: "writer", Since: clitest.Now, Left: 1},
		{Owner: "A.C~5", Label: "exporter", Since: clitest.Now, Left: 1},
		{Owner: "A.D~0", Label: "reader", Since: clitest.Now, Left: 1},
	}
	mixed := sharedLock("mixed", 2, "a", "b")
	mixed.Holds[1].Holder.Slots = 3
	many := sharedLock("many", readers, strings.Split("abcdefghijkl", "")...)
	locks := []lockkeeper.Queue{exports, many, mixed, sharedLock("unlisted", 2)}

	lines := lockLines(locks, &cli.Screen{})
	for i := range locks {
		lines = append(append(lines, ""), queueLines(cli.Layout{}, &locks[i], 3)...)
	}
	var b strings.Builder
	require.NoError(t, cli.PrintJSON(&b, monitor.NewQueue(&exports)))

	clitest.AssertGolden(t, "holders.txt", strings.Join(lines, "\n")+"\n\n"+b.String())
}

// The age of a busy semaphore is that of its oldest holder, however long ago it was last free.
func TestAgeOfSeveralHolders(t *testing.T) {
	t.Parallel()
	busy, mutex := sharedLock("busy", 5, "a", "b"), sampleLocks()[2]

	l := monitor.NewLock(&busy)

	assert.Equal(t, l.Holder.Label, "b")
	assert.Equal(t, l.Holder.HeldSeconds, 120)
	assert.Less(t, compareLocks(sortAge)(mutex, busy), 0, "a 3-hour hold must sort before a 2-minute one")
}

func TestLedgerReportsChangesPerHolder(t *testing.T) {
	t.Parallel()
	semaphore := func(labels ...string) lockkeeper.Queue { return sharedLock("x", 3, labels...) }
	readLock := func(labels ...string) lockkeeper.Queue { return sharedLock("x", readers, labels...) }
	alone := semaphore("a")
	alone.Holder = alone.Holds[0].Holder
	expiring := semaphore("a", "b")
	expiring.Holds[1].Left = time.Second
	writer := sampleLocks()[2]
	writer.Name = "x"
	crowd := func(first int) lockkeeper.Queue {
		labels := make([]string, monitor.MaxHolds)
		for i := range labels {
			labels[i] = fmt.Sprint("r", first+i)
		}
		return readLock(labels...)
	}

	for name, tt := range map[string]struct {
		polls []lockkeeper.Queue // one per second
		want  []string           // excludes the events of the first poll, unless it is the only one
	}{
		"first poll": {
			polls: []lockkeeper.Queue{readLock("a", "b")},
			want:  []string{"x is held by a (reader), for 1m0s", "x is held by b (reader), for 2m0s"},
		},
		"slot acquired": {
			polls: []lockkeeper.Queue{alone, semaphore("a", "b")},
			want:  []string{"x was acquired by b (slot 1 of 3)"},
		},
		"slot released": {
			polls: []lockkeeper.Queue{semaphore("a", "b"), semaphore("", "b")},
			want:  []string{"x is no longer held by a (slot 0 of 3)"},
		},
		"slot handed off": {
			polls: []lockkeeper.Queue{semaphore("a", "b"), semaphore("a", "c")},
			want:  []string{"x was handed off from b (slot 1 of 3) to c (slot 1 of 3)"},
		},
		"reader replaced": {
			polls: []lockkeeper.Queue{readLock("a", "b"), readLock("a", "c")},
			want:  []string{"x is no longer held by b (reader)", "x was acquired by c (reader)"},
		},
		"slot expired": {
			polls: []lockkeeper.Queue{semaphore("a", "b"), expiring, semaphore("a")},
			want:  []string{"x was lost by b (slot 1 of 3), which did not renew it"},
		},
		"slot expired or released": {
			polls: []lockkeeper.Queue{expiring, semaphore("a")},
			want:  []string{"x is no longer held by b (slot 1 of 3)"},
		},
		"writer hands off to readers": {
			polls: []lockkeeper.Queue{writer, readLock("a", "b")},
			want:  []string{"x was handed off from web-2/77 to a (reader)", "x was acquired by b (reader)"},
		},
		"poll misses holders": {
			polls: []lockkeeper.Queue{semaphore("a", "b"), semaphore(), semaphore("a", "b", "c")},
			want:  []string{"x was acquired by c (slot 2 of 3)"},
		},
		"too many holders to list": {polls: []lockkeeper.Queue{crowd(0), crowd(5)}},
	} {
		t.Run(name, func(t *testing.T) {
			var ledger monitor.Ledger
			var got []string
			for i, q := range tt.polls {
				if i == 1 {
					got = nil
				}
				now := clitest.Now.Add(time.Duration(i) * time.Second)
				for _, event := range ledger.Update([]lockkeeper.Queue{q}, now, now, noOutage) {
					got = append(got, event.Line(monitor.HolderName))
				}
			}

			assert.SliceEqual(t, got, tt.want)
		})
	}
}

// Holder rows never scroll the header off the screen, and a truncated table says so.
func TestWatchScreenOfSeveralHolders(t *testing.T) {
	t.Parallel()
	locks := []lockkeeper.Queue{sharedLock("x", 9, "a", "b", "c", "d"), sharedLock("y", readers, "e", "f", "g")}
	for height, want := range map[int]string{
		5:  "x     a (slot 0 of 9)",
		7:  "and more holders, and 1 more lock; filter with a PATTERN",
		9:  "and 1 more; filter with a PATTERN",
		10: "and more holders; lockkeeper show NAME lists them",
		11: "y     g (reader)",
	} {
		t.Run(fmt.Sprint("height ", height), func(t *testing.T) {
			w := newTerminalWatch(io.Discard, height)

			require.NoError(t, w.handlePoll(slices.Clone(locks), nil))

			lines := w.lines()
			assert.Less(t, len(lines), height)
			assertPrefix(t, lines[len(lines)-1], want)
		})
	}
}
