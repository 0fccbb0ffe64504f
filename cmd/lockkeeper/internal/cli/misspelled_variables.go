package cli

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/internal/setting"
)

// A misspelled server variable is dangerous, because the program then works, but with another server. A correct setup
// must get no warning, though: cron mails whatever a job prints.

var (
	// addressSuffix matches what other programs append to the name of a server's variable.
	addressSuffix = regexp.MustCompile(`_(?:UR[IL]|DSN|ADDR|ADDRESS|ENDPOINT|SERVER|HOST|HOSTNAME|PORT)S?$`)

	// defaultRedisPart matches the default Redis URL, or only its host or port.
	defaultRedisPart = regexp.MustCompile(`^(?:redis://)?(?:127\.0\.0\.1|localhost)?(?::?6379)?(?:/0?)?$`)
)

// warnOfMisspelledRedis warns of the variables that seem meant to replace the default Redis URL.
func (a *App) warnOfMisspelledRedis() {
	for _, name := range a.findMisspellings(envRedis) {
		if !defaultRedisPart.MatchString(a.Env[name]) {
			a.warnOfIgnoredVariable(name, envRedis)
		}
	}
}

// WarnOfMisspelledDatabase warns of the variables that seem meant to replace a config file's database URL. It ignores
// a mere host or port, from which a script may have built that URL.
func (a *App) WarnOfMisspelledDatabase(fileURL string) {
	for _, name := range a.findMisspellings(EnvDatabase) {
		value := a.Env[name]
		isURL := strings.Contains(value, "://") || strings.HasPrefix(value, "sqlite:")
		if isURL && value != fileURL {
			a.warnOfIgnoredVariable(name, EnvDatabase)
		}
	}
}

// findMisspellings returns the non-empty variables whose names look like guesses at the unset variable want.
func (a *App) findMisspellings(want string) []string {
	var names []string
	for _, name := range slices.Sorted(maps.Keys(a.Env)) {
		value := a.Env[name]
		isServiceLink := strings.HasSuffix(name, "_PORT") && strings.Contains(value, "://") // from Kubernetes or Docker
		if value == "" || isServiceLink {
			continue
		}

		stem := addressSuffix.ReplaceAllString(strings.ToUpper(name), "")
		if program, isAbbreviated := strings.CutSuffix(stem, "_DB"); isAbbreviated {
			stem = program + "_DATABASE"
		}

		if setting.Similar(stem, []string{want}) != "" {
			names = append(names, name)
		}
	}

	return names
}

// warnOfIgnoredVariable omits the value, which may contain a password.
func (a *App) warnOfIgnoredVariable(name, want string) {
	a.Log.Warn("ignoring an unknown environment variable", "variable", name, "advice", "put the URL in "+want)
}
