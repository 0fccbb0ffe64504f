package main

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

// Long-running commands use logfmt elsewhere, or with --log-format text.
func TestLogIsHumanReadableOnTerminalByDefault(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	file := clitest.WriteFile(t, "nightly.yaml", "schedule: nightly\njobs:\n  - {name: report, every: 1s, shell: exit 3}\n")
	terminal := clitest.NewTerminal(t, server)

	terminal.Type("${run% run} schedule run -f " + file + "\n")
	terminal.WaitForOutput(" started (schedule nightly, jobs 1, redis ")
	terminal.WaitForOutput(" warn: run ended (schedule nightly, job report, ")
	terminal.Type(clitest.CtrlC)
	terminal.WaitForOutput("ready> ")

	terminal.Type("${run% run} schedule run -f " + file + " --log-format text\n")
	terminal.WaitForOutput(" level=INFO msg=started schedule=nightly ")
	terminal.Type(clitest.CtrlC)
	terminal.WaitForOutput("ready> ")
}
