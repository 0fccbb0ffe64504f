package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// AddCheckFlag adds the --check flag for health checks. It is mutually exclusive with the flags named in others.
func AddCheckFlag(c *cobra.Command, check *bool, others ...string) {
	c.Flags().BoolVar(check, "check", false, "print a one-line health summary, and exit with 1 if unhealthy")
	c.PreRunE = func(c *cobra.Command, _ []string) error {
		for _, other := range others {
			if *check && c.Flags().Changed(other) {
				return Usagef("use --check or --%s, not both", other)
			}
		}

		return nil
	}
}

// AddStrictFlag adds --strict to a command that already has --check. condition says what else then fails the check.
func AddStrictFlag(c *cobra.Command, strict *monitor.Strictness, condition string) {
	c.Flags().BoolVar((*bool)(strict), "strict", false, "with --check, also fail if "+condition)
	validateCheck := c.PreRunE
	c.PreRunE = func(c *cobra.Command, args []string) error {
		if bool(*strict) && !c.Flags().Changed("check") {
			return Usagef("--strict needs --check")
		}

		return validateCheck(c, args)
	}
}

// Verdict prints the result of a health check. If the check failed, it returns an error that exits with ExitFailed.
func (a *App) Verdict(v monitor.Verdict) error {
	// The result is one line even on a terminal, because some monitoring agents allocate one.
	if _, err := fmt.Fprintln(a.Stdout, text.Line(v.Text)); err != nil || v.OK {
		return err
	}

	return Exit(ExitFailed, nil)
}
