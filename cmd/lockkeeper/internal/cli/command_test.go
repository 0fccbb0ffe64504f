package cli

import (
	"io"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

const requirePassword = "LOCKKEEPER_REDIS_PASSWORD=${LOCKKEEPER_REDIS_PASSWORD:?} "

func appWithFlags(t *testing.T, env, flags string) *App {
	t.Helper()
	a := NewApp(nil, io.Discard, nil, strings.Fields(env))
	root := Program{}.rootCommand(a)
	root.SetArgs(strings.Fields("version " + flags))
	require.NoError(t, root.Execute())
	return a
}

func TestCommandLineKeepsConnectionAndOmitsPassword(t *testing.T) {
	for _, tt := range []struct{ env, flags, want string }{
		{"", "", "lockkeeper ls"},
		{"LOCKKEEPER_REDIS=redis://db LOCKKEEPER_PREFIX=x:", "", "lockkeeper ls --redis redis://db --prefix x:"},
		{"LOCKKEEPER_REDIS=redis://:secret@db", "", "LOCKKEEPER_REDIS=${LOCKKEEPER_REDIS:?} lockkeeper ls --redis redis://db"},
		{"LOCKKEEPER_REDIS=redis://db LOCKKEEPER_REDIS_PASSWORD=secret", "", requirePassword + "lockkeeper ls --redis redis://db"},
		{"LOCKKEEPER_PREFIX=x:", "--prefix lockkeeper:", "lockkeeper ls --prefix lockkeeper:"},
		{"", "--redis redis://db:1/2 --prefix=", "lockkeeper ls --redis redis://db:1/2 --prefix ''"},
		{"", "--redis rediss://db?protocol=2 --redis-ca-file ca.pem", "lockkeeper ls --redis 'rediss://db?protocol=2' --redis-ca-file ca.pem"},
		{"", "--redis redis://:secret@db", requirePassword + "lockkeeper ls --redis redis://db"},
		{"", "--redis redis-cluster://me:sec@ret@a:1,b", requirePassword + "lockkeeper ls --redis redis-cluster://me@a:1,b"},
		{"", "--redis unix://me:secret@/run/redis@1.sock", requirePassword + "lockkeeper ls --redis unix://me@/run/redis@1.sock"},
		{"LOCKKEEPER_REDIS_PASSWORD=secret", "--redis redis://me@db", requirePassword + "lockkeeper ls --redis redis://me@db"},
		{"", "--redis redis://me:secret@db --redis-password-file pw", "lockkeeper ls --redis redis://me@db --redis-password-file pw"},
		{"", "--redis redis://secret@db", "lockkeeper ls --redis redis://db"},
		{"", "--redis redis://:1#secret@db", "lockkeeper ls --redis URL"},
		{"", "--redis redis://db?password=secret", "lockkeeper ls --redis URL"},
	} {
		assert.Equal(t, appWithFlags(t, tt.env, tt.flags).CommandLine("ls"), tt.want, tt.env, tt.flags)
	}
}

func TestPasswordIsInheritedOnlyForTheSameURL(t *testing.T) {
	const inherited = "rediss://me:secret@db"
	for _, tt := range []struct{ env, url, want string }{
		{"", "rediss://me@db", inherited},
		{"", "rediss://me@other", "rediss://me@other"},
		{"", "rediss://you@db", "rediss://you@db"},
		{"", "redis://me@db", "redis://me@db"},
		{"LOCKKEEPER_REDIS_PASSWORD=new", "rediss://me@db", "rediss://me@db"},
	} {
		a := appWithFlags(t, "LOCKKEEPER_REDIS="+inherited+" "+tt.env, "--redis "+tt.url)
		assert.Equal(t, a.redis.urls[0], tt.want, tt.env, tt.url)
	}
}

func TestStandaloneCommandsIncludeEnvironment(t *testing.T) {
	a := appWithFlags(t, "LOCKKEEPER_REDIS=redis://:secret@db LOCKKEEPER_PREFIX=x:", "")
	want := requirePassword + "lockkeeper ls --redis redis://db --prefix x:"
	assert.Equal(t, a.StandaloneCommands().Line("ls"), want)
}
