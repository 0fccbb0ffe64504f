package sqlfence

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// stateError is like the errors of PostgreSQL's drivers.
type stateError string

func (e stateError) Error() string    { return "ERROR: something (SQLSTATE " + string(e) + ")" }
func (e stateError) SQLState() string { return string(e) }

func TestPassing(t *testing.T) {
	t.Parallel()
	for err, want := range map[error]bool{
		stateError("40001"): true, stateError("40P01"): true, stateError("55P03"): true,
		stateError("23505"): false, stateError("57014"): false, stateError(""): false,
		errors.New("Error 1213 (40001): Deadlock found when trying to get lock"):                            true,
		errors.New("Error 1205 (HY000): Lock wait timeout exceeded"):                                        true,
		errors.New("Error 1020 (HY000): Record has changed since last read"):                                true,
		errors.New("Error 1205: Lock wait timeout exceeded"):                                                true,
		errors.New("Error 1180 (HY000): Got error 149 - 'Lock deadlock; Retry transaction' during COMMIT"):  true,
		errors.New("Error 3101 (40000): Plugin instructed the server to rollback the current transaction."): true,
		errors.New("Error 12130 (HY000): another"):                                                          false,
		errors.New("Error 1062 (23000): Duplicate entry 'Error 1213'"):                                      false,
		errNoRow: true, context.Canceled: false, ErrFenced: false, &FencedError{}: false,
	} {
		assert.Equal(t, isPassing(fmt.Errorf("wrapped: %w", err)), want, err)
	}
}

func TestAgain(t *testing.T) {
	t.Parallel()
	deadlock := stateError("40P01")
	for _, tt := range []struct {
		fails int // this many times, then it succeeds
		with  error
		tries int
		want  error
	}{
		{0, nil, 1, nil},
		{1, deadlock, 2, nil},
		{attempts - 1, deadlock, attempts, nil},
		{attempts, deadlock, attempts, deadlock},
		{1, ErrFenced, 1, ErrFenced},
	} {
		tries := 0
		err := again(t.Context(), isPassing, func() error {
			if tries++; tries <= tt.fails {
				return tt.with
			}
			return nil
		})
		if !errors.Is(err, tt.want) || tries != tt.tries {
			t.Errorf("%d failures with %v: %v after %d tries; want %v after %d", tt.fails, tt.with, err, tries, tt.want, tt.tries)
		}
	}

	ctx, cancel := context.WithCancel(t.Context())
	tries := 0
	err := again(ctx, isPassing, func() error {
		if tries++; tries == 2 {
			cancel()
		}
		return deadlock
	})
	assert.ErrorIs(t, err, deadlock)
	assert.Equal(t, tries, 2)
}

func TestDialects(t *testing.T) {
	t.Parallel()
	for d, want := range map[Dialect]string{0: "Dialect(0)", SQLite: "SQLite", Postgres: "PostgreSQL", MySQL: "MySQL", MariaDB: "MariaDB", 5: "Dialect(5)"} {
		if d.String() != want {
			t.Errorf("%d is %q, want %q", int(d), d, want)
		}
		_, err := d.statements()
		assert.Equal(t, err == nil, d > 0 && d < 5, d, err)
	}
	assert.Equal(t, SQLite, 1, "the value of SQLite is part of the interface")
}
