package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/internal/test/contract"
)

func TestContract(t *testing.T) {
	lines := []string{
		fmt.Sprint("exit failed ", cli.ExitFailed),
		fmt.Sprint("exit usage ", cli.ExitUsage),
		fmt.Sprint("exit unavailable ", cli.ExitUnavailable),
		fmt.Sprint("exit timeout ", cli.ExitTimeout),
		fmt.Sprint("exit lost ", cli.ExitLost),
	}
	for _, c := range allCommands(t) {
		name := strings.TrimPrefix(c.CommandPath(), "lockkeeper ")
		lines = append(lines, "command "+name)
		for _, alias := range c.Aliases {
			lines = append(lines, fmt.Sprintf("command %s alias %s", name, alias))
		}

		c.InitDefaultVersionFlag()
		c.LocalFlags().VisitAll(func(f *pflag.Flag) {
			lines = append(lines, fmt.Sprintf("flag %s --%s %s %q", name, f.Name, f.Value.Type(), f.DefValue))
			if f.Shorthand != "" {
				lines = append(lines, fmt.Sprintf("flag %s --%s alias -%s", name, f.Name, f.Shorthand))
			}
		})
	}

	contract.Check(t, lines)
}
