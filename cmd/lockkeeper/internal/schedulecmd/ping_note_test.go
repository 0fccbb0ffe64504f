package schedulecmd

import (
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// "If you ping a check more than 5 times per minute, some of the requests may get rate limited and not recorded to the
// database. In extreme cases we will block the client's IP address." See https://healthchecks.io/docs/http_api/.
func TestCheckNotesFrequentPings(t *testing.T) {
	t.Parallel()
	const ping = ", ping: 'http://127.0.0.1:1/secret'"

	for _, tt := range []struct {
		name, settings string
		wantNote       bool
	}{
		{name: "every 10s", settings: "every: 10s" + ping, wantNote: true},
		{name: "three runs in 58s", settings: "every: 29s" + ping, wantNote: true},
		{name: "short min_hold", settings: "every: 1s, min_hold: 20s" + ping, wantNote: true},
		{name: "every 30s", settings: "every: 30s" + ping},
		{name: "every minute", settings: "cron: '* * * * *'" + ping},
		{name: "long min_hold", settings: "every: 1s, min_hold: 30s" + ping},
		{name: "one-off job", settings: "at: 9999-01-01 00:00" + ping},
		{name: "past one-off job", settings: "at: 2020-01-01 00:00" + ping},
		{name: "no ping", settings: "every: 1s"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			file := clitest.WriteFile(t, "s.yaml", "schedule: s\ntimezone: UTC\njobs: [{name: a, run: [date], "+tt.settings+"}]")

			r := clitest.Run(t, "schedule", "check", "-f", file)

			r.Assert(t, cli.ExitOK, "", "")
			assert.Equal(t, strings.Contains(r.Stdout, "more than 5 pings a minute"), tt.wantNote, r.Stdout)
			assert.NotContains(t, r.Stdout, "warning")
			assert.NotContains(t, r.Stdout, "secret")
		})
	}
}
