package schedulecmd

import (
	"regexp"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/config"
)

// wildcardMinute matches every minute of single hours, as in "* 2", "* 2,14" and "* */6". With a range of hours, as in
// "* 9-17", that is usually intended.
var wildcardMinute = regexp.MustCompile(`^cron \* (?:[\d,]+|\*/(?:[2-9]|[12]\d)) `)

// findWildcardMinute points out a job that may be meant to run once in each of its hours, or returns nil.
func findWildcardMinute(j *config.Command) *Finding {
	if !wildcardMinute.MatchString(j.When.String()) {
		return nil
	}

	return &Finding{
		Problem:     "the minute field is *",
		Consequence: "the job is due 60 times in each of its hours",
		Remedy:      "write 0 to run it once, or 0-59 if you mean every minute",
	}
}
