package sqlfence_test

import (
	"bufio"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"os"
	osexec "os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/store"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// Settings of the process that will be stopped.
const (
	stopChecked = "STORE_TEST_STOP_CHECKED" // it is stopped between the check and the commit
	stopIdle    = "STORE_TEST_STOP_IDLE"    // the server ends its session when that is idle
)

// stopInProcess claims, writes, and waits for a line of input before it commits; meanwhile it is
// stopped. It prints the result of its transaction.
func stopInProcess(url string) error {
	ctx := context.Background()
	db, kind, err := storetest.OpenWithLongTimeouts(ctx, url)
	if err != nil {
		return err
	}
	defer func() { _ = db.Close() }()
	s, err := sqlfence.New(db, kind)
	if err != nil {
		return err
	}
	c, err := s.Claim(ctx, "r", storetest.NewHolder(1))
	if err != nil {
		return err
	}
	checked := os.Getenv(stopChecked) != ""
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	if _, err := tx.ExecContext(ctx, "UPDATE counter SET n = 100"); err != nil {
		return err
	}
	wait := func() error {
		// The limit is short only from here on, so that it can't run out earlier. TestServerSettings checks that the
		// product sets the same variables.
		if os.Getenv(stopIdle) != "" {
			if _, err := tx.ExecContext(ctx, map[sqlfence.Dialect]string{
				sqlfence.Postgres: "SET idle_in_transaction_session_timeout = '1s'",
				sqlfence.MariaDB:  "SET idle_transaction_timeout = 1",
				sqlfence.MySQL:    "SET wait_timeout = 1",
			}[kind]); err != nil {
				return err
			}
		}
		fmt.Println("ready")
		_, err := bufio.NewReader(os.Stdin).ReadString('\n')
		return err
	}
	if !checked {
		err = wait()
	}
	err = errors.Join(err, c.Check(ctx, tx))
	if checked {
		err = errors.Join(err, wait())
	}
	if err == nil {
		err = tx.Commit()
	}
	fmt.Printf("%q\n", fmt.Sprint(err))
	return nil
}

// A stopped is a worker in another process that stands still in a transaction.
type stopped struct {
	cmd    *osexec.Cmd
	stdin  io.Writer
	stdout *bufio.Reader
}

func startStopped(t *testing.T, database storetest.Database, env ...string) *stopped {
	t.Helper()
	w := &stopped{cmd: osexec.Command(os.Args[0])}
	w.cmd.Env = append(append(os.Environ(), stopIn+"="+database.URL, "GORACE=atexit_sleep_ms=0"), env...)
	w.cmd.Stderr = os.Stderr
	stdin, err1 := w.cmd.StdinPipe()
	stdout, err2 := w.cmd.StdoutPipe()
	require.NoError(t, errors.Join(err1, err2, w.cmd.Start()))
	w.stdin, w.stdout = stdin, bufio.NewReader(stdout)
	t.Cleanup(func() {
		_ = w.cmd.Process.Kill() // it has already ended if the test passes
		_ = w.cmd.Wait()
	})
	line, err := w.stdout.ReadString('\n')
	require.Equal(t, line, "ready\n", err)
	// The worker does nothing before it gets a line, so it does not matter exactly when the signal stops it.
	require.NoError(t, w.cmd.Process.Signal(syscall.SIGSTOP))
	return w
}

// finish lets the worker go on, and returns the result of its transaction.
func (w *stopped) finish(t *testing.T) string {
	t.Helper()
	require.NoError(t, w.cmd.Process.Signal(syscall.SIGCONT))
	if _, err := io.WriteString(w.stdin, "go on\n"); err != nil {
		t.Fatal(err)
	}
	line, err := w.stdout.ReadString('\n')
	require.NoError(t, err)
	return strings.TrimSpace(line)
}

// add is the next worker's first write to the rows that the stopped one has locked.
func add(ctx context.Context, c *sqlfence.Claim) error {
	return c.Write(ctx, func(ctx context.Context, tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, "UPDATE counter SET n = n + 1")
		return err
	})
}

// TestStoppedWorker: a worker is stopped in a transaction, with locks on rows. The database ends its
// session, and the next worker claims and writes.
func TestStoppedWorker(t *testing.T) {
	t.Parallel()
	on(t, storetest.Kinds[1:], func(t *testing.T, database storetest.Database) {
		for name, checked := range map[string]string{"before its check": "", "after its check": "1"} {
			t.Run(name, func(t *testing.T) {
				db := newCounter(t, database)
				defer storetest.Exec(t, db, "DROP TABLE counter")
				storetest.Exec(t, db, "DELETE FROM lockkeeper_fence")
				old := startStopped(t, database, stopIdle+"=1", stopChecked+"="+checked)

				c := storetest.RequireClaim(t, database.NewFenceStore(t, database.Open(t)), storetest.NewHolder(2))
				assert.NoError(t, add(t.Context(), c), "the next worker can't write")
				if result := old.finish(t); result == `"<nil>"` {
					t.Error("the old worker has committed")
				} else {
					t.Log("the old worker: ", result)
				}
				assert.Equal(t, storetest.QueryValue[int](t, db, "SELECT n FROM counter"), 1)
			})
		}
	})
}

// impatientStore returns a store that waits one second for a lock.
func impatientStore(t *testing.T, database storetest.Database) *sqlfence.Store {
	t.Helper()
	d, err := store.Parse(database.URL)
	require.NoError(t, err)
	impatient, kind, err := d.WithLimits(time.Hour, time.Second).Open(t.Context())
	require.NoError(t, err)
	t.Cleanup(func() { _ = impatient.Close() })
	s, err := sqlfence.New(impatient, kind)
	require.NoError(t, err)
	return s
}

// TestStoppedWorkerWithoutLimits: without the limits of a session, a stopped worker keeps the next one
// from writing, for as long as it is stopped.
func TestStoppedWorkerWithoutLimits(t *testing.T) {
	t.Parallel()
	on(t, storetest.Kinds[1:], func(t *testing.T, database storetest.Database) {
		db := newCounter(t, database)
		old := startStopped(t, database)
		s := impatientStore(t, database)
		c := storetest.RequireClaim(t, s, storetest.NewHolder(2)) // the stopped worker has not locked the fence's row
		want := map[sqlfence.Dialect]string{sqlfence.Postgres: "55P03", sqlfence.MariaDB: "1205", sqlfence.MySQL: "1205"}[database.Kind]
		err := add(t.Context(), c)
		assert.Equal(t, store.ErrorCode(err), want, "the next worker's write", err)
		assert.Contains(t, old.finish(t), "fenced", "the old worker")
		storetest.Exec(t, db, "UPDATE counter SET n = n") // waits until the server has rolled the old worker back
		if err := add(t.Context(), c); err != nil || storetest.QueryValue[int](t, db, "SELECT n FROM counter") != 1 {
			t.Errorf("after that: %v", err)
		}
	})
}

// TestClaimOutlastsLockTimeouts: if a claim's wait for the row's lock times out, the claim is tried
// again until its context ends.
func TestClaimOutlastsLockTimeouts(t *testing.T) {
	t.Parallel()
	on(t, storetest.Kinds[1:], func(t *testing.T, database storetest.Database) {
		db, s := database.CreateLedger(t)
		storetest.RequireClaim(t, s, storetest.NewHolder(1))
		tx, err := db.BeginTx(t.Context(), nil)
		require.NoError(t, err)
		defer func() { _ = tx.Rollback() }() // it has already ended if the test passes
		_, err = tx.ExecContext(t.Context(), "UPDATE lockkeeper_fence SET epoch = epoch")
		require.NoError(t, err)
		waiting := impatientStore(t, database)
		claimed := make(chan error, 1)
		go func() {
			_, err := waiting.Claim(context.Background(), "r", storetest.NewHolder(2))
			claimed <- err
		}()
		select {
		case err := <-claimed:
			t.Fatalf("claimed while another transaction had the lock: %v", err)
		case <-storetest.After(1500): // more than one lock timeout
		}
		require.NoError(t, tx.Rollback())
		assert.NoError(t, <-claimed)
	})
}
