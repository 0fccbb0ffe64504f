package web

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestRedact(t *testing.T) {
	for name, tt := range map[string]struct{ message, want string }{
		"Redis ACL":        {"NOPERM User billing has no permissions to run the 'scan' command", "NOPERM User *** has no permissions to run the 'scan' command"},
		"ACL in a script":  {"ERR ACL failure in script: User billing has no permissions", "ERR ACL failure in script: User *** has no permissions"},
		"IPv6":             {"read tcp [::1]:5000->[::1]:6379: i/o timeout", "read tcp ***: i/o timeout"},
		"socket":           {"dial unix /run/redis.sock: connect: permission denied", "dial unix ***: connect: permission denied"},
		"DNS":              {"dial tcp: lookup redis.example on 127.0.0.53:53: no such host", "dial tcp: lookup ***: no such host"},
		"database URL":     {"database postgres://app@db:5432/shop: can't connect", "database postgres://***: can't connect"},
		"pgx":              {"failed to connect to `user=app database=shop`: 127.0.0.1:5432 (db): dial error", "failed to connect to ***: *** dial error"},
		"PostgreSQL login": {`password authentication failed for user "app"`, "password authentication failed for user ***"},
		"MySQL login":      {"Access denied for user 'app'@'web-1'", "Access denied for user ***"},
		"lock name":        {"user:6379 is held by web:1 (fence 7)", "user:6379 is held by web:1 (fence 7)"},
	} {
		assert.Equal(t, redact(tt.message), tt.want, name)
	}
}
