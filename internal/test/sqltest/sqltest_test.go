package sqltest

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// TestMain lets the test binary act as a child process that starts a server and waits to be killed.
func TestMain(m *testing.M) {
	if kind := os.Getenv("SQLTEST_TEST_START"); kind != "" {
		n, _ := strconv.Atoi(kind)
		s, err := Run(context.Background(), Kind(n))
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		fmt.Println(s.process.Pid, s.folder.path)
		_, _ = bufio.NewReader(os.Stdin).ReadString('\n')
		if os.Getenv("SQLTEST_TEST_PAUSE") != "" {
			fmt.Println(s.Pause())
		}
		select {}
	}
	os.Exit(m.Run())
}

func forEachKind(t *testing.T, f func(t *testing.T, kind Kind)) {
	testcost.Long(t, "the start and the end of servers")
	for _, kind := range []Kind{Postgres, MariaDB, MySQL} {
		t.Run(kind.String(), func(t *testing.T) {
			t.Parallel()
			f(t, kind)
		})
	}
}

func mustExec(t *testing.T, s *Server, database, statement string) {
	t.Helper()
	require.NoError(t, s.Exec(t.Context(), database, statement))
}

// waitFor polls until cond is true.
func waitFor(t *testing.T, what string, cond func() bool) {
	t.Helper()
	for deadline := time.Now().Add(serverTimeout); !cond(); {
		if time.Now().After(deadline) {
			t.Fatalf("timed out after %s waiting until %s", serverTimeout, what)
		}
		time.Sleep(5 * time.Millisecond)
	}
}

func isDeleted(path string) bool {
	_, err := os.Stat(path)
	return errors.Is(err, os.ErrNotExist)
}

func databaseName(url string) string {
	name, _, _ := strings.Cut(url[strings.LastIndex(url, "/")+1:], "?")
	return name
}

func TestSharedServerIsolatesDatabases(t *testing.T) {
	t.Parallel()
	forEachKind(t, func(t *testing.T, kind Kind) {
		s := Shared(t, kind)
		assert.Equal(t, Shared(t, kind), s)
		assert.Equal(t, s.Kind(), kind)

		var urls [4]string
		var wg sync.WaitGroup
		for i := range urls {
			wg.Go(func() { urls[i] = s.NewDatabase(t) })
		}
		wg.Wait()

		for i, url := range urls {
			name := databaseName(url)
			assert.Equal(t, url, s.URL(name))
			assert.Contains(t, url, "127.0.0.1:"+strconv.Itoa(s.Port()))
			mustExec(t, s, name, "CREATE TABLE t (n INTEGER)") // fails if two are the same
			if i > 0 {
				assert.NotEqual(t, url, urls[0])
			}
		}

		assert.ErrorIs(t, s.Restart(), ErrShared)
		assert.ErrorIs(t, s.Pause(), ErrShared)
		assert.ErrorIs(t, s.Close(), ErrShared)
	})
}

func TestDatabaseIsDroppedAfterTest(t *testing.T) {
	t.Parallel()
	s := Shared(t, Postgres)
	var name string
	t.Run("inner", func(t *testing.T) {
		name = databaseName(s.NewDatabase(t))
		mustExec(t, s, name, "SELECT 1")
	})

	err := s.Exec(t.Context(), name, "SELECT 1")
	assert.ErrorContains(t, err, "does not exist")
}

func TestCommitsSurviveKillAndRestart(t *testing.T) {
	t.Parallel()
	forEachKind(t, func(t *testing.T, kind Kind) {
		s := Start(t, kind)
		s.NewDatabase(t)
		mustExec(t, s, "t1", "CREATE TABLE t (n INTEGER)")

		for n := range 2 {
			mustExec(t, s, "t1", fmt.Sprintf("INSERT INTO t VALUES (%d)", n))
			port := s.Port()

			s.Kill()
			s.Kill() // does nothing
			assert.False(t, s.accepts(), "a killed server accepts clients")
			assert.Error(t, s.Pause(), "a killed server was paused")

			require.NoError(t, s.Restart())
			assert.Equal(t, s.Port(), port)

			// This violates NOT NULL unless the row count is exactly the number of commits.
			mustExec(t, s, "t1", fmt.Sprintf("CREATE TABLE check%d (n INTEGER NOT NULL)", n))
			mustExec(t, s, "t1", fmt.Sprintf("INSERT INTO check%d SELECT CASE WHEN count(*) = %d THEN 1 END FROM t", n, n+1))
		}
	})
}

// The server is paused during one statement, and then receives another on a new connection.
func TestPauseBlocksQueriesUntilContinue(t *testing.T) {
	t.Parallel()
	forEachKind(t, func(t *testing.T, kind Kind) {
		s := Start(t, kind)
		s.NewDatabase(t)

		sleep := "SELECT sleep(0.5)"
		if kind == Postgres {
			sleep = "SELECT pg_sleep(0.5)"
		}
		busy := make(chan error, 1)
		go func() { busy <- s.Exec(context.Background(), "t1", sleep) }()
		if kind == Postgres { // it forks a process for each connection
			before, _ := children(s.process.Pid)
			waitFor(t, "the client is connected", func() bool {
				now, _ := children(s.process.Pid)
				return len(now) > len(before) || len(busy) > 0
			})
		}

		require.NoError(t, s.Pause())
		blocked := make(chan error, 1)
		go func() { blocked <- s.Exec(context.Background(), "t1", "SELECT 1") }()
		select {
		case err := <-blocked:
			t.Errorf("the query returned %v during the pause, want it to block", err)
		case <-time.After(300 * time.Millisecond):
		}

		pids, err := children(s.process.Pid)
		require.NoError(t, err)
		for _, pid := range append(pids, s.process.Pid) {
			if got := state(pid); got != "T" && got != "Z" { // a stopped parent can't reap its children
				t.Errorf("process %d has state %q, want T (stopped) or Z (zombie)", pid, got)
			}
		}

		require.NoError(t, s.Continue())
		assert.NoError(t, <-blocked)
		assert.NoError(t, <-busy)

		// The cleanup must be able to close a paused server.
		require.NoError(t, s.Pause())
	})
}

func TestCloseLeavesNothing(t *testing.T) {
	t.Parallel()
	forEachKind(t, func(t *testing.T, kind Kind) {
		for name, before := range map[string]func(*Server){"running": func(*Server) {}, "killed": (*Server).Kill} {
			s, err := Run(t.Context(), kind, Durable())
			if err != nil {
				skipOrFail(t, err)
			}
			segment := sharedMemoryID(s)
			pid := s.process.Pid
			if kind == Postgres {
				assert.NotEqual(t, segment, "", name)
			}
			before(s)

			assert.NoError(t, s.Close(), name)
			assert.NoError(t, s.Close(), name, "second call")

			assert.True(t, isDeleted(s.folder.path), name, "the directory must be deleted")
			assert.False(t, alive(pid), name, "the server must exit")
			if segment != "" {
				assert.False(t, hasSegment(segment), name, "leaked shared memory segment", segment)
			}
		}
	})
}

// sharedMemoryID returns the ID of a PostgreSQL server's shared memory segment, or "".
func sharedMemoryID(s *Server) string {
	const segmentLine = 6
	b, _ := os.ReadFile(filepath.Join(s.dataDir(), "postmaster.pid"))
	lines := strings.Split(string(b), "\n")
	if len(lines) <= segmentLine {
		return ""
	}
	return strings.Fields(lines[segmentLine])[1]
}

func hasSegment(id string) bool {
	out, _ := exec.Command("ipcs", "-m", "-i", id).CombinedOutput()
	return strings.Contains(string(out), "shmid=")
}

func TestServerExitsIfParentIsKilled(t *testing.T) {
	t.Parallel()
	forEachKind(t, func(t *testing.T, kind Kind) {
		if _, err := find(kind); err != nil {
			skipOrFail(t, err)
		}

		const running, paused = "", "1"
		for _, pause := range []string{running, paused} {
			cmd := exec.Command(os.Args[0])
			cmd.Env = append(os.Environ(), "SQLTEST_TEST_START="+strconv.Itoa(int(kind)), "SQLTEST_TEST_PAUSE="+pause)
			cmd.Stderr = os.Stderr
			stdin, err := cmd.StdinPipe()
			require.NoError(t, err)
			stdout, err := cmd.StdoutPipe()
			require.NoError(t, err)
			require.NoError(t, cmd.Start())

			var pid int
			var path string
			_, err = fmt.Fscanln(stdout, &pid, &path)
			require.NoError(t, err)
			pids, err := children(pid)
			require.NoError(t, err)
			require.True(t, alive(pid), "the server must be running")

			if pause == paused {
				fmt.Fprintln(stdin)
				var pauseErr string
				_, err := fmt.Fscanln(stdout, &pauseErr)
				require.NoError(t, err)
				require.Equal(t, pauseErr, "<nil>")
			}

			_ = cmd.Process.Kill() // fails if the process has already exited
			_ = cmd.Wait()         // returns an error, because the process was killed

			waitFor(t, "the directory is deleted", func() bool { return isDeleted(path) })
			for _, pid := range append(pids, pid) {
				waitFor(t, "the processes are gone", func() bool { return !alive(pid) })
			}
		}
	})
}

// Unlike Run, Restart can't switch to another port.
func TestRestartFailsIfPortIsInUse(t *testing.T) {
	t.Parallel()
	forEachKind(t, func(t *testing.T, kind Kind) {
		s := Start(t, kind)
		s.Kill()
		l, err := net.Listen("tcp", s.Addr())
		require.NoError(t, err)
		defer func() { _ = l.Close() }()

		assert.Error(t, s.Restart())
		assert.Contains(t, s.tail(), s.engine.portInUseMessage())
	})
}

// Both nodes accept writes, and a row committed on one is visible on the other.
func TestGalera(t *testing.T) {
	t.Parallel()
	cluster := StartGalera(t, 2)
	mustExec(t, cluster[0], "", "CREATE DATABASE t1")
	mustExec(t, cluster[0], "t1", "CREATE TABLE t (n INTEGER PRIMARY KEY)")

	for i, s := range cluster {
		// With wsrep_sync_wait a statement waits for earlier commits at any node. This one fails unless
		// every earlier node has added its row.
		const insert = "INSERT INTO t1.t VALUES (CASE WHEN (SELECT count(*) FROM t1.t) = %d THEN %[1]d END)"
		mustExec(t, s, "", "SET wsrep_sync_wait = 7; "+fmt.Sprintf(insert, i))
	}
}

func TestTemplateIsReusedForSameCommand(t *testing.T) {
	if _, err := exec.LookPath("sh"); err != nil {
		skipOrFail(t, errors.Join(ErrNotInstalled, err))
	}

	// The command creates a directory named after the step that ran it.
	cache := t.TempDir()
	for _, step := range []struct{ name, cache, arg, wantDataFrom string }{
		{name: "first run", cache: cache, arg: "a", wantDataFrom: "first run"},
		{name: "same command", cache: cache, arg: "a", wantDataFrom: "first run"},
		{name: "changed command", cache: cache, arg: "b", wantDataFrom: "changed command"},
		{name: "no cache", arg: "a", wantDataFrom: "no cache"},
	} {
		t.Setenv("HOME", step.cache)
		t.Setenv("XDG_CACHE_HOME", step.cache)
		t.Setenv("RUN", step.name)
		s := &Server{folder: &folder{path: t.TempDir()}}

		err := s.initData(exec.Command("sh", "-c", `mkdir -p "$0/$RUN"`, s.dataDir(), step.arg))

		require.NoError(t, err, step.name)
		entries, _ := os.ReadDir(s.dataDir())
		require.Len(t, entries, 1, step.name)
		assert.Equal(t, entries[0].Name(), step.wantDataFrom, step.name)
	}
}

func TestRunFailsIfNotInstalled(t *testing.T) {
	t.Setenv("LOCKKEEPER_POSTGRES_BIN", "/nowhere")
	t.Setenv("LOCKKEEPER_MARIADBD", "/nowhere/mariadbd")
	t.Setenv("LOCKKEEPER_MYSQLD", "/nowhere/mysqld")
	for _, kind := range []Kind{Postgres, MariaDB, MySQL} {
		_, err := Run(t.Context(), kind)
		assert.ErrorIs(t, err, ErrNotInstalled, kind)
	}

	_, err := Run(t.Context(), 0)
	assert.Error(t, err, "the zero Kind is invalid")
}

func TestRunReportsServerStartupError(t *testing.T) {
	t.Parallel()
	for kind, arg := range map[Kind][]string{Postgres: {"-c", "no_such_setting=1"}, MariaDB: {"--no-such-option"}} {
		s, err := Run(t.Context(), kind, Args(arg...))
		switch {
		case errors.Is(err, ErrNotInstalled):
			skipOrFail(t, err)
		case err == nil:
			t.Errorf("%s started, want an error", kind)
			assert.NoError(t, s.Close())
		default:
			assert.Contains(t, strings.ReplaceAll(err.Error(), "-", "_"), "no_such", kind)
		}
	}
}
