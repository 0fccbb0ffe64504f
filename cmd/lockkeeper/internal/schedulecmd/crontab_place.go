package schedulecmd

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/config"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/textfile"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// cronFiles are patterns of the files that cron runs. The first two have a user before each command. The
// others are the spools of Debian, Red Hat, SUSE, Alpine, the BSDs and macOS, where a file is named after its user.
var cronFiles = []string{
	"/etc/crontab", "/etc/cron.d/*",
	"/var/spool/cron/crontabs/*", "/var/spool/cron/*", "/var/spool/cron/tabs/*", "/etc/crontabs/*", "/var/cron/tabs/*", "/var/at/tabs/*",
}

// ignoredByCron fits the names of files that neither Debian's cron nor cronie reads.
var ignoredByCron = regexp.MustCompile(`^[.#]|~$|\.rpm(save|orig|new)$`)

// isCronFile reports whether a path fits one of some patterns, and cron reads a file of that name.
func isCronFile(patterns []string, path string) bool {
	return !ignoredByCron.MatchString(filepath.Base(path)) && slices.ContainsFunc(patterns, func(pattern string) bool {
		fits, _ := filepath.Match(pattern, path) // the patterns are valid
		return fits
	})
}

func hasUserColumn(path string) bool { return isCronFile(cronFiles[:2], path) }

// placeCrontab sets the options that follow from the place of a crontab, as cron itself does.
func placeCrontab(o *config.Crontab, path string) {
	dir, base := filepath.Dir(path), filepath.Base(path)
	if o.Name == "" {
		o.Name = strings.TrimSuffix(base, filepath.Ext(base))
	}

	switch dir {
	case "/etc/cron.d":
		o.HasUsers = true
	case "/etc":
		o.HasUsers = o.HasUsers || base == "crontab"
	case "/var/spool/cron", "/var/spool/cron/crontabs":
		o.User = base
	}
}

// findInCron returns a file from which cron runs the commands of a crontab, or "". That is the crontab itself,
// perhaps through a link in either direction, or else a file that has one of its lines. path is "" for
// standard input. Files that this process may not read are found only by their place.
func findInCron(patterns []string, path string, content []byte) (file string, isSame bool) {
	target, _ := filepath.EvalSymlinks(path) // a pipe has none
	for _, place := range []string{path, target} {
		if isCronFile(patterns, place) {
			return place, true
		}
	}

	own, _ := os.Stat(path) // nil is the same as no file
	lines := make(map[string]bool)
	for _, line := range config.CommandLines(content) {
		lines[line] = true
	}

	for _, pattern := range patterns {
		others, _ := filepath.Glob(pattern) // the patterns are valid
		for _, other := range others {
			info, err := os.Stat(other)
			if err != nil || !info.Mode().IsRegular() || !isCronFile(patterns, other) {
				continue
			}

			if os.SameFile(own, info) {
				return other, true
			}

			theirs, _ := textfile.ReadAnyEncoding(other) // an unreadable file has no lines
			if file == "" && slices.ContainsFunc(config.CommandLines(theirs), func(line string) bool { return lines[line] }) {
				file = other
			}
		}
	}

	return file, false
}

// cronWarning says that cron runs the commands of a crontab too, and how to end that without changing the
// names of the schedule and its jobs.
func cronWarning(s *config.Schedule, isSame bool) string {
	o := s.Crontab
	warning := fmt.Sprintf("%s: cron also runs %s, on each machine and without a lock, so jobs run twice", s.File, o.CronFile)
	if filepath.Dir(o.CronFile) == "/etc/cron.d" && strings.Contains(filepath.Base(o.CronFile), ".") {
		warning += " (under cronie; Debian's cron skips a name with a dot)"
	}

	if !isSame {
		return warning + ". That file has lines of this crontab: remove them there"
	}

	moved := "/etc/lockkeeper/" + s.Name + ".crontab"
	flags := "--" + crontabFlag + " " + text.ShellWord(moved)
	if o.HasUsers {
		flags += " --" + crontabUsersFlag
	}

	if _, err := os.Readlink(o.CronFile); err == nil {
		warning += fmt.Sprintf(". Remove that link, keep the file as %s, and use %s", moved, flags)
	} else {
		warning += fmt.Sprintf(". Move the file to %s, and use %s", moved, flags)
	}

	if !hasUserColumn(o.CronFile) {
		warning += ". Then run lockkeeper as the user " + filepath.Base(o.CronFile) + ", since the new place names no user"
	}

	return warning
}
