package schedulecmd

import (
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
)

// The file that the help shows is a good one.
func TestFileInHelp(t *testing.T) {
	t.Parallel()
	_, file, _ := strings.Cut(FileHelp, "For example, nightly.yaml:\n\n")
	file, _, _ = strings.Cut(file, "\n\n")
	clitest.Run(t, "schedule", "check", "-f", clitest.WriteFile(t, "nightly.yaml", file)).Assert(t, cli.ExitOK, "schedule nightly: ", "")
}
