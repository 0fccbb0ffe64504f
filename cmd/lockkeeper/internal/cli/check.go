package cli

import (
	"github.com/spf13/cobra"

	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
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

// Verdict prints the result of a health check. If the check failed, it returns an error that exits with ExitFailed.
func (a *App) Verdict(v monitor.Verdict) error {
	if err := a.Printf("%s\n", v.Text); err != nil || v.OK {
		return err
	}

	return Exit(ExitFailed, nil)
}
