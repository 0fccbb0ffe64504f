package schedulecmd

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/config"
)

var (
	// expansion matches ${name}, $(command) and $NAME. It skips $name, which is more often part of a password or query.
	expansion = regexp.MustCompile(`\$\{[A-Za-z_][^}]*\}|\$\([A-Za-z_/].*\)|\$[A-Z][A-Z0-9_]+\b`)

	// passwordHash matches the common formats of password hashes, whose salt can look like a variable.
	passwordHash = regexp.MustCompile(`\$(?:\d\w*|[a-z][a-z0-9-]*)[$:]|^(?:scrypt\$|bcrypt)`)

	// interpreter matches a program that gives $ a meaning in its arguments.
	interpreter = regexp.MustCompile(`(?:^|/)(?:pwsh|powershell|ssh|su|[gmn]?awk|perl|jq|envsubst|make)(?:\.exe)?$`)

	// unixShell matches a program that does so only with shellCommandOption. A script file gets its arguments literally.
	unixShell          = regexp.MustCompile(`(?:^|/)(?:a|ba|da|k|z|t?c|fi)?sh(?:\.exe)?$`)
	shellCommandOption = regexp.MustCompile(`^-[A-Za-z]*c[A-Za-z]*$`)

	// scriptOption matches an option after which other programs expect a script, as in psql -c or node -e.
	scriptOption = regexp.MustCompile(`^(?:-[cer]|--command|--eval|--shell)$`)
)

// looksUnexpanded reports whether a value seems to be written for a shell.
func looksUnexpanded(value string) bool {
	return expansion.MatchString(value) && !passwordHash.MatchString(value)
}

// findLiteralVariables points out the settings of a job that only a shell would expand. It never quotes a value, which
// may be a secret.
func findLiteralVariables(j *config.Command) []Finding {
	if j.Line != nil { // a crontab entry behaves as it did under cron
		return nil
	}

	var findings []Finding
	for _, variable := range j.Env {
		if name, value, _ := strings.Cut(variable, "="); looksUnexpanded(value) {
			findings = append(findings, Finding{
				Problem: "the $ in env " + name + " is used literally",
				Remedy:  `to expand it, export ` + name + ` in "shell", or set it in the scheduler's environment`,
			})
		}
	}

	if i := indexOfUnexpanded(j.Args); i >= 0 {
		findings = append(findings, Finding{
			Problem: fmt.Sprintf("the $ in item %d of run is used literally", i+1),
			Remedy:  "to expand it, " + useShellForRun,
		})
	}

	if i := indexOfUnexpanded(j.OnFailure); i >= 0 {
		findings = append(findings, Finding{
			Problem: fmt.Sprintf("the $ in item %d of on_failure is used literally", i+1),
			Remedy:  "to expand it, " + useShellForHook,
		})
	}

	return findings
}

// indexOfUnexpanded returns the first argument with a variable that the command is unlikely to expand itself, or -1.
func indexOfUnexpanded(args []string) int {
	for i, arg := range args {
		// A single word after such an option isn't a script, as in docker run -e TOKEN=$TOKEN.
		isScript := i > 0 && scriptOption.MatchString(args[i-1]) && strings.ContainsAny(arg, " \n(")
		switch {
		case looksUnexpanded(arg) && !isScript:
			return i
		case interpreter.MatchString(arg):
			return -1
		case unixShell.MatchString(arg) && slices.ContainsFunc(args[i+1:], shellCommandOption.MatchString):
			return -1
		}
	}

	return -1
}
