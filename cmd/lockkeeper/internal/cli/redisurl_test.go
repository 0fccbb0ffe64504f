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

// TestURLs: URLs in the forms of other clients name the same servers. Sources:
// https://redis.io/docs/latest/develop/clients/connection-urls/,
// https://github.com/lettuce-io/lettuce-core/wiki/Redis-URI-and-connection-details,
// https://pypi.org/project/Redis-Sentinel-Url, https://www.npmjs.com/package/redis-url-plus,
// https://valkey-py.readthedocs.io/en/latest/connections.html.
func TestURLs(t *testing.T) {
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
		target, err := parseRedis([]string{url})
		if err != nil {
			t.Errorf("%s: %v", url, err)
			continue
		}
		assert.Equal(t, target.String(), want, url)
		if strings.Contains(url, "me:") && (target.server.Username != "me" || !strings.HasPrefix(target.server.Password, "se")) {
			t.Errorf("%s: user %q, password %q", url, target.server.Username, target.server.Password)
		}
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
		target, err := parseRedis([]string{url})
		if err == nil || !strings.Contains(err.Error(), "Percent-encode") || strings.Contains(err.Error(), "4711") {
			t.Errorf("%s: got %v and error %v, want advice to encode the password, without any part of it", url, target, err)
		}
	}
}

// TestSecrets: a line break at the end of a password is not part of it, wherever it comes from.
func TestSecrets(t *testing.T) {
	file := filepath.Join(t.TempDir(), "password")
	require.NoError(t, os.WriteFile(file, []byte("from a file\r\n"), 0o600))
	for _, tt := range []struct{ url, file, want string }{
		{"redis-sentinel://a/main", "", "from the environment"},
		{"redis-sentinel://:url@a/main", "", "url"},
		{"redis-cluster://:url@a", file, "from a file"},
	} {
		a := NewApp(nil, nil, nil, []string{envPassword + "=from the environment\n", envSentinelPassword + "=of the Sentinels\n"})
		a.redis.urls, a.redis.passwordFile = redisURLs{tt.url}, tt.file
		s, err := a.Connect()
		require.NoError(t, err)
		_, sentinelPassword := s.sentinelLogin.credentials()
		assert.Equal(t, s.server.Password, tt.want)
		assert.Equal(t, sentinelPassword, "of the Sentinels")
		s.Close()
	}
	url := NewApp(nil, nil, nil, []string{envRedis + "=redis://:url@h\n"}).Env[envRedis]
	assert.Equal(t, url, "redis://:url@h")
}

// TestEnvironment: another process has the same global flags, or only the URL of another Redis.
func TestEnvironment(t *testing.T) {
	read := func(environ []string, args ...string) *App {
		a := NewApp(nil, io.Discard, io.Discard, environ)
		c := &cobra.Command{Use: "lockkeeper"}
		a.addGlobalFlags(c.PersistentFlags())
		require.NoError(t, errors.Join(c.ParseFlags(args), a.setUp(c, nil)))
		return a
	}
	a := read([]string{envPassword + "=secret", "LOCKKEEPER_REDIS_KEY_FILE=k", "LOCKKEEPER_REDIS_CERT_FILE=c", "HOME=/root", envLogLevel + "=wrong"},
		"--redis", "rediss-sentinel://:url@a,b/main", "--redis-ca-file", "ca", "--redis-key-file", "", "--redis-sentinel-user", "me", "--prefix", "", "--log-level", "debug")
	other := read(a.Environment())
	if !reflect.DeepEqual(other.redis, a.redis) || other.Prefix != "" || other.logLevel != "debug" || other.Env[envPassword] != "secret" || other.Env["HOME"] != "/root" {
		t.Errorf("%+v becomes %+v", a, other)
	}
	a.UseRedis("redis://c")
	other = read(a.Environment())
	if want := (redisFlags{urls: redisURLs{"redis://c"}}); !reflect.DeepEqual(other.redis, want) || other.Prefix != lockkeeper.DefaultPrefix || other.Env[envPassword] != "" {
		t.Errorf("with another URL: %+v", other)
	}
}

// TestNoOptionIsLost: options after the ? of a URL apply to each of several servers.
func TestNoOptionIsLost(t *testing.T) {
	a := NewApp(nil, nil, nil, nil)
	a.redis.urls = redisURLs{"rediss-sentinel://me:secret@a/main/4?client_name=me&protocol=2&read_timeout=7s&write_timeout=8s&pool_size=5" +
		"&pool_fifo=true&pool_timeout=9s&max_idle_conns=3&max_active_conns=6&conn_max_idle_time=10s&conn_max_lifetime=11s&conn_max_lifetime_jitter=1s"}
	s, err := a.Connect()
	require.NoError(t, err)
	defer s.Close()
	one, several := reflect.ValueOf(*s.server), reflect.ValueOf(*s.universalOptions())
	compared := 0
	for _, field := range reflect.VisibleFields(one.Type()) {
		if value := one.FieldByIndex(field.Index); !value.IsZero() && several.FieldByName(field.Name).IsValid() {
			compared++
			if got := several.FieldByName(field.Name).Interface(); !reflect.DeepEqual(got, value.Interface()) {
				t.Errorf("%s: %v becomes %v", field.Name, value, got)
			}
		}
	}
	if compared < 15 {
		t.Errorf("only %d options were compared", compared)
	}
}

// TestTimeoutAdvice: the advice names a setting that a user of the binary can change.
func TestTimeoutAdvice(t *testing.T) {
	for _, tt := range []struct {
		url  string
		ttl  time.Duration
		want string
	}{
		{"redis-sentinel://a/main", 10 * time.Second, ""},
		{"redis-sentinel://a/main", 5 * time.Second, ""},
		{"redis-sentinel://a/main", 2 * time.Second, "give the locks a longer TTL"},
		{"redis-sentinel://a/main?read_timeout=20s", 10 * time.Second, "lower read_timeout in the Redis URL to 1s"},
		{"redis-sentinel://a/main?read_timeout=0", 10 * time.Second, "lower read_timeout in the Redis URL to 1s"},
		{"redis://a?read_timeout=20s", 10 * time.Second, ""},
	} {
		a := NewApp(nil, nil, nil, nil)
		a.redis.urls = redisURLs{tt.url}
		s, err := a.Connect()
		require.NoError(t, err)
		assert.Equal(t, s.Conn.TimeoutAdvice(tt.ttl), tt.want, tt.url, tt.ttl)
		s.Close()
	}
}
