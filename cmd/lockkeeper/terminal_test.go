package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// A command that goes on for long logs for people on a terminal, and as logfmt elsewhere.
func TestLogOnATerminal(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	file := filepath.Join(t.TempDir(), "nightly.yaml")
	err := os.WriteFile(file, []byte("schedule: nightly\njobs:\n  - {name: report, every: 1s, shell: exit 3}\n"), 0o600)
	require.NoError(t, err)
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
