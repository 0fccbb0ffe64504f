package sqlfence_test

import (
	"bufio"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/sql/sqlerr"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// These environment variables configure the subprocess that the tests stop.
const (
	envStopAfterCheck = "STORE_TEST_STOP_CHECKED" // it is stopped between the check and the commit
	envIdleTimeout    = "STORE_TEST_STOP_IDLE"    // the server terminates its idle session
)

// stoppedWorkerMain is the main function of that subprocess. It claims, writes, and waits for a line of input before
// it commits. It prints the transaction's error.
func stoppedWorkerMain(database storetest.Database) error {
	ctx := context.Background()
	db, err := database.NewPool(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = db.Close() }()

	fences, err := sqlfence.New(db, database.Kind)
	if err != nil {
		return err
	}
	claim, err := fences.Claim(ctx, "r", storetest.NewHolder(1))
	if err != nil {
		return err
	}

	checked := os.Getenv(envStopAfterCheck) != ""
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	if _, err := tx.ExecContext(ctx, "UPDATE counter SET n = 100"); err != nil {
		return err
	}

	wait := func() error {
		// Shorten the timeout only now, so that it can't expire earlier.
		// TestEverySessionHasItsSettings checks that package sqlopen sets the same variables.
		if os.Getenv(envIdleTimeout) != "" {
			if _, err := tx.ExecContext(ctx, map[sqlfence.Dialect]string{
				sqlfence.Postgres: "SET idle_in_transaction_session_timeout = '1s'",
				sqlfence.MariaDB:  "SET idle_transaction_timeout = 1",
				sqlfence.MySQL:    "SET wait_timeout = 1",
			}[database.Kind]); err != nil {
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
	err = errors.Join(err, claim.Check(ctx, tx))
	if checked {
		err = errors.Join(err, wait())
	}
	if err == nil {
		err = tx.Commit()
	}
	fmt.Printf("%q\n", fmt.Sprint(err))
	return nil
}

// A stoppedWorker is a subprocess that received SIGSTOP in the middle of a transaction.
type stoppedWorker struct {
	cmd    *exec.Cmd
	stdin  io.Writer
	stdout *bufio.Reader
}

func startStoppedWorker(t *testing.T, database storetest.Database, env ...string) *stoppedWorker {
	t.Helper()
	w := &stoppedWorker{cmd: exec.Command(os.Args[0])}
	w.cmd.Env = append(workerEnv(envStopIn, database), env...)
	w.cmd.Stderr = os.Stderr
	stdin, err := w.cmd.StdinPipe()
	require.NoError(t, err)
	stdout, err := w.cmd.StdoutPipe()
	require.NoError(t, err)

	require.NoError(t, w.cmd.Start())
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

// finish continues the worker, and returns the result of its transaction.
func (w *stoppedWorker) finish(t *testing.T) string {
	t.Helper()
	require.NoError(t, w.cmd.Process.Signal(syscall.SIGCONT))
	_, err := io.WriteString(w.stdin, "continue\n")
	require.NoError(t, err)

	line, err := w.stdout.ReadString('\n')
	require.NoError(t, err)
	return strings.TrimSpace(line)
}

// incrementCounter updates the row that the stopped worker has locked.
func incrementCounter(ctx context.Context, claim *sqlfence.Claim) error {
	return claim.Write(ctx, func(ctx context.Context, tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, "UPDATE counter SET n = n + 1")
		return err
	})
}

// The stopped worker holds row locks until the database terminates its session. Then the next worker can write.
func TestIdleTimeoutEvictsStoppedWorker(t *testing.T) {
	t.Parallel()
	storetest.ForDatabases(t, servers, func(t *testing.T, database storetest.Database) {
		for name, checked := range map[string]string{"before its check": "", "after its check": "1"} {
			t.Run(name, func(t *testing.T) {
				db := newCounter(t, database)
				defer storetest.Exec(t, db, "DROP TABLE counter")
				storetest.Exec(t, db, "DELETE FROM lockkeeper_fence")
				old := startStoppedWorker(t, database, envIdleTimeout+"=1", envStopAfterCheck+"="+checked)

				claim := storetest.RequireClaim(t, database.NewFenceStore(t, database.Open(t)), storetest.NewHolder(2))
				assert.NoError(t, incrementCounter(t.Context(), claim), "the next worker must be able to write")

				assert.NotEqual(t, old.finish(t), `"<nil>"`, "the old worker must not commit")
				assert.Equal(t, counterValue(t, db), 1)
			})
		}
	})
}

// storeWithShortLockTimeout returns a store that waits one second for a lock.
func storeWithShortLockTimeout(t *testing.T, database storetest.Database) *sqlfence.Store {
	t.Helper()
	database.Options = "lock_timeout=1s"
	if database.IsMySQL() {
		database.Options = "innodb_lock_wait_timeout=1"
	}

	fences, err := sqlfence.New(database.Open(t), database.Kind)
	require.NoError(t, err)
	return fences
}

func TestStoppedWorkerBlocksWritesWithoutIdleTimeout(t *testing.T) {
	t.Parallel()
	storetest.ForDatabases(t, servers, func(t *testing.T, database storetest.Database) {
		db := newCounter(t, database)
		old := startStoppedWorker(t, database)
		fences := storeWithShortLockTimeout(t, database)
		claim := storetest.RequireClaim(t, fences, storetest.NewHolder(2)) // the fence row isn't locked yet
		lockTimeoutCode := "55P03"
		if database.IsMySQL() {
			lockTimeoutCode = "1205"
		}

		err := incrementCounter(t.Context(), claim)
		assert.Equal(t, sqlerr.Code(err), lockTimeoutCode, err)

		assert.Contains(t, old.finish(t), "fenced")
		storetest.Exec(t, db, "UPDATE counter SET n = n") // waits for the old worker's rollback

		assert.NoError(t, incrementCounter(t.Context(), claim))
		assert.Equal(t, counterValue(t, db), 1)
	})
}

func TestClaimRetriesAfterLockTimeout(t *testing.T) {
	t.Parallel()
	storetest.ForDatabases(t, servers, func(t *testing.T, database storetest.Database) {
		db, fences := database.CreateLedger(t)
		storetest.RequireClaim(t, fences, storetest.NewHolder(1))
		tx, err := db.BeginTx(t.Context(), nil)
		require.NoError(t, err)
		defer func() { _ = tx.Rollback() }() // it has already ended if the test passes
		_, err = tx.ExecContext(t.Context(), "UPDATE lockkeeper_fence SET epoch = epoch")
		require.NoError(t, err)

		waiting := storeWithShortLockTimeout(t, database)
		claimed := make(chan error, 1)
		go func() {
			_, err := waiting.Claim(context.Background(), "r", storetest.NewHolder(2))
			claimed <- err
		}()
		select {
		case err := <-claimed:
			t.Fatalf("Claim returned %v while the row was locked, want it to keep waiting", err)
		case <-storetest.After(1500): // more than one lock timeout
		}

		require.NoError(t, tx.Rollback())
		assert.NoError(t, <-claimed)
	})
}
