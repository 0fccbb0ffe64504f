package schedulecmd

import (
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestCheckNotesWildcardMinute(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name, cron string
		wantNote   bool
	}{
		{name: "one hour", cron: "* 2 * * *", wantNote: true},
		{name: "weekly", cron: "*  02 * * SUN", wantNote: true},
		{name: "list of hours", cron: "* 2,14 * * *", wantNote: true},
		{name: "every 6 hours", cron: "* */6 * * *", wantNote: true},
		{name: "every 12 hours", cron: "* */12 * * *", wantNote: true},
		{name: "daily", cron: "0 2 * * *"},
		{name: "every minute", cron: "* * * * *"},
		{name: "step of one hour", cron: "* */1 * * *"},
		{name: "range of hours", cron: "* 9-17 * * MON-FRI"},
		{name: "list with a range", cron: "* 0,22-23 * * *"},
		{name: "explicit minutes", cron: "0-59 2 * * *"},
		{name: "step of minutes", cron: "*/5 2 * * *"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			for flag, content := range map[string]string{
				"--file":    "schedule: s\ntimezone: UTC\njobs: [{name: a, run: [date], cron: '" + tt.cron + "'}]",
				"--crontab": "CRON_TZ=UTC\n" + tt.cron + " date\n",
			} {
				r := clitest.Run(t, "schedule", "check", flag, clitest.WriteFile(t, "s", content))

				r.Assert(t, cli.ExitOK, "", "")
				assert.Equal(t, strings.Contains(r.Stdout, "due 60 times"), tt.wantNote, r.Stdout)
				assert.NotContains(t, r.Stdout, "warning")
			}
		})
	}
}
