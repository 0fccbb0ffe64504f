package text

import (
	"regexp"
	"strings"
)

// Hidden replaces text that may be a password.
const Hidden = "***"

// passwordForms are the contexts that identify a password. Each pattern's group is the password.
var passwordForms = []struct {
	marker  string // part of every match, and much cheaper to search for
	pattern *regexp.Regexp
}{
	// scheme://user:password@
	{"@", regexp.MustCompile(`:/+[^\s:/\[]*:(\S+)@`)},
	// user:password@host:port, @host/database or @tcp(host), but not a Redis key that ends with an email address
	{"@", regexp.MustCompile(`:([^\s/]+)@(?:\w+\(|[\w.-]+(?::\d|/))`)},
	// NAME=password, in a variable or connection string. A value in double quotes matches only within quoted input.
	{"=", regexp.MustCompile(`(?:(?i:password|passwd|pwd) ?|_PASS|_AUTH|_KEY|SECRET|TOKEN)= ?('[^'\n]*'|\\".*?\\"|(?:\\.|[^\s"])+)`)},
	// mysql -ppassword
	{" -p", regexp.MustCompile(`\b(?:mysql|mariadb)[\w-]* (?:[^"\n]*? )??-p((?:\\.|[^\s"])+)`)},
}

// HidePasswords masks the recognizable passwords in an error message that may quote mistyped input. It keeps the
// placeholders PASSWORD and ${NAME}, which hints use. Code that expects a password in its input must not quote that
// input at all.
func HidePasswords(message string) string {
	for _, form := range passwordForms {
		if !strings.Contains(message, form.marker) {
			continue
		}

		message = form.pattern.ReplaceAllStringFunc(message, func(match string) string {
			bounds := form.pattern.FindStringSubmatchIndex(match)
			start, end := bounds[2], bounds[3]
			if value := match[start:end]; value == "PASSWORD" || strings.HasPrefix(value, "${") {
				return match
			}

			return match[:start] + Hidden + match[end:]
		})
	}

	return message
}
