package sqlfence

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// stateError imitates the errors of PostgreSQL drivers.
type stateError string

func (e stateError) Error() string    { return "ERROR: something (SQLSTATE " + string(e) + ")" }
func (e stateError) SQLState() string { return string(e) }

func TestOnlyConflictsAreTransient(t *testing.T) {
	t.Parallel()
	transient := []error{
		stateError("40001"), // serialization failure
		stateError("40P01"), // deadlock
		stateError("55P03"), // lock timeout
		errors.New("Error 1213 (40001): Deadlock found when trying to get lock"),
		errors.New("Error 1205 (HY000): Lock wait timeout exceeded"),
		errors.New("Error 1020 (HY000): Record has changed since last read"),
		errors.New("Error 1205: Lock wait timeout exceeded"),
		errors.New("Error 1180 (HY000): Got error 149 - 'Lock deadlock; Retry transaction' during COMMIT"),
		errors.New("Error 3101 (40000): Plugin instructed the server to rollback the current transaction."),
		errNoRow,
	}
	permanent := []error{
		stateError("23505"), // unique violation
		stateError("57014"), // query canceled
		stateError(""),
		errors.New("Error 12130 (HY000): another"),
		errors.New("Error 1062 (23000): Duplicate entry 'Error 1213'"),
		context.Canceled, ErrFenced, &FencedError{},
	}

	for _, err := range transient {
		assert.True(t, isPassing(fmt.Errorf("wrapped: %w", err)), err)
	}
	for _, err := range permanent {
		assert.False(t, isPassing(fmt.Errorf("wrapped: %w", err)), err)
	}
}

const errDeadlock = stateError("40P01")

func TestRetryRepeatsTransientFailures(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name      string
		failures  int // before the first success
		failWith  error
		wantCalls int
		wantErr   error
	}{
		{name: "no failure", wantCalls: 1},
		{name: "one failure", failures: 1, failWith: errDeadlock, wantCalls: 2},
		{name: "last attempt succeeds", failures: attempts - 1, failWith: errDeadlock, wantCalls: attempts},
		{name: "all fail", failures: attempts, failWith: errDeadlock, wantCalls: attempts, wantErr: errDeadlock},
		{name: "permanent error", failures: 1, failWith: ErrFenced, wantCalls: 1, wantErr: ErrFenced},
	} {
		t.Run(tt.name, func(t *testing.T) {
			calls := 0
			err := again(t.Context(), isPassing, func() error {
				if calls++; calls <= tt.failures {
					return tt.failWith
				}
				return nil
			})

			assert.ErrorIs(t, err, tt.wantErr)
			assert.Equal(t, calls, tt.wantCalls)
		})
	}
}

func TestRetryStopsWhenCanceled(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())

	calls := 0
	err := again(ctx, isPassing, func() error {
		if calls++; calls == 2 {
			cancel()
		}
		return errDeadlock
	})

	assert.ErrorIs(t, err, errDeadlock)
	assert.Equal(t, calls, 2)
}

func TestOnlyKnownDialectsHaveNamesAndStatements(t *testing.T) {
	t.Parallel()
	known := map[Dialect]string{SQLite: "SQLite", Postgres: "PostgreSQL", MySQL: "MySQL", MariaDB: "MariaDB"}
	for dialect, name := range known {
		assert.Equal(t, dialect.String(), name)
		_, err := dialect.statements()
		assert.NoError(t, err, name)
		assert.Greater(t, dialect, 0)
		assert.Less(t, dialect, 5)
	}

	for dialect, name := range map[Dialect]string{0: "Dialect(0)", 5: "Dialect(5)"} {
		assert.Equal(t, dialect.String(), name)
		_, err := dialect.statements()
		assert.Error(t, err, name)
	}

	assert.Equal(t, SQLite, 1, "the value of SQLite is part of the public API")
}
