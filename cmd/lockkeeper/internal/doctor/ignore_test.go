package doctor_test

import (
	"slices"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/doctor"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

// ignoreBusyHost is the variable that accepts the warnings that a busy host can cause.
const ignoreBusyHost = "LOCKKEEPER_DOCTOR_IGNORE=latency,slow_command,slow_fork,clock,clock_jump"

func TestStrictDoctorPassesOnceEachWarningIsAccepted(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t, redistest.Args("--appendonly", "yes", "--tcp-keepalive", "0"))
	args := []string{"--strict", "--redis", server.URL()}

	diagnoseWithEnv(t, []string{ignoreBusyHost}, cli.ExitFailed, args...)
	report := diagnoseWithEnv(t, []string{ignoreBusyHost + ",keepalive"}, cli.ExitOK, args...)

	isAccepted := func(f doctor.Finding) bool { return f.Code == "keepalive" && f.IsAccepted && f.Level == doctor.Note }
	assert.True(t, slices.ContainsFunc(report.Findings, isAccepted), report)
}

func TestDoctorRejectsUnknownCode(t *testing.T) {
	t.Parallel()
	clitest.Run(t, "doctor", "--ignore", "no_such_code", "--ignore", "proxy", "--redis", "redis://"+clitest.ClosedAddr()).
		Assert(t, cli.ExitUsage, "", "unknown code")
}
