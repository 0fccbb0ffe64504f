package main

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

func TestDoctorWarnsOfEntriesInTheUsersCrontab(t *testing.T) {
	t.Parallel()
	const entry = "30 2 * * * echo invoices"
	file := clitest.WriteFile(t, "billing.crontab", "CRON_TZ=UTC\n"+entry+"\n")
	env := []string{"LOCKKEEPER_REDIS=" + redistest.Start(t).URL(), clitest.CrontabScript + "=echo '" + entry + "'"}

	r := clitest.RunCommand(t, clitest.Command(t, env, "doctor", "--strict", "--json", "--crontab", file))

	r.Assert(t, cli.ExitFailed, "the current user's crontab", "")
	assert.Contains(t, r.Stdout, `"code": "crontab"`)
}
