package main

import (
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

func TestStatusShowsOneOffJobInItsTimeZone(t *testing.T) {
	t.Parallel()
	for name, at := range map[string]string{"local time": "2020-03-01 09:00", "RFC 3339": "2020-03-01T08:00:00Z"} {
		t.Run(name, func(t *testing.T) {
			env := []string{"LOCKKEEPER_REDIS=" + redistest.Start(t).URL()}
			file := clitest.WriteFile(t, "s.yaml", "schedule: s\ntimezone: Europe/Berlin\njobs: [{name: a, at: "+at+", run: [date]}]")
			clitest.Start(t, env, "schedule", "run", "-f", file)

			redistest.WaitFor(t, "status shows the local time", func() bool {
				return strings.Contains(clitest.RunWithEnv(t, env, "status").Stdout, "09:00 CET")
			})

			status := clitest.RunWithEnv(t, env, "status", "--json").Stdout
			assert.Contains(t, status, "once, on 1 Mar 2020 at 09:00:00 CET")
			assert.Contains(t, status, `"at 2020-03-01T08:00:00Z"`, "the stored time must not depend on the zone")
		})
	}
}
