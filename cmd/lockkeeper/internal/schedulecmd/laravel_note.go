package schedulecmd

import (
	"regexp"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/config"
)

var (
	// laravelScheduler matches the command that starts the tasks of the current minute, and captures what follows it.
	laravelScheduler = regexp.MustCompile(`(?s)\sschedule:run((?:[^\w:-].*)?)$`)

	// backgroundOperator matches &, but not && or a redirection such as 2>&1 or &>.
	backgroundOperator = regexp.MustCompile(`(?:^|[^&<>|])&(?:$|[^&>])`)
	waitBuiltin        = regexp.MustCompile(`[\s&;]wait\b`)

	// overlapChoice matches a program whose user has already decided whether runs overlap.
	overlapChoice = regexp.MustCompile(`\b(?:setsid|flock)\s`)
)

// findLaravelScheduler points out a job that relies on cron to overlap its runs, or returns nil.
func findLaravelScheduler(j *config.Command) *Finding {
	command := joinCommand(j.Args)
	match := laravelScheduler.FindStringSubmatch(command)
	if match == nil || overlapChoice.MatchString(command) {
		return nil
	}

	remedy := "give slow tasks runInBackground()"
	switch rest := match[1]; {
	case j.Line == nil:
		remedy = "move the job to a crontab, where background tasks aren't killed, and " + remedy
	case waitBuiltin.MatchString(rest):
		remedy += ", and remove wait"
	case backgroundOperator.MatchString(rest):
		return nil
	}

	return &Finding{
		Problem:     "runs don't overlap as they do under cron",
		Consequence: "a slow task makes schedule:run skip the tasks of later minutes",
		Remedy:      remedy + "; see docs/reference/crontabs.md#laravels-scheduler",
	}
}
