package cli

import (
	"github.com/spf13/cobra"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/textfile"
)

// FileFlag is the long name of the -f flag of the flush and schedule subcommands.
const FileFlag = "file"

// AddFileFlag adds the -f flag to c. what is "flush" or "schedule".
func AddFileFlag(c *cobra.Command, what string) {
	c.Flags().SortFlags = false
	c.Flags().StringP(FileFlag, "f", "", what+" config `file`, or - for standard input")
	_ = c.MarkFlagFilename(FileFlag, "yaml", "yml") // it only fails for an unknown flag
}

// AddJSONFlag adds the --json flag to c.
func AddJSONFlag(c *cobra.Command, asJSON *bool) {
	c.Flags().BoolVar(asJSON, "json", false, "print JSON")
}

// ReadFile returns the name and contents of the file given by -f. what is "flush" or "schedule".
func (a *App) ReadFile(c *cobra.Command, what string) (name string, text []byte, err error) {
	name, err = c.Flags().GetString(FileFlag)
	switch {
	case err != nil:
		return "", nil, err
	case name == "":
		return "", nil, Usagef("no %s config file specified; use %s -f FILE", what, c.CommandPath())
	}

	text, err = a.ReadNamed("-f", name)
	return name, text, err
}

// ReadNamed reads the file given by a flag, or standard input if name is "-". Validating the encoding is left to the
// parser.
func (a *App) ReadNamed(flag, name string) (text []byte, err error) {
	if name == "-" {
		text, err = textfile.Read(a.Stdin, textfile.MaxBytes)
	} else {
		text, err = textfile.ReadAnyEncoding(name)
	}

	if err != nil {
		return nil, Usagef("%s %s: %w", flag, name, err)
	}

	return text, nil
}
