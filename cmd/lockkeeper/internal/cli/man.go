package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// manCommand returns the command that generates the man pages. It is hidden, because the release packages already
// include them.
func (a *App) manCommand() *cobra.Command {
	return &cobra.Command{
		Use:    "man DIR",
		Short:  "Write man pages for all commands to a directory",
		Hidden: true,
		RunE: func(c *cobra.Command, args []string) error {
			if len(args) != 1 {
				return Usagef("specify an output directory: lockkeeper man DIR")
			}

			if err := os.MkdirAll(args[0], 0o755); err != nil {
				return err
			}

			for _, c := range Tree(c.Root()) {
				if !hasPage(c) {
					continue
				}

				if err := os.WriteFile(filepath.Join(args[0], pageName(c)+".1"), []byte(page(c, thisBuild())), 0o644); err != nil {
					return err
				}
			}

			return nil
		},
	}
}

// hasPage reports whether c is a visible command or a help topic.
func hasPage(c *cobra.Command) bool {
	return c.IsAvailableCommand() || c.IsAdditionalHelpTopicCommand()
}

// pageName returns the name of a command's man page.
func pageName(c *cobra.Command) string { return strings.ReplaceAll(c.CommandPath(), " ", "-") }

// page renders a command's help as a man page. Cobra's own generator would lose the help text's terminal layout.
func page(c *cobra.Command, b build) string {
	var p strings.Builder
	fmt.Fprintf(&p, ".TH %s 1 \"%.10s\" \"lockkeeper %s\" \"Lockkeeper\"\n", strings.ToUpper(roff(pageName(c))), b.Date, roff(b.Version))
	fmt.Fprintf(&p, ".SH NAME\n%s \\- %s\n", roff(pageName(c)), roff(c.Short))

	usage := c.UseLine()
	if c.HasAvailableSubCommands() {
		usage = c.CommandPath() + " COMMAND"
		if c.Annotations[Runs] != "" {
			usage = c.UseLine() + "\n" + usage
		}
	}

	verbatim(&p, "SYNOPSIS", usage)
	p.WriteString(".SH DESCRIPTION\n")
	prose(&p, c.Long)
	if c.HasExample() {
		verbatim(&p, "EXAMPLES", c.Example)
	}

	var related []string
	if c.HasParent() {
		related = append(related, pageName(c.Parent()))
	}

	if c.HasAvailableSubCommands() {
		p.WriteString(".SH COMMANDS\n")
		for _, sub := range c.Commands() {
			if hasPage(sub) {
				fmt.Fprintf(&p, ".TP\n.B %s\n%s\n", roff(sub.Name()), roff(sub.Short))
				related = append(related, pageName(sub))
			}
		}
	}

	for _, flags := range []struct {
		title string
		set   *pflag.FlagSet
	}{{"OPTIONS", c.LocalFlags()}, {"GLOBAL OPTIONS", c.InheritedFlags()}} {
		if c.Runnable() && flags.set.HasAvailableFlags() {
			verbatim(&p, flags.title, flagUsages(flags.set, 72))
		}
	}

	if len(related) > 0 {
		fmt.Fprintf(&p, ".SH SEE ALSO\n%s(1)\n", roff(strings.Join(related, "(1), ")))
	}

	return p.String()
}

// verbatim writes a preformatted section.
func verbatim(p *strings.Builder, title, text string) {
	fmt.Fprintf(p, ".SH %s\n.nf\n%s\n.fi\n", title, roff(strings.Trim(text, "\n")))
}

// prose writes paragraphs, treating indented lines as preformatted.
func prose(p *strings.Builder, text string) {
	kept := false
	for line := range strings.Lines(text) {
		line = strings.TrimRight(line, "\n")
		if line == "" {
			p.WriteString(".PP\n")
			continue
		}

		if keep := line[0] == ' '; keep != kept {
			kept = keep
			p.WriteString(map[bool]string{true: ".nf\n", false: ".fi\n"}[keep])
		}

		p.WriteString(roff(line) + "\n")
	}

	if kept {
		p.WriteString(".fi\n")
	}
}

// roff escapes text for troff.
func roff(text string) string {
	text = strings.NewReplacer(`\`, `\e`, "-", `\-`, "\n.", "\n\\&.", "\n'", "\n\\&'").Replace(text)
	if strings.HasPrefix(text, ".") || strings.HasPrefix(text, "'") {
		return `\&` + text
	}

	return text
}
