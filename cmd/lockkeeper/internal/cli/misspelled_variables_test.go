package cli

import (
	"io"
	"log/slog"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// Connect sends no request, so this test needs no server. For the variables that Kubernetes defines for a service, see
// https://learn.microsoft.com/visualstudio/bridge/kubernetes-environment-variables.
func TestConnectWarnsOnceOfMisspelledRedisVariable(t *testing.T) {
	t.Parallel()
	const url = "redis://:s3cret@127.0.0.1:1/1"
	for _, tt := range []struct {
		name, variable, value string
		hasRedisURL           bool
		wantWarnings          int
	}{
		{name: "URL suffix", variable: "LOCKKEEPER_REDIS_URL", value: url, wantWarnings: 1},
		{name: "host", variable: "LOCKKEEPER_REDIS_HOST", value: "127.0.0.2", wantWarnings: 1},
		{name: "port", variable: "LOCKKEEPER_REDIS_PORT", value: "6380", wantWarnings: 1},
		{name: "typo", variable: "LOCKEEPER_REDIS", value: url, wantWarnings: 1},
		{name: "lowercase", variable: "lockkeeper_redis", value: url, wantWarnings: 1},
		{name: "real setting is set", variable: "LOCKKEEPER_REDIS_URL", value: url, hasRedisURL: true},
		{name: "empty", variable: "LOCKKEEPER_REDIS_URL"},
		{name: "default URL", variable: "LOCKKEEPER_REDIS_URL", value: "redis://localhost:6379/0"},
		{name: "default host", variable: "LOCKKEEPER_REDIS_HOST", value: "127.0.0.1"},
		{name: "default port", variable: "LOCKKEEPER_REDIS_PORT", value: "6379"},
		{name: "Kubernetes service port", variable: "LOCKKEEPER_REDIS_PORT", value: "tcp://127.0.0.2:6379"},
		{name: "Kubernetes service host", variable: "LOCKKEEPER_REDIS_SERVICE_HOST", value: "127.0.0.2"},
		{name: "another setting", variable: "LOCKKEEPER_REDIS_PASSWORD", value: "s3cret"},
		{name: "another program", variable: "REDIS_URL", value: url},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var log strings.Builder
			app := NewApp(nil, io.Discard, io.Discard, []string{tt.variable + "=" + tt.value})
			app.Log = slog.New(slog.NewTextHandler(&log, nil))
			if tt.hasRedisURL {
				app.UseRedis("redis://127.0.0.1:1")
			}

			for range 2 {
				server, err := app.Connect()
				require.NoError(t, err)
				server.Close()
			}

			assert.Equal(t, strings.Count(log.String(), "variable="+tt.variable), tt.wantWarnings, log.String())
			assert.NotContains(t, log.String(), "s3cret")
		})
	}
}
