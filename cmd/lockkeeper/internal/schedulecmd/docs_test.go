package schedulecmd

import (
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
)

func TestExampleInHelpIsValid(t *testing.T) {
	t.Parallel()
	_, example, _ := strings.Cut(FileHelp, "For example, nightly.yaml:\n\n")
	example, _, _ = strings.Cut(example, "\n\n")
	file := clitest.WriteFile(t, "nightly.yaml", example)

	clitest.Run(t, "schedule", "check", "-f", file).Assert(t, cli.ExitOK, "schedule nightly: ", "")
}
