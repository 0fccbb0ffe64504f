package cli

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// Sources for the URL forms:
// https://redis.io/docs/latest/develop/clients/connection-urls/,
// https://github.com/lettuce-io/lettuce-core/wiki/Redis-URI-and-connection-details,
// https://pypi.org/project/Redis-Sentinel-Url, https://www.npmjs.com/package/redis-url-plus,
// https://valkey-py.readthedocs.io/en/latest/connections.html.
func TestParseRedisAcceptsURLsOfOtherClients(t *testing.T) {
	for url, want := range map[string]string{
		"redis://db":                   "db:6379",
		"redis://:a%23b@db#insecure":   "db:6379",
		"redis://db?client_name=a@b":   "db:6379",
		"valkey://db:1/2":              "db:1/2",
		"unix:///run/redis.sock?db=1":  "/run/redis.sock/1",
		"redis-sentinel://a,b:1/main":  "redis-sentinel://a:26379,b:1/main",
		"REDIS+sentinel://a/main/3":    "redis-sentinel://a:26379/main/3",
		"sentinel://a/main":            "redis-sentinel://a:26379/main",
		"valkey-sentinel://[::1]/main": "redis-sentinel://[::1]:26379/main",
		"redis-sentinel://me:se%2Fcret,@[::1]:5,b/main?db=3&read_timeout=2s": "redis-sentinel://[::1]:5,b:26379/main/3",
		"redis-sentinel://a:1,b/3?sentinelMasterId=main":                     "redis-sentinel://a:1,b:26379/main/3",
		"redis-sentinel://a?master_name=my+main":                             "redis-sentinel://a:26379/my%20main",
		"redis+sentinel://:se@cret@a/?service_name=main":                     "redis-sentinel://a:26379/main",
		"rediss+sentinel://a/main":                                           "rediss-sentinel://a:26379/main",
		"redis-cluster://me:secret@a,b:1":                                    "redis-cluster://a:6379,b:1",
		"cluster://a, b:1":                                                   "redis-cluster://a:6379,b:1",
		"rediss+cluster://a/0":                                               "rediss-cluster://a:6379",
		"redis-cluster://a,b/3":                                              "redis-cluster://a:6379,b:6379/3",
		"valkeys-cluster://a":                                                "rediss-cluster://a:6379",
	} {
		t.Run(url, func(t *testing.T) {
			target, err := parseRedis([]string{url})

			require.NoError(t, err)
			assert.Equal(t, target.String(), want)
			if strings.Contains(url, "me:") {
				assert.Equal(t, target.server.Username, "me")
				assert.True(t, strings.HasPrefix(target.server.Password, "se"), "want the URL's password", target.server.Password)
			}
		})
	}
}

func TestUnescapedPasswordIsNotTakenForTheAddress(t *testing.T) {
	for _, url := range []string{
		"redis://4711#word@db",
		"rediss://4711#@db:6380/1",
		"redis://:4711#word@db",
		"redis://me:#4711@db",
		"redis://:p@4711#word@db",
		"redis://4711/1#word@db",
		"redis://4711?wo;rd@db",
		"redis://4711?%word@db",
		"redis-cluster://4711#word@db",
		"redis-cluster://4711?wo;rd@db",
	} {
		t.Run(url, func(t *testing.T) {
			_, err := parseRedis([]string{url})

			require.ErrorContains(t, err, "Percent-encode")
			assert.NotContains(t, err.Error(), "4711", "the error must not reveal any part of the password")
		})
	}
}

func TestQuotedURLIsExplained(t *testing.T) {
	for name, url := range map[string]string{
		"double quotes": `"redis://:secret@db"`,
		"single quotes": `'redis-cluster://:secret@a,b'`,
	} {
		t.Run(name, func(t *testing.T) {
			_, err := parseRedis([]string{url})

			require.ErrorContains(t, err, "remove the quotes")
			assert.NotContains(t, err.Error(), "secret")
		})
	}
}

func TestTrailingNewlineIsNotPartOfPassword(t *testing.T) {
	file := filepath.Join(t.TempDir(), "password")
	require.NoError(t, os.WriteFile(file, []byte("from a file\r\n"), 0o600))
	env := []string{envPassword + "=from the environment\n", envSentinelPassword + "=of the Sentinels\n"}

	for _, tt := range []struct{ name, url, file, want string }{
		{name: "environment", url: "redis-sentinel://a/main", want: "from the environment"},
		{name: "URL", url: "redis-sentinel://:url@a/main", want: "url"},
		{name: "file", url: "redis-cluster://:url@a", file: file, want: "from a file"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			a := NewApp(nil, nil, nil, env)
			a.redis.urls = redisURLs{tt.url}
			a.redis.passwordFile = tt.file
			s, err := a.Connect()
			require.NoError(t, err)
			defer s.Close()

			_, sentinelPassword := s.sentinelLogin.credentials()
			assert.Equal(t, s.server.Password, tt.want)
			assert.Equal(t, sentinelPassword, "of the Sentinels")
		})
	}

	url := NewApp(nil, nil, nil, []string{envRedis + "=redis://:url@h\n"}).Env[envRedis]
	assert.Equal(t, url, "redis://:url@h")
}

func TestEnvironmentPassesGlobalFlagsToChildProcess(t *testing.T) {
	read := func(environ []string, args ...string) *App {
		a := NewApp(nil, io.Discard, io.Discard, environ)
		c := &cobra.Command{Use: "lockkeeper"}
		a.addGlobalFlags(c.PersistentFlags())
		require.NoError(t, errors.Join(c.ParseFlags(args), a.setUp(c, nil)))
		return a
	}
	env := []string{
		envPassword + "=secret", envLogLevel + "=wrong", "HOME=/root",
		"LOCKKEEPER_REDIS_KEY_FILE=k", "LOCKKEEPER_REDIS_CERT_FILE=c",
	}
	parent := read(env, "--redis", "rediss-sentinel://:url@a,b/main", "--redis-ca-file", "ca", "--redis-key-file", "",
		"--redis-sentinel-user", "me", "--prefix", "", "--log-level", "debug")

	child := read(parent.Environment())
	if !reflect.DeepEqual(child.redis, parent.redis) {
		t.Errorf("got flags %+v, want %+v", child.redis, parent.redis)
	}
	assert.Equal(t, child.Prefix, "")
	assert.Equal(t, child.logLevel, "debug")
	assert.Equal(t, child.Env[envPassword], "secret")
	assert.Equal(t, child.Env["HOME"], "/root")

	// After switching to another Redis, only its URL is passed on.
	parent.UseRedis("redis://c")
	child = read(parent.Environment())
	if want := (redisFlags{urls: redisURLs{"redis://c"}}); !reflect.DeepEqual(child.redis, want) {
		t.Errorf("got flags %+v, want %+v", child.redis, want)
	}
	assert.Equal(t, child.Prefix, lockkeeper.DefaultPrefix)
	assert.Equal(t, child.Env[envPassword], "")
}

func TestURLOptionsApplyToMultiServerClients(t *testing.T) {
	s := connectTo(t, "rediss-sentinel://me:secret@a/main/4?client_name=me&protocol=2&read_timeout=7s&write_timeout=8s"+
		"&pool_size=5&pool_fifo=true&pool_timeout=9s&max_idle_conns=3&max_active_conns=6"+
		"&conn_max_idle_time=10s&conn_max_lifetime=11s&conn_max_lifetime_jitter=1s")
	one, several := reflect.ValueOf(*s.server), reflect.ValueOf(*s.universalOptions())

	compared := 0
	for _, field := range reflect.VisibleFields(one.Type()) {
		if value := one.FieldByIndex(field.Index); !value.IsZero() && several.FieldByName(field.Name).IsValid() {
			compared++
			if got := several.FieldByName(field.Name).Interface(); !reflect.DeepEqual(got, value.Interface()) {
				t.Errorf("%s: got %v, want %v", field.Name, got, value)
			}
		}
	}
	assert.GreaterOrEqual(t, compared, 15, "options compared")
}

func TestTimeoutAdviceNamesSettingOfTheBinary(t *testing.T) {
	const sentinel = "redis-sentinel://a/main"
	const lowerTimeout = "lower read_timeout in the Redis URL to 1s"
	for _, tt := range []struct {
		name, url, want string
		ttl             time.Duration
	}{
		{name: "defaults", url: sentinel, ttl: 10 * time.Second},
		{name: "shorter TTL", url: sentinel, ttl: 5 * time.Second},
		{name: "TTL too short", url: sentinel, ttl: 2 * time.Second, want: "give the locks a longer TTL"},
		{name: "long timeout", url: sentinel + "?read_timeout=20s", ttl: 10 * time.Second, want: lowerTimeout},
		{name: "no timeout", url: sentinel + "?read_timeout=0", ttl: 10 * time.Second, want: lowerTimeout},
		{name: "standalone", url: "redis://a?read_timeout=20s", ttl: 10 * time.Second},
	} {
		t.Run(tt.name, func(t *testing.T) {
			assert.Equal(t, connectTo(t, tt.url).Conn.TimeoutAdvice(tt.ttl), tt.want)
		})
	}
}
