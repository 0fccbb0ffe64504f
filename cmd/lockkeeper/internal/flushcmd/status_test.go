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
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// A testStatus holds the inputs of newJobStatus.
type testStatus struct {
	flush.Status
	lock lockkeeper.State
}

// healthy returns a job with one active worker, one standby and no problems.
func healthy() *testStatus {
	holder := lockkeeper.Holder{Label: "web-2/77", Since: clitest.Now.Add(-3*time.Hour - 4*time.Minute)}
	return &testStatus{
		Epoch: 7, Config: "c1", Members: []flush.Member{
			{ID: "A", Label: "web-2/77", Epoch: 7, Ready: true, Config: "c1",
				LastPass: clitest.Now.Add(-400 * time.Millisecond), Total: flush.Stats{Keys: 1234}},
			{ID: "B", Label: "web-1/12", Ready: true, Config: "c1"},
		},
		lock: lockkeeper.State{Held: true, Left: 1900 * time.Millisecond, Holder: holder},
	}
}

func (s *testStatus) status() *jobStatus {
	job := &flushfile.Definition{File: &config.File{Job: "players", Name: "p.yaml", Interval: time.Second}}
	return newJobStatus(job, s.Status, s.lock, clitest.Now)
}

func TestStatusExplainsEachState(t *testing.T) {
	t.Parallel()
	pause := flush.Pause{Reason: "migration", By: "ana", Since: clitest.Now.Add(-5 * time.Minute)}
	autoPause := func(reason string) func(*testStatus) {
		return func(s *testStatus) {
			s.Pauses = []flush.Pause{
				{Table: "tag", Reason: reason, By: pause.By, Since: pause.Since, Auto: true, Retries: true},
			}
		}
	}
	const trouble = `flush: job "players": connection refused`

	for _, tt := range []struct {
		name   string
		change func(s *testStatus)
		want   string
	}{
		{name: "healthy", change: func(*testStatus) {}, want: "OK: everything is flushed"},
		{name: "nothing flushed", change: func(s *testStatus) { s.Members[0].Total = flush.Stats{} },
			want: "OK: nothing pending, and web-2/77 has not reported any flushed keys yet (to flush existing keys: " +
				"lockkeeper flush resync -f p.yaml)"},
		{name: "flushing", change: func(s *testStatus) { s.Dirty, s.Oldest = 3, 2*time.Second },
			want: "OK: flushing; lag 2.0s"},
		{name: "behind", change: func(s *testStatus) { s.Dirty, s.Oldest = 1, 7*time.Second },
			want: "CATCHING UP: 1 key pending, lag 7.0s"},
		{name: "parked", change: func(s *testStatus) { s.Parked = 3 },
			want: "PARKED KEYS: 3 keys can't be written to the database; " +
				"see the reasons: lockkeeper flush parked ls -f p.yaml"},
		{name: "paused", change: func(s *testStatus) { s.Pauses = []flush.Pause{pause} },
			want: "PAUSED by ana 5m0s ago: migration; nothing pending; to resume it: lockkeeper flush resume -f p.yaml"},
		{name: "paused directly in Redis", change: func(s *testStatus) { s.Pauses = []flush.Pause{{Reason: "yes"}} },
			want: "PAUSED by an unknown user: yes; nothing pending; to resume it: lockkeeper flush resume -f p.yaml"},
		{name: "a mapping is paused",
			change: func(s *testStatus) {
				s.Pauses = []flush.Pause{pause}
				s.Pauses[0].Table = "tag"
			},
			want: "MAPPING PAUSED: table tag was paused by ana 5m0s ago: migration; " +
				"to resume it: lockkeeper flush resume --table tag -f p.yaml"},
		{name: "a mapping has paused itself", change: autoPause("migration"),
			want: "MAPPING PAUSED: table tag was paused by ana 5m0s ago: " +
				"migration (the worker retries automatically); " +
				"restore any table that was dropped by mistake, then " +
				"check the tables against the config file: lockkeeper flush migrate -f p.yaml"},
		{name: "a required setting is missing", change: autoPause("the mapping needs write: set it"),
			want: "MAPPING PAUSED: table tag was paused by ana 5m0s ago: the mapping needs write: set it; " +
				"edit the config file as the error says, and restart the workers"},
		{name: "a trigger lacks a privilege",
			change: autoPause("permission denied for table audit (SQLSTATE 42501)"),
			want: "MAPPING PAUSED: table tag was paused by ana 5m0s ago: " +
				"permission denied for table audit (SQLSTATE 42501) (the worker retries automatically); " +
				"grant the privilege named in the error (a trigger or function may need it on another table)"},
		{name: "the Redis user lacks a permission",
			change: autoPause("flush: Redis: ERR The user executing the script can't run this command"),
			want: "MAPPING PAUSED: table tag was paused by ana 5m0s ago: flush: Redis: " +
				"ERR The user executing the script can't run this command (the worker retries automatically); " +
				"grant the Redis user the permissions listed in docs/operations/redis-acl.md"},
		{name: "no workers",
			change: func(s *testStatus) {
				s.lock, s.Members = lockkeeper.State{}, nil
				s.Dirty, s.Oldest = 2, time.Minute
			},
			want: "NO ACTIVE PROCESS: 2 keys pending, lag 1m0s; start a worker: lockkeeper flush run -f p.yaml"},
		{name: "only a dead worker",
			change: func(s *testStatus) {
				s.lock = lockkeeper.State{}
				s.Members = s.Members[1:]
				s.Members[0].Age = time.Minute
			},
			want: "NO ACTIVE PROCESS: nothing pending; start a worker: lockkeeper flush run -f p.yaml"},
		{name: "during a takeover",
			change: func(s *testStatus) { s.lock, s.Members = lockkeeper.State{}, s.Members[1:] },
			want:   "NO ACTIVE PROCESS: 1 worker is on standby, so a takeover is expected shortly; nothing pending"},
		{name: "no worker reaches the database",
			change: func(s *testStatus) {
				s.lock, s.Members = lockkeeper.State{}, s.Members[1:]
				s.Members[0].Ready, s.Members[0].Trouble = false, "no route\nto host"
			},
			want: "WAITING FOR DATABASE: no worker is active, and web-1/12 reports: no route to host; nothing pending"},
		{name: "the active worker can't reach the database",
			change: func(s *testStatus) { s.Members[0].Trouble = trouble },
			want:   "WAITING FOR DATABASE: web-2/77 reports: " + trouble + "; nothing is lost; nothing pending"},
		{name: "the active worker can't reach Redis",
			change: func(s *testStatus) {
				s.Members[0].Trouble, s.Members[0].TroubleSource = "flush: job \"players\": Redis: EOF", "redis"
			},
			want: "WAITING FOR REDIS: web-2/77 reports: flush: job \"players\": Redis: EOF; nothing is lost; " +
				"nothing pending"},
		{name: "a standby is not ready",
			change: func(s *testStatus) { s.Members[1].Ready, s.Members[1].Trouble = false, "timeout" },
			want:   "STANDBY NOT READY: web-1/12 would not be able to take over: timeout"},
		{name: "a standby has another config", change: func(s *testStatus) { s.Members[1].Config = "c2" },
			want: "CONFIGURATION DIFFERS: the mappings of web-1/12 differ from those of p.yaml; " +
				"deploy the same config file to every host and restart"},
		{name: "a dead worker had another config",
			change: func(s *testStatus) { s.Members[1].Config, s.Members[1].Age = "c2", time.Minute },
			want:   "OK: everything is flushed"},
		{name: "another program holds the lock",
			change: func(s *testStatus) {
				s.lock = lockkeeper.State{Held: true, Left: 3 * time.Second, Holder: lockkeeper.Holder{Foreign: true}}
				s.Members = nil
			},
			want: "HELD BY ANOTHER PROGRAM: the job's lock key was not set by Lockkeeper; it expires in 3.0s; " +
				"find out which program set the key"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s := healthy()
			tt.change(s)

			status := s.status()

			require.Len(t, status.States, 1)
			assert.Equal(t, status.States[0].Line(), tt.want)
			assert.Equal(t, status.State, status.States[0].Name)
		})
	}
}

func TestStatusListsMostUrgentStateFirst(t *testing.T) {
	t.Parallel()
	s := healthy()
	s.Pauses = []flush.Pause{
		{Reason: "migration", By: "ana", Since: clitest.Now.Add(-5 * time.Minute)},
		{Table: "tag", Reason: "x", By: "bob"},
	}
	s.Dirty, s.Oldest = 2, time.Minute
	s.Parked = 1
	s.Members[1].Ready, s.Members[1].Trouble = false, "t"
	s.Members[1].Config = "c2"

	status := s.status()

	want := []string{
		"PAUSED by ana", "MAPPING PAUSED: table tag was paused by bob", "PARKED KEYS: 1 key", "CATCHING UP: 2 keys",
		"CONFIGURATION DIFFERS", "STANDBY NOT READY",
	}
	require.Len(t, status.States, len(want))
	assert.Equal(t, status.State, status.States[0].Name)
	for i, state := range status.States {
		assertPrefix(t, state.Line(), want[i])
	}
}

func TestStatusPrintsEverySection(t *testing.T) {
	t.Parallel()
	s := healthy()
	s.Dirty, s.Oldest = 1204, 12*time.Second
	s.Waiting = 12
	s.Parked = 3
	s.Held = []flush.Held{{Table: "tag", Keys: 30, Oldest: 8 * time.Second}}
	s.Pauses = []flush.Pause{{
		Table: "tag", Reason: "no such\ntable", By: "web-2/77", Since: clitest.Now.Add(-time.Minute),
		Auto: true, Retries: true,
	}}
	s.Members[0].Refused = 1
	s.Members[0].Scans = []flush.ScanResult{
		{Table: "player", At: clitest.Now.Add(-30 * time.Second), Keys: 1000, Changed: 5, Gone: 100, Refused: true},
		{Table: "visit", At: clitest.Now.Add(-10 * time.Second), Keys: 7, Gone: 1, Deleted: 1},
	}
	s.Members[1].Ready, s.Members[1].Trouble = false, "flush: the database is not ready: \x1b[31mtimeout"
	s.Members[1].Config = "c2"
	s.Members = append(s.Members, flush.Member{ID: "C", Label: "web-3/9", Config: "c1", Age: 42 * time.Second})

	status := s.status()
	status.Rates = &monitor.Rates{In: 2100.4, Out: 2180, EmptySeconds: 15}
	status.Judge()

	clitest.AssertGolden(t, "status.txt", strings.Join(status.lines(cli.Layout{}, clitest.Now), "\n")+"\n")
	clitest.AssertGolden(t, "screen-status-troubled.txt", statusScreen(t, status))
}

// Without a terminal, --watch prints one block per refresh.
func TestWatchSurvivesRedisOutage(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").Migrate()
	startActiveWorker(env)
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

func TestWatchPrintsOneJSONLinePerRefresh(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "")
	cmd := clitest.Command(t, nil, env.Args("status", "--watch", "--json")...)
	lines := clitest.ReadLines(t, cmd.StdoutPipe)
	require.NoError(t, cmd.Start())
	defer func() { _ = cmd.Process.Kill(); _ = cmd.Wait() }()
	next := func(state string) *jobStatus {
		var status jobStatus
		require.NoError(t, json.Unmarshal([]byte(lines.WaitForLine(`"state":"`+state+`"`)), &status))
		assert.Equal(t, status.Job, "players", state)
		return &status
	}

	assert.Equal(t, next(monitor.StateInactive).Rates, nil, "rates need two samples")
	assert.NotEqual(t, next(monitor.StateInactive).Rates, nil)

	env.Server.Kill()
	assert.Equal(t, next(monitor.StateUnreachable).Rates, nil)
}

func TestFailedCheckDoesNotSayOK(t *testing.T) {
	t.Parallel()
	s := healthy()
	s.Dirty, s.Oldest = 1, 3*time.Second // normal for the job, so its state is OK

	for maxAge, want := range map[time.Duration]string{
		2 * time.Second:  "the limit is 2",
		time.Millisecond: "less than the flush interval",
	} {
		got := s.status().Check(maxAge)

		assert.False(t, got.OK, "the check must fail", maxAge)
		assertPrefix(t, got.Text, "CATCHING UP: 1 key pending", maxAge)
		assert.Contains(t, got.Text, want)
	}
}

func TestStatusCheckFailsOnlyIfActionIsNeeded(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name   string
		change func(s *testStatus)
		wantOK bool
		want   string
	}{
		{name: "healthy", change: func(*testStatus) {}, wantOK: true, want: "OK: everything is flushed"},
		{name: "lag within the limit", change: func(s *testStatus) { s.Dirty, s.Oldest = 1, 30*time.Second },
			wantOK: true, want: "CATCHING UP: 1 key pending"},
		{name: "lag over the limit", change: func(s *testStatus) { s.Dirty, s.Oldest = 1, 2*time.Minute },
			wantOK: false, want: "CATCHING UP: 1 key pending, lag 2m0s; the limit is 1m0s"},
		{name: "paused", change: func(s *testStatus) { s.Pauses = []flush.Pause{{Reason: "x"}} }, wantOK: true,
			want: "PAUSED by an unknown user: x"},
		{name: "paused with a parked key",
			change: func(s *testStatus) { s.Pauses, s.Parked = []flush.Pause{{Reason: "x"}}, 1 }, wantOK: false,
			want: "PARKED KEYS: 1 key"},
		{name: "during a takeover",
			change: func(s *testStatus) { s.lock, s.Members = lockkeeper.State{}, s.Members[1:] }, wantOK: true,
			want: "NO ACTIVE PROCESS: 1 worker is on standby, so a takeover is expected shortly"},
		{name: "no workers", change: func(s *testStatus) { s.lock, s.Members = lockkeeper.State{}, nil },
			wantOK: false, want: "NO ACTIVE PROCESS: nothing pending; start a worker"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s := healthy()
			tt.change(s)

			got := s.status().Check(monitor.DefaultMaxAge)

			assert.Equal(t, got.OK, tt.wantOK)
			assertPrefix(t, got.Text, tt.want)
		})
	}

	env := clitest.NewFlushEnv(t, "")
	env.Flush("status", "--check").Assert(t, cli.ExitFailed, "NO ACTIVE PROCESS: ", "")
	env.Flush("status", "--check", "--watch").Assert(t, cli.ExitUsage, "", "--check or --watch, not both")
}

func TestStatusSaysHowToRecoverFromRenamedColumn(t *testing.T) {
	testcost.Long(t, "the tests that wait for a paused mapping")
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").Migrate()
	startActiveWorker(env)
	awaitFirstPass(env)

	env.Exec("ALTER TABLE player RENAME COLUMN score TO total")
	env.App.SetPoints(7, 10)
	awaitStatus(env, "the mapping is paused", func(s *jobStatus) bool { return s.State == monitor.StateMapping })

	status := env.Flush("status").Stdout
	assert.Contains(t, status, "add the column to the table; or else edit the config file and restart the workers")
	assert.NotContains(t, status, "flush migrate")
}
