package bench

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
)

func TestMain(m *testing.M) { clitest.Main(m, cli.Section{Commands: []cli.Command{Command}}) }
