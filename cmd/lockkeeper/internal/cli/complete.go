package cli

import (
	"context"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
)

// CompletionTimeout limits how long Tab waits for Redis.
const CompletionTimeout = time.Second

// A Completer returns the candidates for an argument or a flag's value.
type Completer = func(c *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective)

// CompleteFlag makes the shell offer values for a flag of c.
func CompleteFlag(c *cobra.Command, flag string, values ...string) {
	// It fails if the flag already has a completion, which then stays.
	_ = c.RegisterFlagCompletionFunc(flag, cobra.FixedCompletions(values, cobra.ShellCompDirectiveNoFileComp))
}

// limitFileCompletion stops the shell from offering file names, except where the usage asks for a file or a command.
func limitFileCompletion(c *cobra.Command) {
	limit := func(flag *pflag.Flag) {
		if value, _ := pflag.UnquoteUsage(flag); value != "file" && value != "path" {
			CompleteFlag(c, flag.Name)
		}
	}
	c.Flags().VisitAll(limit)
	c.PersistentFlags().VisitAll(limit)

	takesFiles := strings.Contains(c.Use, "COMMAND") || strings.Contains(c.Use, "DIR") || strings.HasSuffix(c.Use, MoreFilesUsage)
	if c.ValidArgsFunction == nil && c.ValidArgs == nil && !takesFiles {
		c.ValidArgsFunction = cobra.NoFileCompletions
	}
}

// omitShellSyntax keeps c from offering arguments that a shell could run as code. Lock and job names may come from an
// application's users.
//
// Cobra's scripts pass the command line to eval, and a completed name isn't always quoted there: fish unquotes earlier
// arguments, and bash inserts the common prefix of several names as it is.
func omitShellSyntax(c *cobra.Command) {
	if complete := c.ValidArgsFunction; complete != nil && c.Name() != "help" { // help offers commands with descriptions
		c.ValidArgsFunction = func(c *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
			names, directive := complete(c, args, prefix)
			return slices.DeleteFunc(names, hasShellSyntax), directive
		}
	}
}

func hasShellSyntax(name string) bool {
	return strings.ContainsAny(name, "$`();&|<>!'\"\\") || strings.ContainsFunc(name, unicode.IsControl)
}

// A NameLister reads the candidates for an argument from Redis.
type NameLister func(context.Context, *monitor.Collector) []string

// CompleteFromRedis returns a Completer for a command's first argument. It offers nothing, and reports no error, if
// Redis is unavailable or too slow.
func (a *App) CompleteFromRedis(list NameLister) Completer {
	return func(c *cobra.Command, args []string, _ string) (names []string, _ cobra.ShellCompDirective) {
		if len(args) > 0 || c.Flags().Changed(FileFlag) || a.SetUpCompletion(c) != nil {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}

		ctx, cancel := context.WithTimeout(c.Context(), CompletionTimeout)
		defer cancel()

		_ = a.OnConsole(0, func(console *Console) error {
			collector := console.NewCollector()
			defer collector.Close()
			defer console.Server.Close() // aborts the requests that the collector would wait for

			names = list(ctx, collector)
			return nil
		})
		return names, cobra.ShellCompDirectiveNoFileComp
	}
}
