package cli

import (
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// urlPlaceholder replaces a malformed Redis URL, any part of which could be a password.
const urlPlaceholder = "URL"

// CommandLine is shorthand for a.Commands().Line(args...).
func (a *App) CommandLine(args ...string) string { return a.Commands().Line(args...) }

// Commands returns the builder for commands that will be pasted into the shell that started this process. They
// repeat a Redis URL or prefix from the environment, because a variable may have been set for one command only.
func (a *App) Commands() text.CommandBuilder {
	b := a.StandaloneCommands()
	i := slices.Index(b.PasswordVariables, envPassword)
	if i >= 0 && a.Env[envPassword] == "" && a.redis.urls[0] == a.Env[envRedis] {
		b.PasswordVariables[i] = envRedis // see inheritPassword
	}

	return b
}

// inheritPassword uses the URL in LOCKKEEPER_REDIS if --redis is the same URL without its password, as it is in a
// suggested command.
func (a *App) inheritPassword() {
	if len(a.redis.urls) != 1 || a.Env[envPassword] != "" || a.redis.passwordFile != "" {
		return
	}

	inherited := a.Env[envRedis]
	if inherited != "" && a.redis.urls[0] == stripCredentials(inherited, true) {
		a.redis.urls[0] = inherited
	}
}

// StandaloneCommands returns the builder for readers who don't share this process's environment, such as dashboard users.
func (a *App) StandaloneCommands() text.CommandBuilder {
	var b text.CommandBuilder
	if len(a.redis.urls) > 0 {
		b.RedisURL, b.PasswordVariables = a.printableURL()
	}

	for _, flag := range a.redis.exceptURL() {
		if flag.value != "" {
			b.Flags = append(b.Flags, "--"+flag.name, flag.value)
		}
	}

	if _, isSet := a.Env[envPrefix]; isSet || a.Prefix != lockkeeper.DefaultPrefix {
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
