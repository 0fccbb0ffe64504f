package sqlopen

import (
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/internal/sql/sqlerr"
)

const (
	proxyIsFull      = "the pooler has no free connection: raise its limit, or close other connections"
	proxyLacksServer = "the pooler can't get a connection to the database: check that the database is up"
)

// A proxyOutage is a group of errors with which a pooler or proxy turns a client away temporarily. On PostgreSQL, the
// message has to match too, because the same SQLSTATEs are sent for a wrong password, user or database name.
type proxyOutage struct {
	codes   []string
	phrases []string // the message has one of these, unless there are none
	reason  string
}

var (
	pgBouncerCodes   = []string{"08P01"}
	hostedProxyCodes = []string{"XX000", "08006", "08000"} // Supavisor, Neon and RDS Proxy
)

var proxyOutages = []proxyOutage{{
	codes:   pgBouncerCodes,
	phrases: []string{"no more connections allowed", "connections exceeded", "too many"},
	reason:  proxyIsFull,
}, {
	codes: pgBouncerCodes,
	phrases: []string{
		"server_login_retry", "cannot connect to server", "query_wait_timeout", "client_login_timeout",
		"server conn crashed", "the database system is", "shutting down", "is disabled",
	},
	reason: proxyLacksServer,
}, {
	codes: hostedProxyCodes,
	phrases: []string{
		"EMAXCONN", "ECHECKOUTTIMEOUT", "client connections reached", "clients reached", // Supavisor
		"Too many connections attempts", "Too many database connection attempts", // Neon
	},
	reason: proxyIsFull,
}, {
	codes: hostedProxyCodes,
	phrases: []string{
		"EDBHANDLEREXITED", "ECHECKOUTRETRIES", "Failed to connect to database", // Supavisor
		"too many failed attempts to connect",    // its circuit breaker for the database, not the one for logins
		"Couldn't connect to compute node",       // Neon
		"waiting to acquire database connection", // RDS Proxy
	},
	reason: proxyLacksServer,
}, {
	// Supavisor reads a role's password from the database. Its own codes for this also cover a role that doesn't exist.
	codes: hostedProxyCodes,
	phrases: []string{
		"auth_query connection failed", "auth_query secret check timed out", "connection to database not available",
		"failed to retrieve database credentials",
		"query failed: tcp ", "query failed: ssl ", "query failed: terminating connection", "query failed: the database system is",
	},
	reason: proxyLacksServer,
}, {
	// Supavisor's pool for the tenant is starting, or moving to another node.
	codes:   hostedProxyCodes,
	phrases: []string{"ESUBSCRIBERETRIES", "EPROXYSTARTFAILED", "EPROXYSUPERVISORUNAVAILABLE"},
	reason:  proxyLacksServer,
}, {
	codes:  []string{"2003", "9001", "9002", "9501"}, // MySQL Router, ProxySQL (900x) and RDS Proxy
	reason: proxyLacksServer,
}}

// findProxyOutage returns why a pooler or proxy temporarily can't serve a client, or "" for any other error.
func findProxyOutage(err error) string {
	isMentioned := func(phrase string) bool { return strings.Contains(err.Error(), phrase) }
	for _, outage := range proxyOutages {
		if !slices.Contains(outage.codes, sqlerr.Code(err)) {
			continue
		}

		if len(outage.phrases) == 0 || slices.ContainsFunc(outage.phrases, isMentioned) {
			return outage.reason
		}
	}

	return ""
}
