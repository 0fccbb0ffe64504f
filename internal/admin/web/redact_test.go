package web

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestRedactHidesUsersAndAddresses(t *testing.T) {
	for name, tt := range map[string]struct{ message, want string }{
		"Redis ACL": {
			message: "NOPERM User billing has no permissions to run the 'scan' command",
			want:    "NOPERM User *** has no permissions to run the 'scan' command",
		},
		"ACL in a script": {
			message: "ERR ACL failure in script: User billing has no permissions",
			want:    "ERR ACL failure in script: User *** has no permissions",
		},
		"IPv6": {
			message: "read tcp [::1]:5000->[::1]:6379: i/o timeout",
			want:    "read tcp ***: i/o timeout",
		},
		"socket": {
			message: "dial unix /run/redis.sock: connect: permission denied",
			want:    "dial unix ***: connect: permission denied",
		},
		"DNS": {
			message: "dial tcp: lookup redis.example on 127.0.0.53:53: no such host",
			want:    "dial tcp: lookup ***: no such host",
		},
		"database URL": {
			message: "database postgres://app@db:5432/shop: can't connect",
			want:    "database postgres://***: can't connect",
		},
		"pgx": {
			message: "failed to connect to `user=app database=shop`: 127.0.0.1:5432 (db): dial error",
			want:    "failed to connect to ***: *** dial error",
		},
		"PostgreSQL login": {
			message: `password authentication failed for user "app"`,
			want:    "password authentication failed for user ***",
		},
		"MySQL login": {
			message: "Access denied for user 'app'@'web-1'",
			want:    "Access denied for user ***",
		},
		"copy of a database": {
			message: "flushed into: this one (staging:5432/shop) is a copy of it (/srv/shop (old)/app.db); 3 keys (a) wait",
			want:    "flushed into: this one *** is a copy of it ***; 3 keys (a) wait",
		},
		"lock name": {
			message: "user:6379 is held by web:1 (fence 7)",
			want:    "user:6379 is held by web:1 (fence 7)",
		},
	} {
		t.Run(name, func(t *testing.T) { assert.Equal(t, redact(tt.message), tt.want) })
	}
}
