package lockscmd

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// A lockFixture is a Redis server with processes that hold locks and wait for them.
type lockFixture struct {
	t      *testing.T
	server *redistest.Server
	rdb    *redis.Client
}

func newLockFixture(t *testing.T, opts ...redistest.Option) *lockFixture {
	t.Helper()
	server := redistest.Start(t, opts...)
	return &lockFixture{t: t, server: server, rdb: clitest.Redis(t, server)}
}

// newClient returns a client with its own connection, which stands in for another process.
func (f *lockFixture) newClient(label string, ttl time.Duration) *lockkeeper.Client {
	f.t.Helper()
	c, err := lockkeeper.New(goredisconn.New(clitest.Redis(f.t, f.server)), lockkeeper.Config{Label: label, TTL: ttl})
	require.NoError(f.t, err)
	f.t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_ = c.Close(ctx) // the server may be gone
	})
	return c
}

// acquire acquires a mutex with a new client.
func (f *lockFixture) acquire(label, name string) *lockkeeper.Lease {
	f.t.Helper()
	lease, err := f.newClient(label, 30*time.Second).Mutex(name).Try(clitest.Context(f.t))
	require.NoError(f.t, err)
	return lease
}

// acquireAsync waits for a mutex with a new client. It returns once that client has the given queue position.
func (f *lockFixture) acquireAsync(label, name string, position int) (got chan *lockkeeper.Lease) {
	f.t.Helper()
	c := f.newClient(label, 30*time.Second)
	ctx := clitest.Context(f.t)
	got = make(chan *lockkeeper.Lease, 1)
	go func() {
		if lease, err := c.Mutex(name).Acquire(ctx); err == nil {
			got <- lease
		}
	}()

	redistest.WaitFor(f.t, label+" waits", func() bool {
		q, err := c.Queue(ctx, name, 0)
		return err == nil && q.Length == position
	})
	return got
}

func (f *lockFixture) set(key, value string, ttl time.Duration) {
	f.t.Helper()
	require.NoError(f.t, f.rdb.Set(clitest.Context(f.t), key, value, ttl).Err())
}

func (f *lockFixture) run(args ...string) clitest.Result {
	f.t.Helper()
	return clitest.Run(f.t, append(args, "--redis", f.server.URL())...)
}

// listNames returns the lock names that ls prints.
func (f *lockFixture) listNames(args ...string) []string {
	f.t.Helper()
	r := f.run(append([]string{"ls", "--json"}, args...)...)
	r.Assert(f.t, cli.ExitOK, "", "")
	var locks []monitor.Lock
	require.NoError(f.t, json.Unmarshal([]byte(r.Stdout), &locks), r.Stdout)

	names := []string{}
	for _, lock := range locks {
		names = append(names, lock.Name)
	}
	return names
}

func assertPrefix(t *testing.T, got, prefix string) {
	t.Helper()
	if !strings.HasPrefix(got, prefix) {
		t.Errorf("got %q, want prefix %q", got, prefix)
	}
}

// documentedViewerRule returns the permissions that the manual lists for a user who only inspects locks.
func documentedViewerRule(t *testing.T) string {
	t.Helper()
	manual := clitest.ReadFile(t, "../../../../docs/operations/redis-acl.md")
	_, rule, found := strings.Cut(manual, "ACL SETUSER looks on >password ")
	require.True(t, found, "the manual must contain the ACL rule")
	rule, _, _ = strings.Cut(rule, "\n")
	return rule
}

func TestLsFiltersAndSortsLocks(t *testing.T) {
	t.Parallel()
	f := newLockFixture(t)
	f.run("ls").Assert(t, cli.ExitOK, "no lock is held\n", "")
	f.run("ls", "--json").Assert(t, cli.ExitOK, "[]\n", "")

	f.acquire("web-2/77", "report")
	f.acquireAsync("web-3/9", "report", 1)
	f.acquire("web-1/12", "flush:{players}")
	f.acquire("web-1/12", "with blank")
	f.set("lockkeeper:cron", "somebody", 0)
	// ls skips the state keys of flush jobs, schedules and gocron jobs, and keys with another prefix.
	for _, key := range []string{"lockkeeper:flush:{players}:clock", "other:report", "report"} {
		f.set(key, "5", 0)
	}
	hashes := []string{"lockkeeper:schedule:{jobs/night}:state", "lockkeeper:gocron:{short}:last", "lockkeeper:table"}
	for _, key := range hashes {
		require.NoError(t, f.rdb.HSet(clitest.Context(t), key, "a", "b").Err())
	}

	all := []string{"cron", "flush:{players}", "report", "table", "with blank"}
	assert.SliceEqual(t, f.listNames(), all)
	assert.SliceEqual(t, f.listNames("*r*"), []string{"cron", "flush:{players}", "report"})
	assert.SliceEqual(t, f.listNames("report"), []string{"report"})
	assert.Len(t, f.listNames("repor"), 0)
	assert.SliceEqual(t, f.listNames("--prefix", "other:"), []string{"report"})
	fullKeys := []string{"lockkeeper:flush:{players}", "lockkeeper:report", "lockkeeper:with blank"}
	assert.SliceEqual(t, f.listNames("--prefix", ""), fullKeys)
	byAge := []string{"cron", "table", "report", "flush:{players}", "with blank"}
	assert.SliceEqual(t, f.listNames("--sort", "age"), byAge)

	r := f.run("ls")
	lines := strings.Split(strings.TrimSpace(r.Stdout), "\n")
	require.Len(t, lines, 1+len(all))
	require.Equal(t, strings.Join(strings.Fields(lines[0]), " "), "NAME HOLDER FENCE FOR LEFT WAITING")
	require.NotContains(t, r.Stdout, "\x1b")
	for i, want := range []string{
		`cron another program - - no TTL -`,
		`flush:{players} web-1/12`,
		`report web-2/77`,
		`table another program`,
		`"with blank" web-1/12`,
	} {
		assertPrefix(t, strings.Join(strings.Fields(lines[i+1]), " "), want)
	}
	if !strings.HasSuffix(lines[3], "  1") {
		t.Errorf("got row %q, want 1 waiter", lines[3])
	}

	f.run("ls", "x*").Assert(t, cli.ExitOK, `no lock is held that matches "x*"`, "")
}

// There are more locks than ls sorts at a time.
func TestLsListsManyLocksOnceWithoutKEYS(t *testing.T) {
	testcost.Bulk(t)
	testcost.Long(t, "the tests with many keys")
	t.Parallel()
	f := newLockFixture(t)
	const batch = 5000 // a longer script could make a loaded server reply BUSY
	const locks = maxRun + batch
	const fill = `for i = ARGV[1], ARGV[1] + ARGV[2] - 1 do
		redis.call('SET', 'lockkeeper:' .. i, 'lk1:c.' .. i .. ':' .. i .. ':5:web-1/1', 'PX', 600000)
	end
	return 0`
	for i := 1; i < locks; i += batch {
		require.NoError(t, f.rdb.Eval(clitest.Context(t), fill, nil, i, batch).Err())
	}

	f.server.ResetStats(t)
	names := f.listNames()
	requestsForAll := f.server.Commands(t)["evalsha"]
	assert.True(t, slices.IsSorted(names), "ls --json must sort by name")
	assert.Equal(t, len(slices.Compact(names)), locks)
	assert.Equal(t, f.server.Commands(t)["keys"], 0)

	// A table is streamed, with the column widths of its first rows.
	lines := strings.Split(strings.TrimSpace(f.run("ls").Stdout), "\n")
	column := strings.Index(lines[0], "LEFT")
	for _, line := range lines[1:] {
		if len(line) < column || line[column-1] != ' ' || line[column] == ' ' {
			t.Fatalf("got row %q, want it aligned with %q", line, lines[0])
		}
	}
	assert.Len(t, lines, 1+locks)

	f.server.ResetStats(t)
	cmd := clitest.Command(t, nil, "ls", "--redis", f.server.URL())
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	header, _ := bufio.NewReader(out).ReadString('\n')
	assertPrefix(t, header, "NAME")
	_ = out.Close() // as head does
	_ = cmd.Wait()
	assert.LessOrEqual(t, f.server.Commands(t)["evalsha"], requestsForAll/2, "ls must stop when its pipe is closed")

	table := f.run("ls", "--sort", "name").Stdout
	assert.True(t, slices.IsSorted(firstColumn(table)), "--sort name must sort the whole table")
}

// firstColumn returns the first column of a table, without its header.
func firstColumn(table string) []string {
	var cells []string
	for line := range strings.Lines(table) {
		cell, _, _ := strings.Cut(line, " ")
		cells = append(cells, cell)
	}
	return cells[1:]
}

// This also holds for a user without permission for GETRANGE.
func TestLsReadsOnlyStartOfLargeValues(t *testing.T) {
	f := newLockFixture(t)
	f.acquire("web-2/77", "report")
	for i := range 3 {
		f.set(fmt.Sprint("page", i), strings.Repeat("x", 1<<20), 0)
	}
	f.server.Do(t, "ACL", "SETUSER", "few", "on", ">pw", "~*", "+@all", "-getrange")

	for _, user := range []string{"", "few:pw@"} {
		before := bytesSent(t, f.server)
		url := strings.Replace(f.server.URL(), "redis://", "redis://"+user, 1)
		clitest.Run(t, "ls", "--prefix", "", "--redis", url).Assert(t, cli.ExitOK, "lockkeeper:report  web-2/77", "")
		assert.LessOrEqual(t, bytesSent(t, f.server)-before, 200_000, url)
	}
}

func bytesSent(t *testing.T, server *redistest.Server) int {
	t.Helper()
	_, info, _ := strings.Cut(server.Do(t, "INFO", "stats").(string), "total_net_output_bytes:")
	digits, _, _ := strings.Cut(info, "\r")
	n, err := strconv.Atoi(digits)
	require.NoError(t, err)
	return n
}

// Other programs' key names can contain any bytes. They must stay distinct in JSON too.
func TestUnprintableNamesAreEscaped(t *testing.T) {
	f := newLockFixture(t)
	for _, name := range []string{"a\xff", "a\xfe", "größe", "x\u202ey"} {
		f.set("lockkeeper:"+name, "x", 0)
	}

	got, want := f.listNames(), []string{"größe", "x\u202ey", `"a\xfe"`, `"a\xff"`}
	assert.SliceEqual(t, slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want)))
	f.run("ls").Assert(t, cli.ExitOK, `"x\u202ey"`, "")
	f.run("ls", "--json").Assert(t, cli.ExitOK, `"name":"x\u202ey"`, "")

	for _, printed := range []string{`x\u202ey`, `"x\u202ey"`} {
		showHint := `a lock that ls displays under that name is held: lockkeeper show $'x\u202ey'`
		f.run("show", printed).Assert(t, cli.ExitOK, showHint, "")
		breakHint := `a lock that ls displays under that name is held: lockkeeper break $'x\u202ey'`
		f.run("break", printed).Assert(t, cli.ExitFailed, "", breakHint)
	}
	f.run("show", "x\u202ey").Assert(t, cli.ExitOK, "another program", "")
}

func TestShowPrintsHolderAndWaiters(t *testing.T) {
	t.Parallel()
	f := newLockFixture(t)
	lease := f.acquire("web-2/77", "report")
	f.acquireAsync("web-3/9", "report", 1)
	f.acquireAsync("web-4/1", "report", 2)

	var q monitor.Queue
	require.NoError(t, json.Unmarshal([]byte(f.run("show", "report", "--json").Stdout), &q))
	assert.Equal(t, q.Name, "report")
	assert.Equal(t, q.Holder.Label, "web-2/77")
	assert.Equal(t, q.Holder.Fence, lease.Fence().String())
	assert.Greater(t, q.Holder.LeaseSeconds, 0)
	assert.Equal(t, q.Waiting, 2)
	require.Len(t, q.Waiters, 2)
	assert.Equal(t, q.Waiters[0].Label, "web-3/9")
	assert.Equal(t, q.Waiters[1].Label, "web-4/1")

	f.run("show", "report", "--limit", "1").Assert(t, cli.ExitOK, "1     web-3/9", "")
	f.run("show", "report", "--limit", "1").Assert(t, cli.ExitOK, "and 1 more;", "")

	// Tab completion uses --redis, which overrides the LOCKKEEPER_REDIS that clitest sets.
	clitest.Run(t, "__complete", "show", "--redis", f.server.URL(), "re").Assert(t, cli.ExitOK, "report\n:4\n", "")
	clitest.Run(t, "__complete", "break", "--redis", f.server.URL(), "x").Assert(t, cli.ExitOK, ":4\n", "")

	free := f.run("show", "nothing")
	free.Assert(t, cli.ExitOK, "holder   none: the lock is free\n", "")
	f.run("show", "nothing", "--json").Assert(t, cli.ExitOK, `"holder": null,`, "")

	for name, code := range map[string]int{"report": cli.ExitOK, "nothing": cli.ExitFailed, "a{": cli.ExitUsage} {
		r := f.run("show", name, "--check")
		assert.Equal(t, r.Code, code, name)
		assert.Equal(t, r.Stdout, "", name)
		assert.Equal(t, r.Stderr != "", code == cli.ExitUsage, "only a usage error is printed", name, r.Stderr)
	}
	clitest.Run(t, "show", "report", "--check").Assert(t, cli.ExitUnavailable, "", "connection refused")
}

func TestBreak(t *testing.T) {
	t.Parallel()
	f := newLockFixture(t)
	oldFence := f.acquire("web-2/77", "report").Fence().String()
	next := f.acquireAsync("web-3/9", "report", 1)

	r := f.run("break", "report")
	r.Assert(t, cli.ExitUsage, "", "a fencing token is required: web-2/77 has held report for ")
	_, line, _ := strings.Cut(strings.TrimSpace(r.Stderr), "lease: ")
	copied := strings.Fields(line)[1:] // without the program's name
	require.SliceEqual(t, copied, []string{"break", "report", "--fence", oldFence, "--redis", f.server.URL()})

	// Of two concurrent breaks, only one succeeds, so the next holder keeps the lock.
	results := make([]clitest.Result, 2)
	var both sync.WaitGroup
	for i := range results {
		both.Go(func() { results[i] = clitest.Run(t, copied...) })
	}
	both.Wait()
	if results[0].Code != cli.ExitOK {
		slices.Reverse(results)
	}

	successor := <-next
	newFence := successor.Fence().String()
	revoked := "report was revoked from web-2/77 (fence " + oldFence + "); web-3/9 (fence " + newFence + ") now holds it\n"
	results[0].Assert(t, cli.ExitOK, revoked, "")
	results[0].Assert(t, cli.ExitOK, "web-2/77 will notice at its next renewal", "")
	results[1].Assert(t, cli.ExitFailed, "", "nothing was broken")

	staleFence := "no current holder of report has fencing token " + oldFence + "; nothing was broken. web-3/9 (fence "
	clitest.Run(t, copied...).Assert(t, cli.ExitFailed, "", staleFence)
	assert.NoError(t, successor.Err())

	f.run("break", "report", "--fence", newFence).Assert(t, cli.ExitOK, "the lock is now free", "")
	alreadyFree := "lockkeeper: report is free: there is nothing to break\n"
	f.run("break", "report", "--fence", newFence).Assert(t, cli.ExitFailed, "", alreadyFree)

	f.acquire("web-2/77", "other")
	wrongFence := "lockkeeper: no current holder of other has fencing token 12; nothing was broken. web-2/77 (fence "
	f.run("break", "other", "--fence", "12").Assert(t, cli.ExitFailed, "", wrongFence)

	f.set("lockkeeper:it's", "x", 0)
	redisCLI := "redis-cli -h 127.0.0.1 -p " + strconv.Itoa(f.server.Port())
	advice := `its key, which has no TTL and never expires. ` +
		`To identify the program: ` + redisCLI + ` GET 'lockkeeper:it'\''s'; ` +
		"it may be data or a lock in use, so delete it only if no program needs it\n"
	f.run("break", "it's", "--fence", "5").Assert(t, cli.ExitFailed, "", advice)
	assert.Equal(t, f.rdb.Get(clitest.Context(t), "lockkeeper:it's").Val(), "x", "a foreign key was deleted")
}

func TestLockCommandsRejectInvalidUsage(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		args []string
		want string
	}{
		{[]string{"ls", "a", "b"}, "lockkeeper ls takes one pattern, but got 2 arguments; " +
			"quote the pattern, as in lockkeeper ls 'order*'"},
		{[]string{"watch", "a", "b"}, "lockkeeper watch takes one pattern"},
		{[]string{"watch", "--interval", "1ms"}, "--interval 1ms: must be at least 50ms"},
		{[]string{"ls", "--sort", "size"}, `--sort "size": must be name or age`},
		{[]string{"show", "a", "--check", "--json"}, "--check and --json are mutually exclusive"},
		{[]string{"show"}, "missing lock name; usage: lockkeeper show NAME"},
		{[]string{"show", "a", "b"}, "lockkeeper show takes one lock name, but got 2"},
		{[]string{"show", "a", "--limit", "-1"}, "-1 waiters: from 0 to 1000 can be read"},
		{[]string{"show", "a{"}, "braces must form a hash tag"},
		{[]string{"break"}, "missing lock name; usage: lockkeeper break NAME"},
		{[]string{"break", "a", "--fence", "0"}, `--fence "0": must be a fencing token, ` +
			"the number printed by lockkeeper show NAME"},
		{[]string{"break", "a", "--fence", ""}, `--fence ""`},
	} {
		t.Run(strings.Join(tt.args, " "), func(t *testing.T) {
			clitest.Run(t, tt.args...).Assert(t, cli.ExitUsage, "", tt.want)
		})
	}
}

func TestLockCommandsReportUnreachableRedis(t *testing.T) {
	t.Parallel()
	addr := clitest.ClosedAddr()
	want := "lockkeeper: no answer from Redis at " + addr + ": dial tcp " + addr + ": connect: connection refused; " +
		"check that Redis is running and that --redis is correct\n"

	for _, args := range []string{"ls", "ls a", "show a", "break a --fence 5"} {
		t.Run(args, func(t *testing.T) {
			clitest.Run(t, strings.Fields(args)...).Assert(t, cli.ExitUnavailable, "", want)
		})
	}
}

func TestLockCommandsNameMissingPermission(t *testing.T) {
	t.Parallel()
	f := newLockFixture(t)
	f.set("lockkeeper:a", "x", 0)

	for _, tt := range []struct{ permissions, want string }{
		{"~* +@all -scan", "'scan'"},
		{"~* +@all -zcard", "'zcard'"},
		{"~* +@all -evalsha", "'evalsha'"},
		{"~lockkeeper:* +@all", "grant the Redis user ~lockkeeper:* and ~{lockkeeper:*"},
	} {
		t.Run(tt.permissions, func(t *testing.T) {
			url := clitest.CreateUser(t, f.server, strings.Fields(tt.permissions)...)

			clitest.Run(t, "ls", "--redis", url).Assert(t, cli.ExitUnavailable, "", tt.want)
			clitest.Run(t, "watch", "--redis", url).Assert(t, cli.ExitUnavailable, "", tt.want)
		})
	}
}

func TestDocumentedViewerPermissionsSuffice(t *testing.T) {
	t.Parallel()
	f := newLockFixture(t)
	url := clitest.CreateUser(t, f.server, strings.Fields(documentedViewerRule(t))...)
	f.acquire("web-2/77", "report")
	f.acquireAsync("web-3/9", "report", 1)
	f.acquireShared("exports", 3, "web-1/12", "web-2/77")

	for _, args := range [][]string{{"ls"}, {"ls", "report"}, {"show", "report"}, {"show", "exports"}} {
		clitest.Run(t, append(args, "--redis", url)...).Assert(t, cli.ExitOK, "web-2/77", "")
	}

	denials, err := f.rdb.ACLLog(clitest.Context(t), 100).Result()
	require.NoError(t, err)
	for _, denial := range denials {
		// On Redis 6, a script has to try GETRANGE to see if it is allowed. That version also logs the CLIENT
		// subcommands that go-redis tries when it connects, even those that it doesn't have.
		isOptional := denial.Object == "getrange" || denial.Object == "client"
		if !isOptional || !redistest.IsRedis6(t) {
			t.Errorf("Redis denied %s, want no denials", denial.Object)
		}
	}
}

// sampleLocks returns locks of all kinds, at a fixed time.
func sampleLocks() []lockkeeper.Queue {
	at := clitest.Now
	held := func(name, label string, since, left time.Duration, waiting int) lockkeeper.Queue {
		const owner = "VALUVTOAQMDLT.MSBMHBNS3DU4FZKXHVMCHULOVM"
		holder := lockkeeper.Holder{Owner: owner, Fence: 1796126400000000, Since: at.Add(-since), Label: label}
		state := lockkeeper.State{Name: name, Held: true, Left: left, Holder: holder}
		return lockkeeper.Queue{At: at, Length: waiting, State: state}
	}
	const ttl = 30 * time.Second
	foreign := lockkeeper.State{Name: "cron", Held: true, Left: 3 * time.Second, Holder: lockkeeper.Holder{Foreign: true}}

	return []lockkeeper.Queue{
		{At: at, State: foreign},
		held("for ever", "web-1/12", 50*time.Hour, noTTL, 0),
		held("nightly-report", "web-2/77", 3*time.Hour+4*time.Minute, 8200*time.Millisecond, 12),
		held("schedule:{maintenance/vacuum-the-largest-tables}", "players-7d9f8b6c5d-x2x9z/1", time.Second, ttl, 0),
		held("schedule:{maintenance/vacuum-the-smaller-tables}", "players-7d9f8b6c5d-kk5tq/1", time.Second, ttl, 0),
		held("\x1b[2J", "evil\x1b[2J", 0, time.Second, 0),
	}
}

// Scripts depend on these fields, which docs/reference/json-and-metrics.md lists.
func TestLockJSONIsStable(t *testing.T) {
	t.Parallel()
	locks := sampleLocks()[:3]
	var b strings.Builder
	const asJSON, inOrder = true, true
	list := newLockList(&b, &cli.Screen{}, sortName, asJSON, inOrder)
	for _, lock := range locks {
		require.NoError(t, list.add(lock))
	}
	require.NoError(t, list.finish(""))

	now := clitest.Now
	report := locks[2]
	report.Waiters = []lockkeeper.Waiter{{Owner: "o", Label: "web-3/9", Since: now.Add(-time.Minute)}}
	previous := locks[1]
	previous.Name = report.Name
	previous.Holder.Owner = "VALUVTOAQMDLT.MSBMHBNS3DU4FZKXHVMCHULOVN"

	var ledger monitor.Ledger
	ledger.Update([]lockkeeper.Queue{previous}, now, now, noOutage)
	handoff := ledger.Update([]lockkeeper.Queue{report}, now, now, noOutage)[0]
	recovery := monitor.Event{At: now, Event: monitor.EventAnswers, Silence: 1.5}
	for _, v := range []any{monitor.NewQueue(&report), handoff, recovery} {
		require.NoError(t, cli.PrintJSON(&b, v))
	}

	clitest.AssertGolden(t, "locks.json", b.String())
}

func TestLockLinesAreTruncatedOnlyOnTerminal(t *testing.T) {
	t.Parallel()
	locks := sampleLocks()
	clitest.AssertGolden(t, "locks-plain.txt", strings.Join(lockLines(locks, &cli.Screen{}), "\n")+"\n")

	for _, width := range []int{80, 100, 300} {
		terminal := &cli.Screen{Live: true, Color: true, Size: func() (int, int) { return width, 24 }}
		lines := lockLines(locks, terminal)
		if width == 80 {
			clitest.AssertGolden(t, "locks-terminal.txt", strings.Join(lines, "\n")+"\n")
		}
		for _, line := range lines {
			bare := strings.NewReplacer(cli.Red, "", "\x1b[0m", "").Replace(line)
			assert.Less(t, utf8.RuneCountInString(bare), width, line)
			assert.NotContains(t, bare, "\x1b")
		}
	}
}

func TestLockLinesAlignWideAndZeroWidthCharacters(t *testing.T) {
	t.Parallel()
	locks := sampleLocks()[1:4]
	locks[0].Name = "夜間レポート"
	locks[0].Holder.Label = "サーバー/12"
	locks[1].Name = "cafe\u0301:😀"
	locks[2].Name = "注文:" + strings.Repeat("東京", 20) + ":7"
	terminal := &cli.Screen{Live: true, Size: func() (int, int) { return 80, 24 }}

	lines := append(lockLines(locks[:2], &cli.Screen{}), lockLines(locks, terminal)...)

	clitest.AssertGolden(t, "locks-wide.txt", strings.Join(lines, "\n")+"\n")
}

func TestQueueLines(t *testing.T) {
	t.Parallel()
	locks := sampleLocks()
	report := &locks[2]
	report.Waiters = []lockkeeper.Waiter{
		{Label: "web-3/9", Since: report.At.Add(-time.Minute), Left: time.Second},
		{Label: "web-4/1", Since: report.At.Add(-12 * time.Second)},
		{Since: report.At.Add(time.Second)},
	}

	var b strings.Builder
	for _, q := range append(locks[:3], lockkeeper.Queue{Name: "free"}) {
		fmt.Fprintln(&b, strings.Join(queueLines(cli.Layout{}, &q, 100), "\n")+"\n")
	}

	clitest.AssertGolden(t, "show.txt", b.String())
}

// Cobra's scripts evaluate the command line on every Tab, including the names that earlier ones have inserted:
// https://github.com/spf13/cobra/blob/v1.10.2/fish_completions.go
func TestCompletionOmitsNamesWithShellSyntax(t *testing.T) {
	t.Parallel()
	f := newLockFixture(t)
	const ordinary = "user:{7}/ann@example.com 玩家"
	for _, name := range []string{ordinary, "user:$HOME", "user:(pwd)", "user:`pwd`", "user:;pwd", "user:|pwd", "user:>a"} {
		f.acquire("web-1/12", name)
	}

	result := clitest.Run(t, "__complete", "show", "--redis", f.server.URL(), "user")

	assert.Equal(t, result.Stdout, ordinary+"\n:4\n")
}
