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
	root := Program{}.rootCommand(a, strings.Fields("version "+flags))
	require.NoError(t, root.Execute())
	return a
}

func TestCommandLineKeepsConnectionAndOmitsPassword(t *testing.T) {
	for _, tt := range []struct{ env, flags, want string }{
		{want: "lockkeeper ls"},
		{env: "LOCKKEEPER_REDIS=redis://db LOCKKEEPER_PREFIX=x:", want: "lockkeeper ls --redis redis://db --prefix x:"},
		{env: "LOCKKEEPER_REDIS=redis://:secret@db",
			want: "LOCKKEEPER_REDIS=${LOCKKEEPER_REDIS:?} lockkeeper ls --redis redis://db"},
		{env: "LOCKKEEPER_REDIS=redis://db LOCKKEEPER_REDIS_PASSWORD=secret",
			want: requirePassword + "lockkeeper ls --redis redis://db"},
		{env: "LOCKKEEPER_PREFIX=x:", flags: "--prefix lockkeeper:", want: "lockkeeper ls --prefix lockkeeper:"},
		{flags: "--redis redis://db:1/2 --prefix=", want: "lockkeeper ls --redis redis://db:1/2 --prefix ''"},
		{flags: "--redis rediss://db?protocol=2 --redis-ca-file ca.pem",
			want: "lockkeeper ls --redis 'rediss://db?protocol=2' --redis-ca-file ca.pem"},
		{flags: "--redis redis://:secret@db", want: requirePassword + "lockkeeper ls --redis redis://db"},
		{flags: "--redis redis-cluster://me:sec@ret@a:1,b",
			want: requirePassword + "lockkeeper ls --redis redis-cluster://me@a:1,b"},
		{flags: "--redis unix://me:secret@/run/redis@1.sock",
			want: requirePassword + "lockkeeper ls --redis unix://me@/run/redis@1.sock"},
		{env: "LOCKKEEPER_REDIS_PASSWORD=secret", flags: "--redis redis://me@db",
			want: requirePassword + "lockkeeper ls --redis redis://me@db"},
		{flags: "--redis redis://me:secret@db --redis-password-file pw",
			want: "lockkeeper ls --redis redis://me@db --redis-password-file pw"},
		{flags: "--redis redis://secret@db", want: "lockkeeper ls --redis redis://db"},
		{flags: "--redis redis://:1#secret@db", want: "lockkeeper ls --redis URL"},
		{flags: "--redis redis://db?password=secret", want: "lockkeeper ls --redis URL"},
	} {
		t.Run(strings.TrimSpace(tt.env+" "+tt.flags), func(t *testing.T) {
			assert.Equal(t, appWithFlags(t, tt.env, tt.flags).CommandLine("ls"), tt.want)
		})
	}
}

func TestPasswordIsInheritedOnlyForTheSameURL(t *testing.T) {
	const inherited = "rediss://me:secret@db"
	for name, tt := range map[string]struct{ env, url, want string }{
		"same URL":          {url: "rediss://me@db", want: inherited},
		"other host":        {url: "rediss://me@other", want: "rediss://me@other"},
		"other user":        {url: "rediss://you@db", want: "rediss://you@db"},
		"without TLS":       {url: "redis://me@db", want: "redis://me@db"},
		"explicit password": {env: "LOCKKEEPER_REDIS_PASSWORD=new", url: "rediss://me@db", want: "rediss://me@db"},
	} {
		t.Run(name, func(t *testing.T) {
			a := appWithFlags(t, "LOCKKEEPER_REDIS="+inherited+" "+tt.env, "--redis "+tt.url)
			assert.Equal(t, a.redis.urls[0], tt.want)
		})
	}
}

func TestStandaloneCommandsIncludeEnvironment(t *testing.T) {
	a := appWithFlags(t, "LOCKKEEPER_REDIS=redis://:secret@db LOCKKEEPER_PREFIX=x:", "")
	want := requirePassword + "lockkeeper ls --redis redis://db --prefix x:"
	assert.Equal(t, a.StandaloneCommands().Line("ls"), want)
}
