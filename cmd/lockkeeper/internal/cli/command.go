package cli

import (
	"strings"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// urlPlaceholder replaces a malformed Redis URL, any part of which could be a password.
const urlPlaceholder = "URL"

// CommandLine is shorthand for a.Commands().Line(args...).
func (a *App) CommandLine(args ...string) string { return a.Commands().Line(args...) }

// Commands returns the builder for commands that will be pasted into the shell that started this process. It omits
// a Redis URL or prefix that the environment already supplies.
func (a *App) Commands() text.CommandBuilder {
	inheritedPrefix, ok := a.Env[envPrefix]
	if !ok {
		inheritedPrefix = lockkeeper.DefaultPrefix
	}
	return a.commandBuilder(a.RedisFlag, inheritedPrefix)
}

// StandaloneCommands returns the builder for readers who don't share this process's environment, such as dashboard users.
func (a *App) StandaloneCommands() text.CommandBuilder {
	return a.commandBuilder(len(a.redis.urls) > 0, lockkeeper.DefaultPrefix)
}

func (a *App) commandBuilder(includeURL bool, inheritedPrefix string) text.CommandBuilder {
	var b text.CommandBuilder
	if includeURL {
		b.RedisURL, b.PasswordVariables = a.printableURL()
	}
	for _, flag := range a.redis.besidesURL() {
		if flag.value != "" {
			b.Flags = append(b.Flags, "--"+flag.name, flag.value)
		}
	}
	if a.Prefix != inheritedPrefix {
		b.Flags = append(b.Flags, "--prefix", a.Prefix)
	}
	return b
}

// printableURL returns the Redis URL without its password, and the variables that must supply passwords instead.
func (a *App) printableURL() (url string, variables []string) {
	t, err := parseRedis(a.redis.urls)
	if err != nil {
		return urlPlaceholder, nil
	}
	hasPassword := t.server.Password != "" || a.Env[envPassword] != ""
	hasPasswordFile := a.redis.passwordFile != ""
	if hasPassword && !hasPasswordFile {
		variables = append(variables, envPassword)
	}
	if t.topology == Sentinel && a.Env[envSentinelPassword] != "" && a.redis.sentinelPasswordFile == "" {
		variables = append(variables, envSentinelPassword)
	}
	// Without a password, the user name is never sent to Redis, and may be a misplaced password.
	return stripCredentials(a.redis.urls[0], hasPassword || hasPasswordFile), variables
}

// stripCredentials removes the password, and optionally the user name, from a Redis URL. It doesn't use net/url,
// which rejects some lists of hosts.
func stripCredentials(url string, keepUser bool) string {
	scheme, rest, _ := strings.Cut(url, "://")
	authority := rest
	if end := strings.IndexAny(rest, "/?#"); end >= 0 {
		authority = rest[:end]
	}
	at := strings.LastIndexByte(authority, '@')
	address := rest[at+1:]
	if scheme != "unix" && strings.Contains(address, "@") { // possibly an unescaped password
		return urlPlaceholder
	}
	user, _, _ := strings.Cut(authority[:max(at, 0)], ":")
	if user == "" || !keepUser {
		return scheme + "://" + address
	}
	return scheme + "://" + user + "@" + address
}
