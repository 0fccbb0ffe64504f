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

// A lockStage is a Redis server with processes that hold locks and wait for them.
type lockStage struct {
	t      *testing.T
	server *redistest.Server
	rdb    *redis.Client
}

func newLockStage(t *testing.T, opts ...redistest.Option) *lockStage {
	t.Helper()
	server := redistest.Start(t, opts...)
	return &lockStage{t, server, clitest.Redis(t, server)}
}

// process makes a client with a label, as in another process.
func (s *lockStage) process(label string, ttl time.Duration) *lockkeeper.Client {
	s.t.Helper()
	c, err := lockkeeper.New(goredisconn.New(clitest.Redis(s.t, s.server)), lockkeeper.Config{Label: label, TTL: ttl})
	require.NoError(s.t, err)
	s.t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_ = c.Close(ctx) // the server may be gone
	})
	return c
}

// takes makes a process that holds a lock.
func (s *lockStage) takes(label, name string) *lockkeeper.Lease {
	s.t.Helper()
	lease, err := s.process(label, 30*time.Second).Mutex(name).Try(clitest.Context(s.t))
	require.NoError(s.t, err)
	return lease
}

// waits makes a process that waits for a lock, and returns when it is in the line.
func (s *lockStage) waits(label, name string, place int) (got chan *lockkeeper.Lease) {
	s.t.Helper()
	c, ctx := s.process(label, 30*time.Second), clitest.Context(s.t)
	got = make(chan *lockkeeper.Lease, 1)
	go func() {
		if lease, err := c.Mutex(name).Acquire(ctx); err == nil {
			got <- lease
		}
	}()
	redistest.WaitFor(s.t, label+" waits", func() bool {
		q, err := c.Queue(ctx, name, 0)
		return err == nil && q.Length == place
	})
	return got
}

func (s *lockStage) set(key, value string, ttl time.Duration) {
	s.t.Helper()
	require.NoError(s.t, s.rdb.Set(clitest.Context(s.t), key, value, ttl).Err())
}

func (s *lockStage) program(args ...string) clitest.Result {
	s.t.Helper()
	return clitest.Run(s.t, append(args, "--redis", s.server.URL())...)
}

// names returns the names that ls lists.
func (s *lockStage) names(args ...string) []string {
	s.t.Helper()
	r := s.program(append([]string{"ls", "--json"}, args...)...)
	r.Assert(s.t, cli.ExitOK, "", "")
	var locks []monitor.Lock
	require.NoError(s.t, json.Unmarshal([]byte(r.Stdout), &locks), r.Stdout)
	names := []string{}
	for _, lock := range locks {
		names = append(names, lock.Name)
	}
	return names
}

func TestLs(t *testing.T) {
	t.Parallel()
	s := newLockStage(t)
	s.program("ls").Assert(t, cli.ExitOK, "no lock is held\n", "")
	s.program("ls", "--json").Assert(t, cli.ExitOK, "[]\n", "")
	s.takes("web-2/77", "report")
	s.waits("web-3/9", "report", 1)
	s.takes("web-1/12", "flush:{players}")
	s.takes("web-1/12", "with blank")
	s.set("lockkeeper:cron", "somebody", 0)
	// Keys of flushes, schedules and gocron jobs are no locks. Keys with another prefix are not Lockkeeper's.
	for _, key := range []string{"lockkeeper:flush:{players}:clock", "other:report", "report"} {
		s.set(key, "5", 0)
	}
	for _, key := range []string{"lockkeeper:schedule:{jobs/night}:state", "lockkeeper:gocron:{short}:last", "lockkeeper:table"} {
		require.NoError(t, s.rdb.HSet(clitest.Context(t), key, "a", "b").Err())
	}

	all := []string{"cron", "flush:{players}", "report", "table", "with blank"}
	for _, tt := range []struct {
		args []string
		want []string
	}{
		{nil, all},
		{[]string{"*r*"}, []string{"cron", "flush:{players}", "report"}},
		{[]string{"report"}, []string{"report"}},
		{[]string{"repor"}, []string{}},
		{[]string{"--prefix", "other:"}, []string{"report"}},
		{[]string{"--prefix", ""}, []string{"lockkeeper:flush:{players}", "lockkeeper:report", "lockkeeper:with blank"}},
	} {
		assert.SliceEqual(t, s.names(tt.args...), tt.want, tt.args)
	}
	got := s.names("--sort", "age")
	assert.SliceEqual(t, got, []string{"cron", "table", "report", "flush:{players}", "with blank"}, "by age")
	r := s.program("ls")
	lines := strings.Split(strings.TrimSpace(r.Stdout), "\n")
	require.Len(t, lines, 1+len(all))
	require.Equal(t, strings.Join(strings.Fields(lines[0]), " "), "NAME HOLDER FENCE FOR LEFT WAITING")
	require.NotContains(t, r.Stdout, "\x1b")
	for i, want := range []string{`cron another program - - no TTL -`, `flush:{players} web-1/12`, `report web-2/77`, `table another program`, `"with blank" web-1/12`} {
		if got := strings.Join(strings.Fields(lines[i+1]), " "); !strings.HasPrefix(got, want) {
			t.Errorf("line %q, want %q", got, want)
		}
	}
	if !strings.HasSuffix(lines[3], "  1") {
		t.Errorf("nobody waits in %q", lines[3])
	}
	s.program("ls", "x*").Assert(t, cli.ExitOK, `no lock is held that matches "x*"`, "")
}

// TestLsManyLocks: more locks than are sorted at a time are listed, each once, and without KEYS.
func TestLsManyLocks(t *testing.T) {
	testcost.Bulk(t)
	testcost.Long(t, "the tests with many keys")
	t.Parallel()
	s := newLockStage(t)
	const locks = maxRun + 5000
	const fill = `for i = ARGV[1], ARGV[1] + 4999 do redis.call('SET', 'lockkeeper:' .. i, 'lk1:c.' .. i .. ':' .. i .. ':5:web-1/1', 'PX', 600000) end`
	for i := 1; i < locks; i += 5000 { // a script that runs for long on a busy machine would make the server refuse
		if err := s.rdb.Eval(clitest.Context(t), fill, nil, i).Err(); err != nil && err != redis.Nil {
			t.Fatal(err)
		}
	}
	s.server.ResetStats(t)
	names := s.names()
	forAll := s.server.Commands(t)["evalsha"]
	if !slices.IsSorted(names) || len(slices.Compact(names)) != locks {
		t.Errorf("%d locks, or not in order", len(names))
	}
	if n := s.server.Commands(t)["keys"]; n > 0 {
		t.Errorf("KEYS was sent %d times", n)
	}

	// A table prints locks as they arrive, in the columns of the first ones.
	lines := strings.Split(strings.TrimSpace(s.program("ls").Stdout), "\n")
	column := strings.Index(lines[0], "LEFT")
	for _, line := range lines[1:] {
		if len(line) < column || line[column-1] != ' ' || line[column] == ' ' {
			t.Fatalf("%q does not fit below %q", line, lines[0])
		}
	}
	assert.Len(t, lines, 1+locks)
	s.server.ResetStats(t)
	cmd := clitest.Command(t, nil, "ls", "--redis", s.server.URL())
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	if line, err := bufio.NewReader(out).ReadString('\n'); !strings.HasPrefix(line, "NAME") {
		t.Errorf("%q, %v", line, err)
	}
	_ = out.Close() // as head does
	_ = cmd.Wait()
	if n := s.server.Commands(t)["evalsha"]; n > forAll/2 {
		t.Errorf("%d requests for the first lines", n)
	}
	if names := s.program("ls", "--sort", "name").Stdout; !slices.IsSorted(strings.Fields(firstCells(names))) {
		t.Error("--sort name does not sort them")
	}
}

// firstCells returns the first column of a table, without its head.
func firstCells(table string) string {
	var cells []string
	for line := range strings.Lines(table) {
		cell, _, _ := strings.Cut(line, " ")
		cells = append(cells, cell)
	}
	return strings.Join(cells[1:], " ")
}

// TestLsLargeValues: only the beginning of other programs' values is read, even without the right to GETRANGE.
func TestLsLargeValues(t *testing.T) {
	s := newLockStage(t)
	s.takes("web-2/77", "report")
	for i := range 3 {
		s.set(fmt.Sprint("page", i), strings.Repeat("x", 1<<20), 0)
	}
	s.server.Do(t, "ACL", "SETUSER", "few", "on", ">pw", "~*", "+@all", "-getrange")
	for _, user := range []string{"", "few:pw@"} {
		before := sent(t, s.server)
		url := strings.Replace(s.server.URL(), "redis://", "redis://"+user, 1)
		clitest.Run(t, "ls", "--prefix", "", "--redis", url).Assert(t, cli.ExitOK, "lockkeeper:report  web-2/77", "")
		if n := sent(t, s.server) - before; n > 200_000 {
			t.Errorf("%q: the server has sent %d bytes", user, n)
		}
	}
}

// sent returns how many bytes a server has sent.
func sent(t *testing.T, server *redistest.Server) int {
	t.Helper()
	_, info, _ := strings.Cut(server.Do(t, "INFO", "stats").(string), "total_net_output_bytes:")
	digits, _, _ := strings.Cut(info, "\r")
	n, err := strconv.Atoi(digits)
	require.NoError(t, err)
	return n
}

// TestNamesThatAreNoText: names of other programs can have any bytes, and differ in JSON too.
func TestNamesThatAreNoText(t *testing.T) {
	s := newLockStage(t)
	for _, name := range []string{"a\xff", "a\xfe", "größe", "x\u202ey"} {
		s.set("lockkeeper:"+name, "x", 0)
	}
	got, want := s.names(), []string{"größe", "x\u202ey", `"a\xfe"`, `"a\xff"`}
	assert.SliceEqual(t, slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want)), got, want)
	s.program("ls").Assert(t, cli.ExitOK, `"x\u202ey"`, "")
	s.program("ls", "--json").Assert(t, cli.ExitOK, `"name":"x\u202ey"`, "")
	for _, printed := range []string{`x\u202ey`, `"x\u202ey"`} {
		s.program("show", printed).Assert(t, cli.ExitOK, `a lock that ls displays under that name is held: lockkeeper show $'x\u202ey'`, "")
		s.program("break", printed).Assert(t, cli.ExitFailed, "", `a lock that ls displays under that name is held: lockkeeper break $'x\u202ey'`)
	}
	s.program("show", "x\u202ey").Assert(t, cli.ExitOK, "another program", "")
}

func TestShow(t *testing.T) {
	t.Parallel()
	s := newLockStage(t)
	lease := s.takes("web-2/77", "report")
	s.waits("web-3/9", "report", 1)
	s.waits("web-4/1", "report", 2)
	var q monitor.Queue
	require.NoError(t, json.Unmarshal([]byte(s.program("show", "report", "--json").Stdout), &q))
	assert.Equal(t, q.Name, "report")
	assert.Equal(t, q.Holder.Label, "web-2/77")
	assert.Equal(t, q.Holder.Fence, lease.Fence().String())
	assert.Greater(t, q.Holder.LeaseSeconds, 0)
	assert.Equal(t, q.Waiting, 2)
	require.Len(t, q.Waiters, 2)
	assert.Equal(t, q.Waiters[0].Label, "web-3/9")
	assert.Equal(t, q.Waiters[1].Label, "web-4/1")
	s.program("show", "report", "--limit", "1").Assert(t, cli.ExitOK, "1     web-3/9", "")
	clitest.Run(t, "__complete", "show", "--redis", s.server.URL(), "re").Assert(t, cli.ExitOK, "report\n:4\n", "") // the tab key; --redis wins over the LOCKKEEPER_REDIS of clitest
	clitest.Run(t, "__complete", "break", "--redis", s.server.URL(), "x").Assert(t, cli.ExitOK, ":4\n", "")
	s.program("show", "report", "--limit", "1").Assert(t, cli.ExitOK, "and 1 more;", "")
	free := s.program("show", "nothing")
	free.Assert(t, cli.ExitOK, "holder   none: the lock is free\n", "")
	s.program("show", "nothing", "--json").Assert(t, cli.ExitOK, `"holder": null,`, "")

	for name, code := range map[string]int{"report": cli.ExitOK, "nothing": cli.ExitFailed, "a{": cli.ExitUsage} {
		r := s.program("show", name, "--check")
		assert.Equal(t, r.Code, code, name)
		assert.Equal(t, r.Stdout, "", name)
		assert.Equal(t, r.Stderr != "", code == cli.ExitUsage, name)
	}
	clitest.Run(t, "show", "report", "--check").Assert(t, cli.ExitUnavailable, "", "connection refused")
}

func TestBreak(t *testing.T) {
	t.Parallel()
	s := newLockStage(t)
	lease := s.takes("web-2/77", "report")
	next := s.waits("web-3/9", "report", 1)
	r := s.program("break", "report")
	r.Assert(t, cli.ExitUsage, "", "a fencing token is required: web-2/77 has held report for ")
	_, line, _ := strings.Cut(strings.TrimSpace(r.Stderr), "lease: ")
	copied := strings.Fields(line)[1:] // without the program's name
	if want := []string{"break", "report", "--fence", lease.Fence().String(), "--redis", s.server.URL()}; !slices.Equal(copied, want) {
		t.Fatalf("the line to copy is %q, want %q", copied, want)
	}

	// Two people break it at the same time: one does, and the next holder keeps it.
	results := make([]clitest.Result, 2)
	var both sync.WaitGroup
	for i := range results {
		both.Go(func() { results[i] = clitest.Run(t, copied...) })
	}
	both.Wait()
	if results[0].Code != cli.ExitOK {
		slices.Reverse(results)
	}
	now := <-next
	results[0].Assert(t, cli.ExitOK, "report was revoked from web-2/77 (fence "+lease.Fence().String()+"); web-3/9 (fence "+now.Fence().String()+") now holds it\n", "")
	results[0].Assert(t, cli.ExitOK, "web-2/77 will notice at its next renewal", "")
	results[1].Assert(t, cli.ExitFailed, "", "nothing was broken")
	clitest.Run(t, copied...).Assert(t, cli.ExitFailed, "", "no current holder of report has fencing token "+lease.Fence().String()+"; nothing was broken. web-3/9 (fence ")
	assert.NoError(t, now.Err())
	s.program("break", "report", "--fence", now.Fence().String()).Assert(t, cli.ExitOK, "the lock is now free", "")
	s.program("break", "report", "--fence", now.Fence().String()).Assert(t, cli.ExitFailed, "", "lockkeeper: report is free: there is nothing to break\n")

	s.takes("web-2/77", "other")
	s.program("break", "other", "--fence", "12").Assert(t, cli.ExitFailed, "", "lockkeeper: no current holder of other has fencing token 12; nothing was broken. web-2/77 (fence ")

	s.set("lockkeeper:it's", "x", 0)
	redisCLI := "redis-cli -h 127.0.0.1 -p " + strconv.Itoa(s.server.Port())
	s.program("break", "it's", "--fence", "5").Assert(t, cli.ExitFailed, "", `its key, which has no TTL and never expires. `+
		`To identify the program: `+redisCLI+` GET 'lockkeeper:it'\''s'; if the key is not needed: `+redisCLI+` DEL 'lockkeeper:it'\''s'`)
	assert.Equal(t, s.rdb.Get(clitest.Context(t), "lockkeeper:it's").Val(), "x", "a foreign key was deleted")
}

func TestLocksUsage(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		args []string
		want string
	}{
		{[]string{"ls", "a", "b"}, "lockkeeper ls takes one pattern, but got 2 arguments; quote the pattern, as in lockkeeper ls 'order*'"},
		{[]string{"watch", "a", "b"}, "lockkeeper watch takes one pattern"},
		{[]string{"watch", "--interval", "1ms"}, "--interval 1ms: must be at least 50ms"},
		{[]string{"ls", "--sort", "size"}, `--sort "size": must be name or age`},
		{[]string{"show", "a", "--check", "--json"}, "--check and --json are mutually exclusive"},
		{[]string{"show"}, "missing lock name; usage: lockkeeper show NAME"},
		{[]string{"show", "a", "b"}, "lockkeeper show takes one lock name, but got 2"},
		{[]string{"show", "a", "--limit", "-1"}, "-1 waiters: from 0 to 1000 can be read"},
		{[]string{"show", "a{"}, "braces must form a hash tag"},
		{[]string{"break"}, "missing lock name; usage: lockkeeper break NAME"},
		{[]string{"break", "a", "--fence", "0"}, `--fence "0": must be a fencing token, the number printed by lockkeeper show NAME`},
		{[]string{"break", "a", "--fence", ""}, `--fence ""`},
	} {
		r := clitest.Run(t, tt.args...)
		r.Assert(t, cli.ExitUsage, "", tt.want)
	}
}

// TestLocksWithoutRedis: the error names the outage, or the right that the user lacks.
func TestLocksWithoutRedis(t *testing.T) {
	t.Parallel()
	verbs := [][]string{{"ls"}, {"ls", "a"}, {"show", "a"}, {"break", "a", "--fence", "5"}}
	for _, args := range verbs {
		clitest.Run(t, args...).
			Assert(t, cli.ExitUnavailable, "", "lockkeeper: no answer from Redis at "+clitest.ClosedAddr()+": dial tcp "+clitest.ClosedAddr()+": connect: connection refused; check that Redis is running and that --redis is correct\n")
	}
	s := newLockStage(t)
	url := strings.Replace(s.server.URL(), "redis://", "redis://few:pw@", 1)
	for _, tt := range []struct{ rights, want string }{
		{"~* +@all -scan", "'scan'"},
		{"~* +@all -zcard", "'zcard'"},
		{"~* +@all -evalsha", "'evalsha'"},
		{"~lockkeeper:* +@all", "grant the Redis user ~lockkeeper:* and ~{lockkeeper:*"},
	} {
		command := []any{"ACL", "SETUSER", "few", "reset", "on", ">pw"}
		for _, right := range strings.Fields(tt.rights) {
			command = append(command, right)
		}
		require.NoError(t, s.rdb.Do(clitest.Context(t), command...).Err())
		s.set("lockkeeper:a", "x", 0)
		for _, verb := range []string{"ls", "watch"} {
			clitest.Run(t, verb, "--redis", url).Assert(t, cli.ExitUnavailable, "", tt.want)
		}
	}
}

// TestRightsToLook: the rule of docs/operations/redis-acl.md is enough.
func TestRightsToLook(t *testing.T) {
	t.Parallel()
	_, rule, found := strings.Cut(clitest.ReadFile(t, "../../../../docs/operations/redis-acl.md"), "ACL SETUSER looks ")
	rule, _, _ = strings.Cut(rule, "\n")
	require.True(t, found, "there is no rule")
	s := newLockStage(t)
	command := []any{"ACL", "SETUSER", "looks"}
	for _, right := range strings.Fields(rule) {
		command = append(command, right)
	}
	require.NoError(t, s.rdb.Do(clitest.Context(t), command...).Err())
	s.takes("web-2/77", "report")
	s.waits("web-3/9", "report", 1)
	s.share("exports", 3, "web-1/12", "web-2/77")
	url := strings.Replace(s.server.URL(), "redis://", "redis://looks:password@", 1)
	for _, args := range [][]string{{"ls"}, {"ls", "report"}, {"show", "report"}, {"show", "exports"}} {
		clitest.Run(t, append(args, "--redis", url)...).Assert(t, cli.ExitOK, "web-2/77", "")
	}
	denials, err := s.rdb.ACLLog(clitest.Context(t), 100).Result()
	require.NoError(t, err)
	for _, denial := range denials {
		// On Redis 6, a script has to try GETRANGE to see if it is allowed. That version also logs the CLIENT
		// subcommands that go-redis tries when it connects, even those that it doesn't have.
		isOptional := denial.Object == "getrange" || denial.Object == "client"
		if !isOptional || !redistest.IsRedis6(t) {
			t.Errorf("Redis denied %s", denial.Object)
		}
	}
}

// shownLocks are locks of all kinds, at a fixed time.
func shownLocks() []lockkeeper.Queue {
	at := time.Date(2026, 12, 1, 12, 0, 0, 0, time.UTC)
	held := func(name, label string, since, left time.Duration, waiting int) lockkeeper.Queue {
		return lockkeeper.Queue{At: at, Length: waiting, State: lockkeeper.State{Name: name, Held: true, Left: left, Holder: lockkeeper.Holder{
			Owner: "VALUVTOAQMDLT.MSBMHBNS3DU4FZKXHVMCHULOVM", Fence: 1796126400000000, Since: at.Add(-since), Label: label,
		}}}
	}
	foreign := lockkeeper.Queue{At: at, State: lockkeeper.State{Name: "cron", Held: true, Left: 3 * time.Second, Holder: lockkeeper.Holder{Foreign: true}}}
	return []lockkeeper.Queue{
		foreign,
		held("for ever", "web-1/12", 50*time.Hour, -1, 0),
		held("nightly-report", "web-2/77", 3*time.Hour+4*time.Minute, 8200*time.Millisecond, 12),
		held("schedule:{maintenance/vacuum-the-largest-tables}", "players-7d9f8b6c5d-x2x9z/1", time.Second, 30*time.Second, 0),
		held("schedule:{maintenance/vacuum-the-smaller-tables}", "players-7d9f8b6c5d-kk5tq/1", time.Second, 30*time.Second, 0),
		held("\x1b[2J", "evil\x1b[2J", 0, time.Second, 0),
	}
}

// TestLocksJSON: programs read these fields, which docs/reference/json-and-metrics.md lists.
func TestLocksJSON(t *testing.T) {
	t.Parallel()
	locks := shownLocks()[:3]
	var b strings.Builder
	list := newLockList(&b, &cli.Screen{}, sortName, true, true)
	for _, lock := range locks {
		require.NoError(t, list.add(lock))
	}
	require.NoError(t, list.finish(""))
	locks[2].Waiters = []lockkeeper.Waiter{{Owner: "o", Label: "web-3/9", Since: locks[2].At.Add(-time.Minute)}}
	var ledger monitor.Ledger
	locks[1].Name, locks[1].Holder.Owner = locks[2].Name, "VALUVTOAQMDLT.MSBMHBNS3DU4FZKXHVMCHULOVN"
	ledger.Update(locks[1:2], locks[2].At, locks[2].At, false)
	event := ledger.Update(locks[2:], locks[2].At, locks[2].At, false)[0]
	for _, v := range []any{monitor.NewQueue(&locks[2]), event, monitor.Event{At: locks[2].At, Event: monitor.EventAnswers, Silence: 1.5}} {
		require.NoError(t, cli.PrintJSON(&b, v))
	}
	clitest.AssertGolden(t, "locks.json", b.String())
}

// TestLockLines: in a pipe nothing is cut, on a terminal everything fits.
func TestLockLines(t *testing.T) {
	t.Parallel()
	locks := shownLocks()
	clitest.AssertGolden(t, "locks-plain.txt", strings.Join(lockLines(locks, &cli.Screen{}), "\n")+"\n")
	for _, width := range []int{80, 100, 300} {
		s := &cli.Screen{Live: true, Color: true, Size: func() (int, int) { return width, 24 }}
		lines := lockLines(locks, s)
		if width == 80 {
			clitest.AssertGolden(t, "locks-terminal.txt", strings.Join(lines, "\n")+"\n")
		}
		for _, line := range lines {
			bare := strings.NewReplacer(cli.Red, "", "\x1b[0m", "").Replace(line)
			assert.Less(t, utf8.RuneCountInString(bare), width, line)
			assert.NotContains(t, bare, "\x1b", line)
		}
	}
}

// TestWideNames: characters that take two columns, or none, keep the columns of a table.
func TestWideNames(t *testing.T) {
	t.Parallel()
	locks := shownLocks()[1:4]
	locks[0].Name, locks[0].Holder.Label = "夜間レポート", "サーバー/12"
	locks[1].Name = "cafe\u0301:😀"
	locks[2].Name = "注文:" + strings.Repeat("東京", 20) + ":7"
	s := &cli.Screen{Live: true, Size: func() (int, int) { return 80, 24 }}
	clitest.AssertGolden(t, "locks-wide.txt", strings.Join(lockLines(locks[:2], &cli.Screen{}), "\n")+"\n"+strings.Join(lockLines(locks, s), "\n")+"\n")
}

func TestQueueLines(t *testing.T) {
	t.Parallel()
	locks := shownLocks()
	report := &locks[2]
	report.Waiters = []lockkeeper.Waiter{
		{Label: "web-3/9", Since: report.At.Add(-time.Minute), Left: time.Second},
		{Label: "web-4/1", Since: report.At.Add(-12 * time.Second)},
		{Since: report.At.Add(time.Second)},
	}
	var b strings.Builder
	for _, q := range append(locks[:3], lockkeeper.Queue{State: lockkeeper.State{Name: "free"}}) {
		fmt.Fprintln(&b, strings.Join(queueLines(&q, 100), "\n")+"\n")
	}
	clitest.AssertGolden(t, "show.txt", b.String())
}
