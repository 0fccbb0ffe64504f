package sqlerr_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"testing"

	"github.com/go-sql-driver/mysql"

	"github.com/lockkeeper/lockkeeper/internal/sql/sqlerr"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

// The module doesn't depend on lib/pq or mattn/go-sqlite3, so the end-to-end suite in lab covers those.
func TestCodeReadsDriverErrors(t *testing.T) {
	for _, c := range []struct{ database, duplicate, syntax string }{
		{database: "SQLite", duplicate: "19", syntax: "1"},
		{database: "PostgreSQL", duplicate: "23505", syntax: "42601"},
		{database: "MariaDB", duplicate: "1062", syntax: "1064"},
		{database: "MySQL", duplicate: "1062", syntax: "1064"},
	} {
		t.Run(c.database, func(t *testing.T) {
			db, _ := storetest.NewDatabase(t, c.database).CreateLedger(t)
			const insert = "INSERT INTO t (id, v) VALUES (7, 'x')"
			storetest.Exec(t, db, insert)

			_, duplicateErr := db.ExecContext(t.Context(), insert)
			_, syntaxErr := db.ExecContext(t.Context(), "SELEKT")

			assert.Equal(t, sqlerr.Code(duplicateErr), c.duplicate, duplicateErr)
			assert.Equal(t, sqlerr.Code(syntaxErr), c.syntax, syntaxErr)
		})
	}
}

func TestCodeComesOnlyFromDriverErrors(t *testing.T) {
	// A server sends this error before the handshake, and so without a SQLSTATE:
	// https://dev.mysql.com/doc/dev/mysql-server/latest/page_protocol_connection_phase.html
	tooManyConnections := &mysql.MySQLError{Number: 1040, Message: "Too many connections"}

	for _, c := range []struct {
		name string
		err  error
		want string
	}{
		{name: "no SQLSTATE", err: tooManyConnections, want: "1040"},
		{name: "wrapped", err: fmt.Errorf("connect: %w", tooManyConnections), want: "1040"},
		{name: "joined", err: errors.Join(context.Canceled, tooManyConnections), want: "1040"},
		{name: "nil"},
		{name: "text of a driver's error", err: errors.New("Error 1062 (23000): Duplicate entry")},
		{name: "network error", err: &net.OpError{Err: errors.New("connection reset")}},
		{name: "nil pointer", err: (*mysql.MySQLError)(nil)},
	} {
		t.Run(c.name, func(t *testing.T) { assert.Equal(t, sqlerr.Code(c.err), c.want) })
	}
}

// A statusError is an application's error whose Code method has the same signature as that of modernc.org/sqlite.
type statusError struct{ cause error }

func (statusError) Error() string   { return "internal server error" }
func (statusError) Code() int       { return http.StatusInternalServerError }
func (e statusError) Unwrap() error { return e.cause }

func TestCodeOfTheDriverOverridesThatOfTheApplication(t *testing.T) {
	for _, c := range []struct{ database, want string }{
		{database: "SQLite", want: "19"},
		{database: "PostgreSQL", want: "23505"},
		{database: "MariaDB", want: "1062"},
	} {
		t.Run(c.database, func(t *testing.T) {
			db, _ := storetest.NewDatabase(t, c.database).CreateLedger(t)

			_, err := db.ExecContext(t.Context(), "INSERT INTO t (id, v) VALUES (7, 'x'), (7, 'y')")

			assert.Equal(t, sqlerr.Code(statusError{cause: err}), c.want, "wrapped")
			assert.Equal(t, sqlerr.Code(errors.Join(statusError{}, err)), c.want, "joined")
		})
	}
}
