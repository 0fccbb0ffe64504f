package sqlopen

import (
	"net"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestPostgres11GetsTheTimeoutsThatItSupports(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	var settings map[string]string // those of the last login
	var server sync.WaitGroup
	server.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			settings = serveAsPostgres11(conn)
		}
	})

	db, _, err := Open(t.Context(), "postgres://u@"+listener.Addr().String()+"/db?sslmode=disable")
	if err == nil {
		err = db.Close()
	}
	listener.Close()
	server.Wait()

	require.NoError(t, err)
	for _, name := range []string{"idle_in_transaction_session_timeout", "lock_timeout", "statement_timeout"} {
		assert.NotEqual(t, settings[name], "", name, settings)
	}
}

// serveAsPostgres11 serves one connection, and returns the settings of its login. Like PostgreSQL 11, it rejects
// tcp_user_timeout. It answers every query with its process ID.
func serveAsPostgres11(conn net.Conn) map[string]string {
	defer conn.Close()
	backend := pgproto3.NewBackend(conn, conn)
	send := func(messages ...pgproto3.BackendMessage) {
		for _, message := range messages {
			backend.Send(message)
		}
		_ = backend.Flush() // the client reports a broken connection
	}

	message, _ := backend.ReceiveStartupMessage()
	login, ok := message.(*pgproto3.StartupMessage)
	if !ok {
		return nil
	}
	if login.Parameters["tcp_user_timeout"] != "" {
		const reason = `unrecognized configuration parameter "tcp_user_timeout"`
		send(&pgproto3.ErrorResponse{Severity: "FATAL", Code: "42704", Message: reason})
		return nil
	}

	ready := &pgproto3.ReadyForQuery{TxStatus: 'I'}
	send(&pgproto3.AuthenticationOk{}, &pgproto3.ParameterStatus{Name: "server_version", Value: "11.22"},
		&pgproto3.BackendKeyData{ProcessID: 7, SecretKey: make([]byte, 4)}, ready)
	for {
		message, err := backend.Receive()
		if err != nil {
			return login.Parameters
		}
		switch message.(type) {
		case *pgproto3.Query, *pgproto3.Sync:
			send(&pgproto3.RowDescription{Fields: make([]pgproto3.FieldDescription, 1)},
				&pgproto3.DataRow{Values: [][]byte{[]byte("7")}}, &pgproto3.CommandComplete{}, ready)
		}
	}
}
