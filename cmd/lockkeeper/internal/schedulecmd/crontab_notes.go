package schedulecmd

import (
	"fmt"
	"regexp"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/config"
)

// noteMissingHomes adds a note for each account whose entries run in /, because it has no home directory.
func noteMissingHomes(s *config.Schedule) {
	isNoted := make(map[string]bool)
	for i := range s.Jobs {
		job, err := withCronDefaults(&s.Jobs[i])
		if err != nil {
			continue // this host doesn't run the entry
		}

		home, _ := lookupVariable(job.Env, "HOME")
		if job.Dir == home || isNoted[home] {
			continue
		}

		isNoted[home] = true
		s.Notes = append(s.Notes, fmt.Sprintf("%s: entries with HOME=%q run in %s, because that directory is missing or inaccessible on this host; "+
			"set HOME to an existing directory above this line", job.Source, home, job.Dir))
	}
}

// findValuesInNames points out the existing jobs that are named after a value. f must have the names from Redis.
func (f scheduleFile) findValuesInNames() (findings []Finding) {
	for i := range f.Jobs {
		if job := &f.Jobs[i]; job.HasValueInName() {
			findings = append(findings, Finding{
				Problem: job.Source + ": this job's name contains part of a value in its command, and appears in logs and on the dashboard",
				Remedy:  `to rename it, put "# lockkeeper: name=NAME" on the line above; if the value is a secret, change it in a later deploy`,
			})
		}
	}

	return findings
}

// releaseDirectory matches a directory that a tool such as Capistrano names after a deploy's time or commit.
var releaseDirectory = regexp.MustCompile(`/releases/(?:20\d{6}[-_T]?\d{6}Z?|[0-9a-f]{40})\b`)

// findReleaseDirectory points out the first crontab entry whose line, and therefore its name, changes with each deploy.
func findReleaseDirectory(s *config.Schedule) []Finding {
	if s.Crontab == nil {
		return nil
	}

	for i := range s.Jobs {
		job := &s.Jobs[i]
		if dir := releaseDirectory.FindString(joinCommand(job.Args)); dir != "" && job.Line.GivenName == "" {
			return []Finding{{
				Problem:     job.Source + ": the line contains the release directory " + dir,
				Consequence: "each deploy creates a new job, which isn't paused and can repeat a tick",
				Remedy:      `in every entry, use a path that doesn't change, such as the "current" symlink`,
			}}
		}
	}

	return nil
}
