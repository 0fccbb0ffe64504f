package goredisconn

import (
	"context"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

func TestWatchLogsInWithEmptyPassword(t *testing.T) {
	t.Parallel()
	opts, err := redis.ParseURL("redis://app@?auth_empty_password=true&read_timeout=1h")
	if err != nil {
		t.Skip("this go-redis lacks auth_empty_password")
	}
	server := redistest.Start(t)
	server.Do(t, "ACL", "SETUSER", "app", "on", "nopass", "~*", "+@all")
	server.Try("ACL", "SETUSER", "app", "allchannels") // Redis 6.0 has no channel permissions
	server.Do(t, "ACL", "SETUSER", "default", "-psubscribe")
	opts.Addr = server.Addr()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	w := lockkeeper.Watch{Key: "key", Patterns: []string{"*"}}
	err = New(connect(t, opts)).Watch(ctx, w, cancel, func(_, _ string) {})

	assert.ErrorIs(t, err, context.Canceled)
}
