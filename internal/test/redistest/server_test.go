package redistest

import (
	"runtime"
	"strconv"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestServerStartsWithArguments(t *testing.T) {
	t.Parallel()
	server := Start(t, Args("--maxmemory", "64mb"))

	assert.Equal(t, server.Do(t, "PING"), "PONG")
	assert.Equal(t, server.Do(t, "CONFIG", "GET", "maxmemory").([]any)[1], any(strconv.Itoa(64<<20)))
	assert.Equal(t, server.URL(), "redis://"+server.Addr())
}

func TestServersAreIsolated(t *testing.T) {
	t.Parallel()
	a, b := Start(t), Start(t)

	a.Do(t, "SET", "key", "a")

	assert.Equal(t, b.Do(t, "GET", "key"), nil)
	assert.NotEqual(t, a.Port(), b.Port())
}

func TestServerWithPassword(t *testing.T) {
	t.Parallel()
	server := Start(t, Args("--requirepass", "secret"))
	server.Do(t, "SET", "key", "value")

	_, err := connTo(t, server.Addr()).Do(t.Context(), "GET", "key")

	assertReplyCode(t, err, "NOAUTH")
}

func TestServerWithTLS(t *testing.T) {
	t.Parallel()
	server := Start(t, TLS())

	assert.Equal(t, server.Do(t, "PING"), "PONG")
	assert.True(t, strings.HasPrefix(server.URL(), "rediss://"), "want a TLS URL", server.URL())

	reply, err := connTo(t, server.Addr()).Do(t.Context(), "PING")
	assert.Error(t, err, "a plaintext connection must fail", reply)
}

func TestServerRestartsOnSamePort(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		options []Option
		want    any
	}{
		"in memory": {want: nil},
		"with AOF":  {options: []Option{Args("--appendonly", "yes", "--appendfsync", "always")}, want: "value"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := Start(t, tt.options...)
			server.Do(t, "SET", "key", "value")
			port := server.Port()

			server.Kill()
			server.Kill() // does nothing

			if _, err := reserve(port); runtime.GOOS == "linux" {
				assert.Error(t, err, "the port must stay reserved while the server is down")
			}
			reply, err := connTo(t, server.Addr()).Do(t.Context(), "PING")
			assert.Error(t, err, reply)

			server.Restart()

			assert.Equal(t, server.Port(), port)
			assert.Equal(t, server.Do(t, "GET", "key"), tt.want)
		})
	}
}

func TestServerCountsCommands(t *testing.T) {
	t.Parallel()
	server := Start(t)
	server.Do(t, "SET", "a", "1")

	server.ResetStats(t)
	server.Do(t, "SET", "a", "1")
	server.Do(t, "SET", "b", "1")

	counts := server.Commands(t)
	assert.Equal(t, counts["set"], 2)
	assert.Equal(t, counts["config|resetstat"], 1)
	assert.Equal(t, counts["get"], 0)
}

// A fakeTB records a skip or a failure instead of reporting it.
type fakeTB struct {
	testing.TB
	skipped, failed bool
}

func (f *fakeTB) Helper()               {}
func (f *fakeTB) Skip(...any)           { f.skipped = true; runtime.Goexit() }
func (f *fakeTB) Fatalf(string, ...any) { f.failed = true; runtime.Goexit() }

func TestMissingServerSkipsExceptInCI(t *testing.T) {
	t.Setenv("LOCKKEEPER_REDIS_SERVER", "no-such-program")
	for _, ci := range []string{"", "true"} {
		t.Run("CI="+ci, func(t *testing.T) {
			t.Setenv("CI", ci)
			f := &fakeTB{TB: t}

			done := make(chan struct{})
			go func() {
				defer close(done)
				Start(f)
			}()
			<-done

			isCI := ci == "true"
			assert.Equal(t, f.failed, isCI)
			assert.Equal(t, f.skipped, !isCI)
		})
	}
}
