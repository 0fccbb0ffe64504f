package clitest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

const linesPerWriter = 500

func logAndPrintCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{Use: "log-and-print", RunE: func(*cobra.Command, []string) error {
		for range linesPerWriter {
			a.Log.Warn("logged")
			fmt.Fprintln(a.Stderr, "printed")
		}
		return nil
	}}
}

func TestMain(m *testing.M) { Main(m, cli.Section{Commands: []cli.Command{logAndPrintCommand}}) }

// The log reaches standard error from its own goroutine, while the command prints to it directly.
func TestRunCollectsConcurrentOutput(t *testing.T) {
	stderr := Run(t, "log-and-print").Stderr

	assert.Equal(t, strings.Count(stderr, "logged\n"), linesPerWriter)
	assert.Equal(t, strings.Count(stderr, "printed\n"), linesPerWriter)
}
