package sqlfence

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/sql/sqltx"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// A fakeMySQL is a driver connection that returns canned results, and records the first word of each statement.
type fakeMySQL struct {
	variables   []driver.Value // the row that SHOW returns, or nil
	showErr     error          // the error that SHOW returns
	execResults []driver.Result
	statements  []string
}

func (s *fakeMySQL) Connect(context.Context) (driver.Conn, error) { return s, nil }
func (s *fakeMySQL) Driver() driver.Driver                        { return nil }
func (s *fakeMySQL) Prepare(string) (driver.Stmt, error)          { return nil, errors.New("not needed") }
func (s *fakeMySQL) Close() error                                 { return nil }
func (s *fakeMySQL) Begin() (driver.Tx, error)                    { return s, nil }
func (s *fakeMySQL) Commit() error                                { return nil }
func (s *fakeMySQL) Rollback() error                              { return nil }

func (s *fakeMySQL) ExecContext(_ context.Context, query string, _ []driver.NamedValue) (driver.Result, error) {
	s.statements = append(s.statements, strings.Fields(query)[0])
	result := s.execResults[0]
	s.execResults = s.execResults[1:]
	return result, nil
}

func (s *fakeMySQL) QueryContext(_ context.Context, query string, _ []driver.NamedValue) (driver.Rows, error) {
	s.statements = append(s.statements, strings.Fields(query)[0])
	if s.statements[len(s.statements)-1] == "SHOW" {
		return &fakeRows{"name value", s.variables}, s.showErr
	}
	return &fakeRows{"fence owner epoch claimed_at", []driver.Value{int64(7), "me", int64(1), ""}}, nil
}

// fakeRows holds at most one row.
type fakeRows struct {
	columns string
	row     []driver.Value
}

func (r *fakeRows) Columns() []string { return strings.Fields(r.columns) }
func (r *fakeRows) Close() error      { return nil }
func (r *fakeRows) Next(row []driver.Value) error {
	if r.row == nil {
		return io.EOF
	}
	copy(row, r.row)
	r.row = nil
	return nil
}

func TestWriteUpdatesFenceRowUnlessServerIsStandalone(t *testing.T) {
	t.Parallel()
	const one, none = driver.RowsAffected(1), driver.RowsAffected(0)
	node := []driver.Value{"group_replication_group_name", "a-uuid"}
	for name, tt := range map[string]struct {
		server fakeMySQL
		want   []string // the statements of each of three writes
	}{
		"standalone server": {want: []string{"SHOW SELECT", "SELECT", "SHOW SELECT"}},
		"cluster node": {
			server: fakeMySQL{variables: node, execResults: []driver.Result{one, one, one}},
			want:   []string{"SHOW UPDATE", "UPDATE", "SHOW UPDATE"},
		},
		"SHOW fails": {
			server: fakeMySQL{showErr: io.ErrUnexpectedEOF, execResults: []driver.Result{one, one, one}},
			want:   []string{"SHOW UPDATE", "UPDATE", "SHOW UPDATE"},
		},
		"claim arrives between two statements": {
			server: fakeMySQL{variables: node, execResults: []driver.Result{none, one, one, one}},
			want:   []string{"SHOW UPDATE SELECT UPDATE", "UPDATE", "SHOW UPDATE"},
		},
		"driver reports no row count": {
			server: fakeMySQL{variables: node, execResults: slices.Repeat([]driver.Result{driver.ResultNoRows}, 6)},
			want:   []string{"SHOW UPDATE SELECT UPDATE", "UPDATE SELECT UPDATE", "SHOW UPDATE SELECT UPDATE"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				db := sql.OpenDB(&tt.server)
				defer func() { _ = db.Close() }() // no connection is open
				fences, err := New(db, MySQL)
				require.NoError(t, err)
				begin := sqltx.Plain(db)
				claim := &Claim{store: fences, begin: &begin, resource: "r", fence: 7, owner: "me"}

				// The cached result of SHOW expires before the third write.
				var writes []string
				for _, wait := range []time.Duration{0, 0, answerLasts + 1} {
					time.Sleep(wait)
					tt.server.statements = nil
					assert.NoError(t, claim.Write(t.Context(), func(context.Context, *sql.Tx) error { return nil }))
					writes = append(writes, strings.Join(tt.server.statements, " "))
				}

				assert.SliceEqual(t, writes, tt.want)
			})
		})
	}
}

// When a write on another Galera node aborts an idle transaction, its next statement fails, whatever that is. Later
// statements run in autocommit mode, and COMMIT succeeds.
func TestWriteFailsIfClusterCheckReportsRollback(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		message    string
		isRollback bool
	}{
		"Galera conflict":        {message: "Error 1213 (40001): Deadlock found", isRollback: true},
		"interrupted":            {message: "Error 1317 (70100): Query execution was interrupted", isRollback: true},
		"proxy lost its backend": {message: "Error 2013 (HY000): Lost connection", isRollback: true},
		"proxy refuses SHOW":     {message: "Error 1148 (42000): not allowed"},
	} {
		t.Run(name, func(t *testing.T) {
			server := &fakeMySQL{showErr: errors.New(tt.message), execResults: []driver.Result{driver.RowsAffected(1)}}
			db := sql.OpenDB(server)
			defer func() { _ = db.Close() }()
			fences, err := New(db, MariaDB)
			require.NoError(t, err)
			begin := sqltx.Plain(db)
			claim := &Claim{store: fences, begin: &begin, resource: "r", fence: 7, owner: "me"}

			err = claim.Write(t.Context(), func(context.Context, *sql.Tx) error { return nil })

			if tt.isRollback {
				assert.ErrorIs(t, err, server.showErr)
			} else {
				assert.NoError(t, err)
			}
		})
	}
}
