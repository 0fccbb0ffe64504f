package sqlopen_test

import (
	"testing"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/lockkeeper/lockkeeper/internal/sql/sqlopen"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// The errors are those of Supavisor's lib/supavisor/errors, Neon's proxy/src/control_plane/errors.rs, the RDS Proxy
// troubleshooting guide, ProxySQL's list of error codes, and MySQL Router.
func TestOnlyAProxyOutageIsAwaited(t *testing.T) {
	postgres := func(code, message string) error {
		return &pgconn.PgError{Severity: "FATAL", Code: code, Message: message}
	}
	tests := map[string]struct {
		err    error
		isDown bool
	}{
		"Supavisor is full":        {postgres("XX000", "(EMAXCONN) max client connections reached, limit: 200"), true},
		"Supavisor lacks a server": {postgres("08006", "Failed to connect to database: {:error, :econnrefused}"), true},
		"Neon is waking":           {postgres("XX000", "Couldn't connect to compute node"), true},
		"RDS Proxy for PostgreSQL": {postgres("08000", "Timed-out waiting to acquire database connection."), true},
		"RDS Proxy for MySQL":      {&mysql.MySQLError{Number: 9501}, true},
		"ProxySQL":                 {&mysql.MySQLError{Number: 9001}, true},
		"MySQL Router":             {&mysql.MySQLError{Number: 2003}, true},
		"offline_mode":             {&mysql.MySQLError{Number: 3032}, true},
		"unknown tenant":           {postgres("XX000", "Tenant or user not found"), false},
		"wrong password":           {postgres("XX000", "password authentication failed for user 'app'"), false},
		"too many wrong passwords": {postgres("XX000", "(ECIRCUITBREAKER) too many authentication failures"), false},
		"unknown database":         {postgres("08P01", "no such database: app"), false},
		"ProxySQL rejects a login": {&mysql.MySQLError{Number: 1045}, false},
		"ProxySQL lacks a command": {&mysql.MySQLError{Number: 9003}, false},

		// Supavisor reads a role's password from the database, so an outage can look like a failed login.
		"password query is queued":      {postgres("XX000", "(EAUTHQUERY) authentication query failed: connection to database not available"), true},
		"password query times out":      {postgres("XX000", "(EAUTHQUERY) auth_query secret check timed out"), true},
		"password query can't connect":  {postgres("XX000", "(EAUTHQUERY) auth_query connection failed: timeout"), true},
		"password queries keep failing": {postgres("XX000", "(ECIRCUITBREAKER) failed to retrieve database credentials after multiple attempts"), true},
		"password query finds no role":  {postgres("XX000", "(EAUTHQUERY) user not found in the database"), false},
		"password query is cut off":     {postgres("XX000", "(EAUTHQUERY) authentication query failed: tcp recv: closed"), true},
		"password query loses TLS":      {postgres("XX000", "(EAUTHQUERY) authentication query failed: ssl recv: closed"), true},
		"password query is terminated":  {postgres("XX000", "(EAUTHQUERY) authentication query failed: terminating connection due to administrator command"), true},
		"password query is too early":   {postgres("XX000", "(EAUTHQUERY) authentication query failed: the database system is starting up"), true},
		"password query is denied":      {postgres("XX000", "(EAUTHQUERY) authentication query failed: permission denied for table pg_authid"), false},

		// Only the code in parentheses is matched.
		"pool can't be joined":  {postgres("XX000", "(ESUBSCRIBERETRIES) any text"), true},
		"proxy doesn't start":   {postgres("XX000", "(EPROXYSTARTFAILED) any text"), true},
		"supervisor is missing": {postgres("XX000", "(EPROXYSUPERVISORUNAVAILABLE) any text"), true},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) { assert.Equal(t, sqlopen.IsDown(tt.err), tt.isDown) })
	}
}
