package statuscmd

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/flushcmd"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/schedulecmd"
	"github.com/lockkeeper/lockkeeper/internal/monitor"
	"github.com/lockkeeper/lockkeeper/internal/redistest"
)

func TestMain(m *testing.M) {
	clitest.Main(m, cli.Section{Commands: []cli.Command{Command, schedulecmd.Command, flushcmd.Command}})
}

// TestStatus: without a file, the command shows what needs attention, with the output of a failed job.
func TestStatus(t *testing.T) {
	t.Parallel()
	s := clitest.NewStage(t, "").Migrated()
	status := func(more ...string) clitest.Result {
		return clitest.Run(t, append([]string{"status", "--redis", s.Server.URL()}, more...)...)
	}
	status().Want(t, cli.ExitOK, "OK: nothing needs your attention\n\nno lock is held\n", "")
	status("--check").Want(t, cli.ExitOK, "OK: nothing needs your attention\n", "")

	file := clitest.WriteFile(t, "nightly.yaml", "schedule: nightly\ntimezone: UTC\njobs:\n  - {name: report, cron: '30 2 * * *', shell: 'echo No space left; exit 3'}\n")
	clitest.Start(t, nil, "schedule", "run", "-f", file, "--redis", s.Server.URL())
	clitest.Start(t, nil, s.Args("run")...)
	redistest.Until(t, "the schedule has a process, and the flush an active one", func() bool {
		flushes := fmt.Sprint(s.Server.Do(t, "HVALS", "lockkeeper:flush:{players}:members"))
		return s.Server.Do(t, "EXISTS", "lockkeeper:schedule:{nightly}:members") == int64(1) && strings.Contains(flushes, `"epoch":1`)
	})
	clitest.Run(t, "schedule", "trigger", "-f", file, "--redis", s.Server.URL(), "report", "--wait")
	redistest.Until(t, "the job's lock is free", func() bool { return s.Server.Do(t, "EXISTS", "lockkeeper:schedule:{nightly/report}") == int64(0) })

	want := regexp.MustCompile(`^RUN FAILED: nightly/report: failed \S+ ago on \S+: exit code 3; see lockkeeper schedule history nightly/report
    No space left

JOB             NEXT +IN +NOW  LAST RUN
nightly/report  \w+ \d+ \w+ 02:30 UTC .* failed \S+ ago

FLUSH    ACTIVE +STANDBYS  OLDEST CHANGE  PARKED
players  \S+ +0         nothing waits  -

1 lock is held, with those of jobs; see lockkeeper ls
$`)
	if r := status(); r.Code != cli.ExitOK || !want.MatchString(r.Stdout) {
		t.Errorf("%d %s\n%s", r.Code, r.Stderr, r.Stdout)
	}
	if r := status("--check"); r.Code != cli.ExitFailed {
		t.Errorf("--check: %+v", r)
	}
	var o monitor.Overview
	if err := json.Unmarshal([]byte(status("--json").Stdout), &o); err != nil || o.State != monitor.StateFailed || len(o.Flushes) != 1 {
		t.Errorf("%v: %+v", err, o)
	}

	if err := s.App.Set(t.Context(), "player:7", "points", "many"); err != nil {
		t.Fatal(err)
	}
	redistest.Until(t, "the parked key is shown with its reason", func() bool {
		return strings.Contains(status().Stdout, "\n    player:7: field \"points\": \"many\" is not a 64-bit integer")
	})
	s.Server.Kill()
	status("--check").Want(t, cli.ExitUnavailable, "", "connection refused")
}
