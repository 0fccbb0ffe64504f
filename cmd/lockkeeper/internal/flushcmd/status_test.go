package flushcmd

import (
	"encoding/json"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/config"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/flushfile"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// A testStatus is what a status is made of.
type testStatus struct {
	flush.Status
	lock lockkeeper.State
}

// healthy is a job of which nothing has to be said: one process works, one stands by.
func healthy() *testStatus {
	return &testStatus{
		Status: flush.Status{Epoch: 7, Config: "c1", Members: []flush.Member{
			{ID: "A", Label: "web-2/77", Epoch: 7, Ready: true, Config: "c1", LastPass: clitest.Now.Add(-400 * time.Millisecond), Total: flush.Stats{Keys: 1234}},
			{ID: "B", Label: "web-1/12", Ready: true, Config: "c1"},
		}},
		lock: lockkeeper.State{Held: true, Left: 1900 * time.Millisecond, Holder: lockkeeper.Holder{Label: "web-2/77", Since: clitest.Now.Add(-3*time.Hour - 4*time.Minute)}},
	}
}

func (s *testStatus) status() *jobStatus {
	j := &flushfile.Definition{File: &config.File{Job: "players", Name: "p.yaml", Interval: time.Second}}
	return newJobStatus(j, s.Status, s.lock, clitest.Now)
}

// TestStates: what is the case, in words, with what to do, the most urgent first.
func TestStates(t *testing.T) {
	t.Parallel()
	pause := flush.Pause{Reason: "migration", By: "ana", Since: clitest.Now.Add(-5 * time.Minute)}
	trouble := "flush: job \"players\": connection refused"
	for _, tt := range []struct {
		name   string
		change func(s *testStatus)
		want   []string
	}{
		{"healthy", func(*testStatus) {}, []string{"OK: everything is flushed"}},
		{"nothing flushed", func(s *testStatus) { s.Members[0].Total = flush.Stats{} },
			[]string{"OK: nothing pending, and web-2/77 has not reported any flushed keys yet (to flush existing keys: lockkeeper flush resync -f p.yaml)"}},
		{"flushing", func(s *testStatus) { s.Dirty, s.Oldest = 3, 2*time.Second }, []string{"OK: flushing; lag 2.0s"}},
		{"behind", func(s *testStatus) { s.Dirty, s.Oldest = 1, 7*time.Second }, []string{"CATCHING UP: 1 key pending, lag 7.0s"}},
		{"parked", func(s *testStatus) { s.Parked = 3 }, []string{"PARKED KEYS: 3 keys can't be written to the database; see the reasons: lockkeeper flush parked ls -f p.yaml"}},
		{"paused", func(s *testStatus) { s.Pauses = []flush.Pause{pause} },
			[]string{"PAUSED by ana 5m0s ago: migration; nothing pending; to resume it: lockkeeper flush resume -f p.yaml"}},
		{"a pause by hand", func(s *testStatus) { s.Pauses = []flush.Pause{{Reason: "yes"}} }, []string{"PAUSED by an unknown user: yes; nothing pending; to resume it: lockkeeper flush resume -f p.yaml"}},
		{"a mapping is paused", func(s *testStatus) { p := pause; p.Table = "tag"; s.Pauses = []flush.Pause{p} },
			[]string{"MAPPING PAUSED: table tag was paused by ana 5m0s ago: migration; to resume it: lockkeeper flush resume --table tag -f p.yaml"}},
		{"a mapping has paused itself", func(s *testStatus) {
			p := pause
			p.Table, p.Auto, p.Retries = "tag", true, true
			s.Pauses = []flush.Pause{p}
		},
			[]string{"MAPPING PAUSED: table tag was paused by ana 5m0s ago: migration (the worker retries automatically); check the tables against the config file: lockkeeper flush migrate -f p.yaml"}},
		{"a trigger lacks a right", func(s *testStatus) {
			p := pause
			p.Table, p.Auto, p.Retries, p.Reason = "tag", true, true, "permission denied for table audit (SQLSTATE 42501)"
			s.Pauses = []flush.Pause{p}
		},
			[]string{"MAPPING PAUSED: table tag was paused by ana 5m0s ago: permission denied for table audit (SQLSTATE 42501) (the worker retries automatically); " +
				"grant the privilege named in the error (a trigger or function may need it on another table)"}},
		{"the user of Redis lacks a right", func(s *testStatus) {
			p := pause
			p.Table, p.Auto, p.Retries, p.Reason = "tag", true, true, "flush: Redis: ERR The user executing the script can't run this command"
			s.Pauses = []flush.Pause{p}
		},
			[]string{"MAPPING PAUSED: table tag was paused by ana 5m0s ago: flush: Redis: ERR The user executing the script can't run this command (the worker retries automatically); " +
				"grant the Redis user the permissions listed in docs/operations/redis-acl.md"}},
		{"nobody", func(s *testStatus) { s.lock, s.Members, s.Dirty, s.Oldest = lockkeeper.State{}, nil, 2, time.Minute },
			[]string{"NO ACTIVE PROCESS: 2 keys pending, lag 1m0s; start a worker: lockkeeper flush run -f p.yaml"}},
		{"only the dead", func(s *testStatus) {
			s.lock = lockkeeper.State{}
			s.Members = s.Members[1:]
			s.Members[0].Age = time.Minute
		},
			[]string{"NO ACTIVE PROCESS: nothing pending; start a worker: lockkeeper flush run -f p.yaml"}},
		{"between two", func(s *testStatus) { s.lock = lockkeeper.State{}; s.Members = s.Members[1:] },
			[]string{"NO ACTIVE PROCESS: 1 worker is on standby, so a takeover is expected shortly; nothing pending"}},
		{"no database for anybody", func(s *testStatus) {
			s.lock, s.Members = lockkeeper.State{}, s.Members[1:]
			s.Members[0].Ready, s.Members[0].Trouble = false, "no route\nto host"
		}, []string{"WAITING FOR DATABASE: no worker is active, and web-1/12 reports: no route to host; nothing pending"}},
		{"no database for the active one", func(s *testStatus) { s.Members[0].Trouble = trouble },
			[]string{"WAITING FOR DATABASE: web-2/77 reports: " + trouble + "; nothing is lost; nothing pending"}},
		{"no Redis for the active one", func(s *testStatus) { s.Members[0].Trouble = "flush: job \"players\": Redis: EOF" },
			[]string{"WAITING FOR REDIS: web-2/77 reports: flush: job \"players\": Redis: EOF; nothing is lost; nothing pending"}},
		{"paused is no trouble", func(s *testStatus) { s.Members[0].Trouble = flush.ErrPaused.Error() }, []string{"OK: everything is flushed"}},
		{"a standby is not ready", func(s *testStatus) { s.Members[1].Ready, s.Members[1].Trouble = false, "timeout" },
			[]string{"STANDBY NOT READY: web-1/12 would not be able to take over: timeout"}},
		{"another file", func(s *testStatus) { s.Members[1].Config = "c2" },
			[]string{"CONFIGURATION DIFFERS: the mappings of web-1/12 differ from those of p.yaml; deploy the same config file to every host and restart"}},
		{"another file of one that is gone", func(s *testStatus) { s.Members[1].Config, s.Members[1].Age = "c2", time.Minute }, []string{"OK: everything is flushed"}},
		{"foreign", func(s *testStatus) {
			s.lock = lockkeeper.State{Held: true, Left: 3 * time.Second, Holder: lockkeeper.Holder{Foreign: true}}
			s.Members = nil
		},
			[]string{"HELD BY ANOTHER PROGRAM: the job's lock key was not set by Lockkeeper; it expires in 3.0s; find out which program set the key"}},
		{"all at once", func(s *testStatus) {
			s.Pauses = []flush.Pause{pause, {Table: "tag", Reason: "x", By: "bob"}}
			s.Dirty, s.Oldest, s.Parked = 2, time.Minute, 1
			s.Members[1].Ready, s.Members[1].Trouble, s.Members[1].Config = false, "t", "c2"
		}, []string{"PAUSED by ana", "MAPPING PAUSED: table tag was paused by bob", "PARKED KEYS: 1 key", "CATCHING UP: 2 keys", "CONFIGURATION DIFFERS", "STANDBY NOT READY"}},
	} {
		s := healthy()
		tt.change(s)
		status := s.status()
		var got []string
		for _, state := range status.States {
			got = append(got, state.Line())
		}
		ok := len(got) == len(tt.want) && status.State == status.States[0].Name
		for i := range got {
			ok = ok && (len(got) > 1 && strings.HasPrefix(got[i], tt.want[i]) || got[i] == tt.want[i])
		}
		if !ok {
			t.Errorf("%s: %s\n%s\nwant\n%s", tt.name, status.State, strings.Join(got, "\n"), strings.Join(tt.want, "\n"))
		}
	}
}

// TestStatusLines shows a job with everything that there can be.
func TestStatusLines(t *testing.T) {
	t.Parallel()
	s := healthy()
	s.Dirty, s.Oldest, s.Waiting, s.Parked = 1204, 12*time.Second, 12, 3
	s.Held = []flush.Held{{Table: "tag", Keys: 30, Oldest: 8 * time.Second}}
	s.Pauses = []flush.Pause{{Table: "tag", Reason: "no such\ncolumn", By: "web-2/77", Since: clitest.Now.Add(-time.Minute), Auto: true, Retries: true}}
	s.Members[0].Refused = 1
	s.Members[0].Scans = []flush.ScanResult{
		{Table: "player", At: clitest.Now.Add(-30 * time.Second), Keys: 1000, Changed: 5, Gone: 100, Refused: true},
		{Table: "visit", At: clitest.Now.Add(-10 * time.Second), Keys: 7, Gone: 1, Deleted: 1},
	}
	s.Members[1].Ready, s.Members[1].Trouble, s.Members[1].Config = false, "flush: the database is not ready: \x1b[31mtimeout", "c2"
	s.Members = append(s.Members, flush.Member{ID: "C", Label: "web-3/9", Config: "c1", Age: 42 * time.Second})
	status := s.status()
	status.Rates = &monitor.Rates{In: 2100.4, Out: 2180, EmptySeconds: 15}
	status.Judge()
	clitest.AssertGolden(t, "status.txt", strings.Join(status.lines(clitest.Now), "\n")+"\n")
}

// TestWatch: blocks where there is no terminal, with what Redis says and when it does not.
func TestWatch(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").Migrate()
	works(env)
	cmd := clitest.Command(t, nil, env.Args("status", "--watch")...)
	lines := clitest.ReadLines(t, cmd.StdoutPipe)
	require.NoError(t, cmd.Start())
	defer func() { _ = cmd.Process.Kill(); _ = cmd.Wait() }()
	lines.WaitForLine("OK: nothing pending, and ")
	lines.WaitForLine("rates   in ")
	env.Server.Kill()
	lines.WaitForLine("NO ANSWER FROM REDIS: no answer from Redis at ")
	env.Server.Restart()
	lines.WaitForLine("dirty   0 keys pending")
	require.NoError(t, cmd.Process.Signal(syscall.SIGINT))
	lines.Drain()
	assert.NoError(t, cmd.Wait())
}

// TestWatchJSON: a line of JSON each time.
func TestWatchJSON(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "")
	cmd := clitest.Command(t, nil, env.Args("status", "--watch", "--json")...)
	lines := clitest.ReadLines(t, cmd.StdoutPipe)
	require.NoError(t, cmd.Start())
	defer func() { _ = cmd.Process.Kill(); _ = cmd.Wait() }()
	for i, want := range []string{monitor.StateInactive, monitor.StateInactive, monitor.StateUnreachable} {
		if i == 2 {
			env.Server.Kill()
		}
		var status jobStatus
		require.NoError(t, json.Unmarshal([]byte(lines.WaitForLine(`"state":"`+want+`"`)), &status))
		assert.Equal(t, status.Job, "players", i)
		assert.Equal(t, status.Rates != nil, i == 1, i)
	}
}

func TestFailedCheckDoesNotSayOK(t *testing.T) {
	t.Parallel()
	s := healthy()
	s.Dirty, s.Oldest = 1, 3*time.Second // normal for the job, so its state is OK
	for maxAge, want := range map[time.Duration]string{2 * time.Second: "the limit is 2", time.Millisecond: "less than the flush interval"} {
		got := s.status().Check(maxAge)
		if got.OK || !strings.HasPrefix(got.Text, "CATCHING UP: 1 key pending") || !strings.Contains(got.Text, want) {
			t.Errorf("Check(%s) = %+v, want a CATCHING UP failure with %q", maxAge, got, want)
		}
	}
}

// TestFlushVerdict: one line, and the exit code that goes with it.
func TestFlushVerdict(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		change func(s *testStatus)
		ok     bool
		want   string
	}{
		{func(*testStatus) {}, true, "OK: everything is flushed"},
		{func(s *testStatus) { s.Dirty, s.Oldest = 1, 30*time.Second }, true, "CATCHING UP: 1 key pending"},
		{func(s *testStatus) { s.Dirty, s.Oldest = 1, 2*time.Minute }, false, "CATCHING UP: 1 key pending, lag 2m0s; the limit is 1m0s"},
		{func(s *testStatus) { s.Pauses = []flush.Pause{{Reason: "x"}} }, true, "PAUSED by an unknown user: x"},
		{func(s *testStatus) { s.Pauses, s.Parked = []flush.Pause{{Reason: "x"}}, 1 }, false, "PARKED KEYS: 1 key"},
		{func(s *testStatus) { s.lock, s.Members = lockkeeper.State{}, s.Members[1:] }, true, "NO ACTIVE PROCESS: 1 worker is on standby, so a takeover is expected shortly"},
		{func(s *testStatus) { s.lock, s.Members = lockkeeper.State{}, nil }, false, "NO ACTIVE PROCESS: nothing pending; start a worker"},
	} {
		s := healthy()
		tt.change(s)
		if v := s.status().Check(monitor.DefaultMaxAge); v.OK != tt.ok || !strings.HasPrefix(v.Text, tt.want) {
			t.Errorf("%+v, want %q", v, tt.want)
		}
	}
	env := clitest.NewFlushEnv(t, "")
	env.Flush("status", "--check").Assert(t, cli.ExitFailed, "NO ACTIVE PROCESS: ", "")
	env.Flush("status", "--check", "--watch").Assert(t, cli.ExitUsage, "", "--check or --watch, not both")
}
