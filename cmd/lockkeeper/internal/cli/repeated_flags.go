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
	flags *pflag.FlagSet

	given      []string
	argsBefore int // the number of positional arguments before the last value
}

func (v *recordedValue) Set(value string) error {
	v.given = append(v.given, value)
	v.argsBefore = v.flags.NArg()
	return v.Value.Set(value)
}

// MoreFilesUsage ends the usage line of a command whose arguments are checked by [MoreFiles].
const MoreFilesUsage = "[FILE...]"

// MoreFiles accepts further files after the value of -f. It rejects any before the last -f: in "-f a b -f c", the
// second -f would replace only a, and b's job would run unexpectedly.
func MoreFiles(c *cobra.Command, args []string) error {
	flag := c.Flags().Lookup(FileFlag)
	if !flag.Changed {
		return NoArgs(c, args)
	}

	if v, ok := flag.Value.(*recordedValue); ok && v.argsBefore > 0 {
		return Usagef("%s comes before the last -f: list all files after one -f", QuoteArg(args[0]))
	}

	return nil
}

// recordRepeatedFlags prepares c for warnOfRepeatedFlags.
func recordRepeatedFlags(c *cobra.Command) {
	for _, name := range listLikeFlags {
		if flag := c.Flags().Lookup(name); flag != nil && flag.Value.Type() == "string" {
			flag.Value = &recordedValue{Value: flag.Value, flags: c.Flags()}
		}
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
			attrs := []any{"ignored", text.HidePasswords(strings.Join(ignored, ", "))}
			if flag.Name == FileFlag && strings.HasSuffix(c.Use, MoreFilesUsage) {
				attrs = append(attrs, "advice", "to use several files, list them after one -f")
			}

			a.Log.Warn("--"+flag.Name+" takes one value, so only the last is used", attrs...)
		}
	})
}
