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

// TestMain lets the test binary act as another process that starts a server and dies.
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

func each(t *testing.T, f func(t *testing.T, kind Kind)) {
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

// until waits for a condition that another process makes true.
func until(t *testing.T, what string, cond func() bool) {
	t.Helper()
	for deadline := time.Now().Add(serverTimeout); !cond(); {
		if time.Now().After(deadline) {
			t.Fatalf("%s: not after %s", what, serverTimeout)
		}
		time.Sleep(5 * time.Millisecond)
	}
}

func gone(path string) func() bool {
	return func() bool {
		_, err := os.Stat(path)
		return errors.Is(err, os.ErrNotExist)
	}
}

func TestSharedHasDatabasesApart(t *testing.T) {
	t.Parallel()
	each(t, func(t *testing.T, kind Kind) {
		s := Shared(t, kind)
		if Shared(t, kind) != s || s.Kind() != kind {
			t.Error("another server")
		}
		var urls [4]string
		var wg sync.WaitGroup
		for i := range urls {
			wg.Go(func() { urls[i] = s.NewDatabase(t) })
		}
		wg.Wait()
		for i, url := range urls {
			name := url[strings.LastIndex(url, "/")+1:]
			name, _, _ = strings.Cut(name, "?")
			assert.Equal(t, url, s.URL(name))
			assert.Contains(t, url, "127.0.0.1:"+strconv.Itoa(s.Port()))
			mustExec(t, s, name, "CREATE TABLE t (n INTEGER)") // fails if two are the same
			if i > 0 && url == urls[0] {
				t.Errorf("twice the same database: %s", url)
			}
		}
		assert.ErrorIs(t, s.Restart(), ErrShared, "a shared server was restarted")
		assert.ErrorIs(t, s.Pause(), ErrShared, "a shared server was paused")
		assert.ErrorIs(t, s.Close(), ErrShared, "a shared server was closed")
	})
}

func TestDatabaseOfATestGoes(t *testing.T) {
	t.Parallel()
	s := Shared(t, Postgres)
	var name string
	t.Run("inner", func(t *testing.T) {
		url := s.NewDatabase(t)
		name, _, _ = strings.Cut(url[strings.LastIndex(url, "/")+1:], "?")
		mustExec(t, s, name, "SELECT 1")
	})
	err := s.Exec(t.Context(), name, "SELECT 1")
	assert.ErrorContains(t, err, "does not exist", "the database is still there")
}

func TestKillAndRestart(t *testing.T) {
	t.Parallel()
	each(t, func(t *testing.T, kind Kind) {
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
			// Fails unless there are exactly the rows that were committed.
			mustExec(t, s, "t1", fmt.Sprintf("CREATE TABLE check%d (n INTEGER NOT NULL)", n))
			mustExec(t, s, "t1", fmt.Sprintf("INSERT INTO check%d SELECT CASE WHEN count(*) = %d THEN 1 END FROM t", n, n+1))
		}
	})
}

// TestPause pauses a server during a statement, and then sends it another on a new connection.
func TestPause(t *testing.T) {
	t.Parallel()
	each(t, func(t *testing.T, kind Kind) {
		s := Start(t, kind)
		s.NewDatabase(t)
		busy := make(chan error, 1)
		go func() {
			busy <- s.Exec(context.Background(), "t1", map[Kind]string{Postgres: "SELECT pg_sleep(0.5)", MariaDB: "SELECT sleep(0.5)", MySQL: "SELECT sleep(0.5)"}[kind])
		}()
		if kind == Postgres { // its connections are processes
			before, _ := children(s.process.Pid)
			until(t, "the client is connected", func() bool {
				now, _ := children(s.process.Pid)
				return len(now) > len(before) || len(busy) > 0
			})
		}
		require.NoError(t, s.Pause())
		asked := make(chan error, 1)
		go func() { asked <- s.Exec(context.Background(), "t1", "SELECT 1") }()
		select {
		case err := <-asked:
			t.Errorf("a paused server answers: %v", err)
		case <-time.After(300 * time.Millisecond):
		}
		pids, err := children(s.process.Pid)
		require.NoError(t, err)
		for _, pid := range append(pids, s.process.Pid) {
			if got := state(pid); got != "T" && got != "Z" { // Z: it has ended, and its stopped parent has not noticed
				t.Errorf("process %d is in the state %q", pid, got)
			}
		}
		require.NoError(t, s.Continue())
		assert.NoError(t, errors.Join(<-asked, <-busy), "after the pause")
		// Close must work on a paused server
		require.NoError(t, s.Pause())
	})
}

func TestCloseLeavesNothing(t *testing.T) {
	t.Parallel()
	each(t, func(t *testing.T, kind Kind) {
		for name, before := range map[string]func(*Server){"running": func(*Server) {}, "killed": (*Server).Kill} {
			s, err := Run(t.Context(), kind, Durable())
			if err != nil {
				skipOrFail(t, kind, err)
			}
			segment, pid := segment(s), s.process.Pid
			before(s)
			assert.NoError(t, errors.Join(s.Close(), s.Close()))
			if !gone(s.folder.path)() || alive(pid) {
				t.Errorf("%s: left behind", name)
			}
			if kind == Postgres && segment == "" || segment != "" && hasSegment(segment) {
				t.Errorf("%s: the shared memory segment %q is left behind", name, segment)
			}
		}
	})
}

// segment returns the shared memory segment of a PostgreSQL server.
func segment(s *Server) string {
	b, _ := os.ReadFile(filepath.Join(s.dataDir(), "postmaster.pid"))
	lines := strings.Split(string(b), "\n")
	if len(lines) < 7 {
		return ""
	}
	return strings.Fields(lines[6])[1]
}

func hasSegment(id string) bool {
	out, _ := exec.Command("ipcs", "-m", "-i", id).CombinedOutput()
	return strings.Contains(string(out), "shmid=")
}

// TestDiesWithItsProcess kills a process that has a server.
func TestDiesWithItsProcess(t *testing.T) {
	t.Parallel()
	each(t, func(t *testing.T, kind Kind) {
		if _, err := find(kind); err != nil {
			skipOrFail(t, kind, err)
		}
		for _, pause := range []string{"", "1"} {
			cmd := exec.Command(os.Args[0])
			cmd.Env = append(os.Environ(), "SQLTEST_TEST_START="+strconv.Itoa(int(kind)), "SQLTEST_TEST_PAUSE="+pause)
			cmd.Stderr = os.Stderr
			stdin, err1 := cmd.StdinPipe()
			stdout, err2 := cmd.StdoutPipe()
			require.NoError(t, errors.Join(err1, err2, cmd.Start()))
			var pid int
			var path string
			if _, err := fmt.Fscanln(stdout, &pid, &path); err != nil {
				t.Fatal(err)
			}
			pids, err := children(pid)
			if err != nil || !alive(pid) {
				t.Fatalf("process %d: %v", pid, err)
			}
			if pause != "" {
				fmt.Fprintln(stdin)
				var paused string
				_, err := fmt.Fscanln(stdout, &paused)
				require.NoError(t, err)
				require.Equal(t, paused, "<nil>")
			}
			_ = cmd.Process.Kill() // fails if the process has ended by itself
			_ = cmd.Wait()         // returns an error, because the process was killed
			until(t, "the folder is gone", gone(path))
			for _, pid := range append(pids, pid) {
				until(t, "the processes are gone", func() bool { return !alive(pid) })
			}
		}
	})
}

// TestPortTaken: Run chooses another port; a restart can't.
func TestPortTaken(t *testing.T) {
	t.Parallel()
	each(t, func(t *testing.T, kind Kind) {
		s := Start(t, kind)
		s.Kill()
		l, err := net.Listen("tcp", s.Addr())
		require.NoError(t, err)
		defer func() { _ = l.Close() }()
		if err := s.Restart(); err == nil || !strings.Contains(s.tail(), s.engine.portInUseMessage()) {
			t.Errorf("restart on a port that is taken: %v; the log:\n%s", err, s.tail())
		}
	})
}

// TestGalera: rows committed at one node are on the other, and both take writes.
func TestGalera(t *testing.T) {
	t.Parallel()
	cluster := StartGalera(t, 2)
	mustExec(t, cluster[0], "", "CREATE DATABASE t1")
	mustExec(t, cluster[0], "t1", "CREATE TABLE t (n INTEGER PRIMARY KEY)")
	for i, s := range cluster {
		// With wsrep_sync_wait a statement waits for earlier commits at any node. This one fails unless
		// every earlier node has added its row.
		mustExec(t, s, "", fmt.Sprintf("SET wsrep_sync_wait = 7; INSERT INTO t1.t VALUES (CASE WHEN (SELECT count(*) FROM t1.t) = %d THEN %[1]d END)", i))
	}
}

// TestTemplate: a command runs once, and again only if it has changed or the cache is unusable.
func TestTemplate(t *testing.T) {
	if _, err := exec.LookPath("sh"); err != nil {
		skipOrFail(t, 0, errors.Join(ErrNotInstalled, err))
	}
	cache := t.TempDir()
	for i, tt := range []struct{ cache, arg, madeBy string }{{cache, "a", "0"}, {cache, "a", "0"}, {cache, "b", "2"}, {"", "a", "3"}} {
		t.Setenv("HOME", tt.cache)
		t.Setenv("XDG_CACHE_HOME", tt.cache)
		t.Setenv("RUN", strconv.Itoa(i))
		s := &Server{folder: &folder{path: t.TempDir()}}
		err := s.initData(exec.Command("sh", "-c", `mkdir -p "$0/$RUN"`, s.dataDir(), tt.arg))
		made, _ := os.ReadDir(s.dataDir())
		require.NoError(t, err, i)
		require.Len(t, made, 1, i)
		assert.Equal(t, made[0].Name(), tt.madeBy, i)
	}
}

func TestNotInstalled(t *testing.T) {
	t.Setenv("LOCKKEEPER_POSTGRES_BIN", "/nowhere")
	t.Setenv("LOCKKEEPER_MARIADBD", "/nowhere/mariadbd")
	t.Setenv("LOCKKEEPER_MYSQLD", "/nowhere/mysqld")
	for _, kind := range []Kind{Postgres, MariaDB, MySQL} {
		_, err := Run(t.Context(), kind)
		assert.ErrorIs(t, err, ErrNotInstalled, kind)
	}
	_, err := Run(t.Context(), 0)
	assert.Error(t, err, "the zero kind has a server")
}

func TestBadArguments(t *testing.T) {
	t.Parallel()
	for kind, arg := range map[Kind][]string{Postgres: {"-c", "no_such_setting=1"}, MariaDB: {"--no-such-option"}} {
		s, err := Run(t.Context(), kind, Args(arg...))
		switch {
		case errors.Is(err, ErrNotInstalled):
			skipOrFail(t, kind, err)
		case err == nil:
			t.Error(errors.Join(errors.New("the server has started"), s.Close()))
		case !strings.Contains(strings.ReplaceAll(err.Error(), "-", "_"), "no_such"):
			t.Errorf("%s: %v; want what the server says", kind, err)
		}
	}
}
