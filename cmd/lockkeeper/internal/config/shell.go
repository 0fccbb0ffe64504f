package config

import (
	"regexp"
	"strings"
)

var (
	// opaqueText matches an escaped character, a quoted string or a comment.
	opaqueText = regexp.MustCompile(`(?s)\\.|'[^']*'|"(?:\\.|[^"\\])*"|(?:^|[ \t]|\n)#[^\n]*`)

	// continuation matches an operator after which a command continues on the next line.
	continuation = regexp.MustCompile(`(?:&&|\|)\s+`)

	// errexitChoice matches a set command that turns -e on or off.
	errexitChoice = regexp.MustCompile(`(?m)(?:^|[;&(])\s*set(?:[ \t]+[-+\w]+)*[ \t]+(?:[-+][a-zA-Z]*e[a-zA-Z]*|errexit)\b`)
)

// needsErrexitChoice reports whether a script has commands on several lines, but doesn't say whether a failure stops it.
// Neither default is safe: without -e, a failed dump counts as a success, and with it, cleanup lines are skipped.
func needsErrexitChoice(script string) bool {
	outline := opaqueText.ReplaceAllStringFunc(script, maskText)
	commands := strings.TrimSpace(continuation.ReplaceAllString(outline, " "))
	return strings.Contains(commands, "\n") && !errexitChoice.MatchString(outline)
}

// maskText replaces a match of opaqueText with a plain word, or with a space if the shell ignores it.
func maskText(text string) string {
	if text == "\\\n" || strings.HasPrefix(strings.TrimSpace(text), "#") {
		return " "
	}

	return "_"
}
