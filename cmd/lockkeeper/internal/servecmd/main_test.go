package servecmd

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/flushcmd"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/schedulecmd"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/statuscmd"
)

func TestMain(m *testing.M) {
	clitest.Main(m, cli.Section{Commands: []cli.Command{Command, schedulecmd.Command, flushcmd.Command, statuscmd.Command}})
}
