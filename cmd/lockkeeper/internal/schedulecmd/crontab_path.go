package schedulecmd

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/config"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/textfile"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// cronFiles are glob patterns for the files that cron runs. The first two have a user column. The rest are the
// spool directories of Debian, Red Hat, SUSE, Alpine, the BSDs and macOS, where each file is named after its user.
var cronFiles = []string{
	"/etc/crontab", "/etc/cron.d/*",
	"/var/spool/cron/crontabs/*", "/var/spool/cron/*", "/var/spool/cron/tabs/*", "/etc/crontabs/*", "/var/cron/tabs/*", "/var/at/tabs/*",
}

// ignoredByCron matches file names that both Debian's cron and cronie skip.
var ignoredByCron = regexp.MustCompile(`^[.#]|~$|\.rpm(save|orig|new)$`)

// isCronFile reports whether path matches one of the patterns and is not ignored by cron.
func isCronFile(patterns []string, path string) bool {
	return !ignoredByCron.MatchString(filepath.Base(path)) && slices.ContainsFunc(patterns, func(pattern string) bool {
		matches, _ := filepath.Match(pattern, path) // the patterns are valid
		return matches
	})
}

func hasUserColumn(path string) bool { return isCronFile(cronFiles[:2], path) }

// isGenericName reports whether unrelated applications are likely to derive this schedule name from their crontabs.
func isGenericName(name string) bool { return name == "crontab" || name == "cron" || name == "root" }

// applyPathDefaults sets the options that a crontab's location implies, as cron does.
func applyPathDefaults(o *config.Crontab, path string) {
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

// findInCron returns the file from which cron runs a crontab's commands, or "". That is either the crontab itself,
// possibly through a link in either direction, or a file that shares an entry with it. path is "" for standard
// input. Unreadable files can only be detected by their location.
func findInCron(patterns []string, path string, content []byte) (file string, isSame bool) {
	target, _ := filepath.EvalSymlinks(path) // fails for a pipe
	for _, place := range []string{path, target} {
		if isCronFile(patterns, place) {
			return place, true
		}
	}

	own, _ := os.Stat(path) // nil on error, which matches no file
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
			if file == "" && len(sharedEntries(content, theirs)) > 0 {
				file = other
			}
		}
	}

	return file, false
}

// sharedEntries returns the lines that are the same job in two crontabs. It omits @reboot, which only cron runs.
func sharedEntries(ours, theirs []byte) (lines []string) {
	copies := make(map[string][]variables)
	for _, entry := range config.Entries(ours) {
		copies[entry.Line] = append(copies[entry.Line], entry.Variables)
	}

	for _, entry := range config.Entries(theirs) {
		isSameJob := func(own variables) bool {
			return !setsAnotherJob(own, entry.Variables) && !setsAnotherJob(entry.Variables, own)
		}
		if slices.ContainsFunc(copies[entry.Line], isSameJob) && !strings.HasPrefix(entry.Line, "@reboot") {
			lines = append(lines, entry.Line)
		}
	}

	return lines
}

// setsAnotherJob reports whether a variable in own makes a line a different job than it is with other, as APP_ENV does
// for staging and production. Variables that people add or drop when they migrate a crontab don't.
func setsAnotherJob(own, other variables) bool {
	for name, value := range own {
		otherValue, isSet := other[name]
		switch name {
		case "MAILTO", "MAILFROM", "CONTENT_TYPE", "CONTENT_TRANSFER_ENCODING", "RANDOM_DELAY", "SHELL":
		case "CRON_TZ", "TZ", "HOME", "PATH", "LANG": // the host has a default, which may be the same
			if isSet && value != otherValue {
				return true
			}
		default:
			if value != otherValue {
				return true
			}
		}
	}

	return false
}

// userCrontab is the config.Crontab.CronFile for entries that crontab -l lists.
const userCrontab = "the current user's crontab"

// crontabListTimeout limits crontab -l, which can hang on a user directory such as LDAP.
const crontabListTimeout = 3 * time.Second

// checkUserCrontab adds the warning of parseCrontab if a crontab shares an entry with the current user's, whose file
// only root can read. Entries that call lockkeeper run don't count, because they acquire a lock.
//
// It starts a program, so only commands that print the warning call it, and a reload doesn't.
func checkUserCrontab(ctx context.Context, s *config.Schedule, content []byte) {
	if s.Crontab == nil || s.Crontab.CronFile != "" {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, crontabListTimeout)
	defer cancel()

	list := exec.CommandContext(ctx, "crontab", "-l")
	list.WaitDelay = time.Second  // its children may keep the pipe open
	installed, _ := list.Output() // it fails without cron, or if the user has no crontab
	if unlocked := slices.DeleteFunc(sharedEntries(content, installed), nestedRun.MatchString); len(unlocked) > 0 {
		s.Crontab.CronFile = userCrontab
		s.Notes = slices.Insert(s.Notes, 0, cronWarning(s, false))
	}
}

// cronWarning warns that cron also runs the crontab's commands, and explains how to fix that without renaming the
// schedule or its jobs.
func cronWarning(s *config.Schedule, isSame bool) string {
	o := s.Crontab
	warning := fmt.Sprintf("%s: cron also runs %s, on each host and without a lock, so jobs run twice", s.File, o.CronFile)
	if filepath.Dir(o.CronFile) == "/etc/cron.d" && strings.Contains(filepath.Base(o.CronFile), ".") {
		warning += " (under cronie; Debian's cron skips a name with a dot)"
	}

	if o.CronFile == userCrontab {
		return warning + ". It contains lines from this file: remove them with crontab -e"
	}

	if !isSame {
		return warning + ". That file contains lines from this crontab: remove them there"
	}

	moved := "/etc/lockkeeper/" + s.Name + ".crontab"
	flags := "--" + crontabFlag + " " + text.ShellWord(moved)
	if isGenericName(s.Name) {
		flags += " --" + crontabNameFlag + " " + s.Name
	}

	if o.HasUsers {
		flags += " --" + crontabUsersFlag
	}

	if _, err := os.Readlink(o.CronFile); err == nil {
		warning += fmt.Sprintf(". Remove that link, keep the file as %s, and use %s", moved, flags)
	} else {
		warning += fmt.Sprintf(". Move the file to %s, and use %s", moved, flags)
	}

	if !hasUserColumn(o.CronFile) {
		warning += ". Then run lockkeeper as the user " + filepath.Base(o.CronFile) + ", because the new path doesn't identify a user"
	}

	return warning
}
