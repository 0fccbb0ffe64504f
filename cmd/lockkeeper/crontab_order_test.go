package main

import (
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

func TestStatusListsCrontabJobsInFileOrder(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	file := clitest.WriteFile(t, "app.crontab", "CRON_TZ=UTC"+strings.Repeat("\n", 8)+"@yearly uname\n@yearly date\n")
	clitest.Start(t, nil, "schedule", "run", "--crontab", file, "--redis", server.URL())

	var status string
	redistest.WaitFor(t, "both jobs are listed", func() bool {
		status = clitest.Run(t, "status", "--redis", server.URL()).Stdout
		return strings.Contains(status, "app.crontab:9") && strings.Contains(status, "app.crontab:10")
	})

	assert.Less(t, strings.Index(status, "app.crontab:9"), strings.Index(status, "app.crontab:10"), status)
}
