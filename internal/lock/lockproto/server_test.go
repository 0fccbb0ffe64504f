package lockproto_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

// INFO has rdb_last_load_keys_loaded since Redis 7: https://redis.io/docs/latest/commands/info/.
func TestReadServer(t *testing.T) {
	s := startRedis(t)
	if redistest.IsRedis6(t) {
		t.Skip("optional: it needs Redis 7")
	}
	read := func() core.Server { return must(lockproto.ReadServer(t.Context(), s.conn, "a", "wake:ann")) }
	s.Do(t, "CONFIG", "SET", "maxclients", "20")

	empty := read()
	assert.True(t, empty.HasUptime && empty.RunID != "" && empty.Clients > 0, empty)
	assert.False(t, empty.HasLoadedData, "the server has started empty")
	assert.Equal(t, empty.MaxClients, 20)

	s.Do(t, "ACL", "SETUSER", "default", "-subscribe")
	assert.Equal(t, read().MaxClients, 0)

	s.Do(t, "ACL", "SETUSER", "default", "-info")
	assert.Equal(t, read(), core.Server{})
	assert.Len(t, s.Do(t, "ACL", "LOG").([]any), 0)

	s.Do(t, "SET", "a", "1")
	s.Do(t, "SAVE")
	s.Kill()
	s.Restart()
	s.conn = redistest.NewConn(s.Addr())
	t.Cleanup(s.conn.Close)
	assert.True(t, read().HasLoadedData, "the server has loaded a snapshot")
}
