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

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// A server is a MySQL that returns the given answers, and records the first word of each statement.
type server struct {
	variables []driver.Value // the row with its first variable; nil for none
	refuses   error          // the error of the query for its variables
	changed   []driver.Result
	asked     []string
}

func (s *server) Connect(context.Context) (driver.Conn, error) { return s, nil }
func (s *server) Driver() driver.Driver                        { return nil }
func (s *server) Prepare(string) (driver.Stmt, error)          { return nil, errors.New("not needed") }
func (s *server) Close() error                                 { return nil }
func (s *server) Begin() (driver.Tx, error)                    { return s, nil }
func (s *server) Commit() error                                { return nil }
func (s *server) Rollback() error                              { return nil }

func (s *server) ExecContext(_ context.Context, query string, _ []driver.NamedValue) (driver.Result, error) {
	s.asked = append(s.asked, strings.Fields(query)[0])
	result := s.changed[0]
	s.changed = s.changed[1:]
	return result, nil
}

func (s *server) QueryContext(_ context.Context, query string, _ []driver.NamedValue) (driver.Rows, error) {
	s.asked = append(s.asked, strings.Fields(query)[0])
	if s.asked[len(s.asked)-1] == "SHOW" {
		return &result{"name value", s.variables}, s.refuses
	}
	return &result{"fence owner epoch claimed_at", []driver.Value{int64(7), "me", int64(1), ""}}, nil
}

// A result has one row, or none.
type result struct {
	columns string
	row     []driver.Value
}

func (r *result) Columns() []string { return strings.Fields(r.columns) }
func (r *result) Close() error      { return nil }
func (r *result) Next(row []driver.Value) error {
	if r.row == nil {
		return io.EOF
	}
	copy(row, r.row)
	r.row = nil
	return nil
}

// TestTouch: each write touches the row, unless the server is known to be alone.
func TestTouch(t *testing.T) {
	t.Parallel()
	const one, none = driver.RowsAffected(1), driver.RowsAffected(0)
	node := []driver.Value{"group_replication_group_name", "a-uuid"}
	for name, tt := range map[string]struct {
		server server
		want   string // the statements of three writes, the last of them later
	}{
		"a server of its own":        {server{}, "SHOW SELECT, SELECT, SHOW SELECT"},
		"one of several":             {server{variables: node, changed: []driver.Result{one, one, one}}, "SHOW UPDATE, UPDATE, SHOW UPDATE"},
		"it does not say":            {server{refuses: io.ErrUnexpectedEOF, changed: []driver.Result{one, one, one}}, "SHOW UPDATE, UPDATE, SHOW UPDATE"},
		"the claim comes in between": {server{variables: node, changed: []driver.Result{none, one, one, one}}, "SHOW UPDATE SELECT UPDATE, UPDATE, SHOW UPDATE"},
		"the driver does not count": {server{variables: node, changed: slices.Repeat([]driver.Result{driver.ResultNoRows}, 6)},
			"SHOW UPDATE SELECT UPDATE, UPDATE SELECT UPDATE, SHOW UPDATE SELECT UPDATE"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				db := sql.OpenDB(&tt.server)
				defer func() { _ = db.Close() }() // no connection is open
				s, err := New(db, MySQL)
				require.NoError(t, err)
				c := &Claim{store: s, resource: "r", fence: 7, owner: "me"}
				var writes []string
				for _, wait := range []time.Duration{0, 0, answerLasts + 1} {
					time.Sleep(wait)
					tt.server.asked = nil
					assert.NoError(t, c.Write(t.Context(), func(context.Context, *sql.Tx) error { return nil }))
					writes = append(writes, strings.Join(tt.server.asked, " "))
				}
				assert.Equal(t, strings.Join(writes, ", "), tt.want)
			})
		})
	}
}
