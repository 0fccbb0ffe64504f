package lockscmd

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/runcmd"
)

func TestMain(m *testing.M) {
	clitest.Main(m, cli.Section{Commands: append(Commands(), runcmd.Command)}) // some tests acquire locks with run
}
