package schedulecmd

import (
	"regexp"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/config"
)

// findHiddenFailure points out a shell script that continues after a failed command, or returns nil. That may be
// intended. Crontab entries are exempt, because they behave as they did under cron, and an edit creates a new job.
func findHiddenFailure(j *config.Command) *Finding {
	isShell := j.Line == nil && len(j.Args) == 3 && j.Args[0] == "sh" && j.Args[1] == "-c"
	if !isShell || !hidesFailure(splitScript(j.Args[2])) {
		return nil
	}

	return &Finding{
		Problem:     "the shell block has several commands",
		Consequence: "the run fails only if the last one does",
		Remedy:      `to stop at the first failure, begin it with "set -e"`,
	}
}

// These match one result of splitScript.
var (
	setsErrexit = regexp.MustCompile(`\bset\s(?:.*\s)?(?:-[a-zA-Z]*e[a-zA-Z]*|-[a-zA-Z]*o\s+errexit)(?:\s|$)`)

	// blockStart and blockEnd match the syntax around the commands of a compound command or a function.
	blockStart = regexp.MustCompile(`^(?:(?:then|else|do|\w*\s*\{)(?:\s+|$))+`)
	blockEnd   = regexp.MustCompile(`^(?:fi|done|esac|\})(?:\s|$)`)

	// usesStatus matches a command that examines the previous exit code, or deliberately replaces it.
	usesStatus = regexp.MustCompile(`\$\?|^exit\b`)

	// needsNoCheck matches a condition, a command that handles its failure or runs in the background, and one that
	// only changes the shell's state.
	needsNoCheck = regexp.MustCompile(`^(?:if|elif|while|until|for|case|set|export|unset|umask|trap)\s|` +
		`\|\||\bexit\b|&$|^(?:\w+=[^\s` + "`" + `]*\s*)+$`)
)

// hidesFailure reports whether a script runs a command regardless of whether the one before it has failed.
func hidesFailure(commands []string) bool {
	if slices.ContainsFunc(commands, setsErrexit.MatchString) {
		return false
	}

	isUnchecked := false
	for _, command := range commands {
		keyword := strings.Fields(command)[0]
		if keyword == "else" || keyword == "elif" { // the previous command is in another branch
			isUnchecked = false
		}

		command = blockStart.ReplaceAllString(command, "")
		if command == "" || blockEnd.MatchString(command) {
			continue
		}

		if isUnchecked && !usesStatus.MatchString(command) {
			return true
		}

		isUnchecked = !needsNoCheck.MatchString(command)
	}

	return false
}

var (
	// opaqueText matches an escaped character, a quoted string or a comment.
	opaqueText = regexp.MustCompile(`(?s)\\.|'[^']*'|"(?:\\.|[^"\\])*"|` + "`[^`]*`" + `|(?:^|\s)#[^\n]*`)

	innermostParens = regexp.MustCompile(`\$?\([^()]*\)`)
	continuedList   = regexp.MustCompile(`(&&|\|)\s+`)
	hereDocument    = regexp.MustCompile(`(?:^|[^<])<<-?\s*['"\\]?([\w-]+)`)
)

// splitScript returns the outline of a script: its commands, with quoted text and parentheses masked. The branches of
// a case statement are separated by "else". It approximates the shell's grammar, which is enough for a note.
func splitScript(script string) (commands []string) {
	script = opaqueText.ReplaceAllStringFunc(dropHereDocuments(script), maskText)
	for innermostParens.MatchString(script) {
		script = innermostParens.ReplaceAllStringFunc(script, maskText)
	}

	script = continuedList.ReplaceAllString(script, "$1 ")
	script = strings.NewReplacer(";;", "\nelse\n", ";", "\n").Replace(script)
	for line := range strings.Lines(script) {
		if command := strings.TrimSpace(line); command != "" {
			commands = append(commands, command)
		}
	}

	return commands
}

// maskText replaces a match of opaqueText or innermostParens with all that matters about it. A single backtick stands
// for a command substitution.
func maskText(text string) string {
	switch {
	case text == "\\\n", strings.HasPrefix(strings.TrimSpace(text), "#"):
		return " "
	case text[0] == '\'':
		return "_"
	case strings.Contains(text, "$?"):
		return "$?"
	case strings.Contains(text, "$("), strings.Contains(text, "`"):
		return "`"
	}

	return "_"
}

// dropHereDocuments removes the text of each here-document, including its closing delimiter.
func dropHereDocuments(script string) string {
	lines := strings.Split(script, "\n")
	for i := 0; i < len(lines); i++ {
		match := hereDocument.FindStringSubmatch(lines[i])
		if match == nil {
			continue
		}

		length := 1 + slices.IndexFunc(lines[i+1:], func(line string) bool { return strings.TrimSpace(line) == match[1] })
		lines = slices.Delete(lines, i+1, i+1+length) // nothing if the delimiter is missing, as for a shift operator
	}

	return strings.Join(lines, "\n")
}
