package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/lockkeeper/lockkeeper/internal/text"
)

// listLikeFlags take one value, but users repeat them in the belief that they build a list. That can't be an error,
// because wrapper scripts rely on the last value to override their default.
var listLikeFlags = []string{FileFlag, "crontab", "table", "keys", "lock-metrics"}

// A recordedValue is a flag's value that remembers what it was set to.
type recordedValue struct {
	pflag.Value
	given []string
}

func (v *recordedValue) Set(value string) error {
	v.given = append(v.given, value)
	return v.Value.Set(value)
}

// recordRepeatedFlags prepares c and its subcommands for warnOfRepeatedFlags.
func recordRepeatedFlags(c *cobra.Command) {
	for _, name := range listLikeFlags {
		if flag := c.Flags().Lookup(name); flag != nil && flag.Value.Type() == "string" {
			flag.Value = &recordedValue{Value: flag.Value}
		}
	}

	for _, sub := range c.Commands() {
		recordRepeatedFlags(sub)
	}
}

// warnOfRepeatedFlags names the values that a later one has replaced. It stays quiet with --json and --check, whose
// callers may parse standard error along with the output, or mail it.
func (a *App) warnOfRepeatedFlags(c *cobra.Command) {
	for _, name := range []string{"json", "check"} {
		if isSet, _ := c.Flags().GetBool(name); isSet { // false if the command has no such flag
			return
		}
	}

	c.Flags().Visit(func(flag *pflag.Flag) {
		v, ok := flag.Value.(*recordedValue)
		if !ok {
			return
		}

		ignored := slices.DeleteFunc(slices.Clone(v.given), func(value string) bool { return value == "" || value == v.String() })
		if len(ignored) > 0 {
			a.Log.Warn("--"+flag.Name+" takes one value, so only the last is used", "ignored", text.HidePasswords(strings.Join(ignored, ", ")))
		}
	})
}
