package cli

import (
	"github.com/spf13/cobra"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/textfile"
)

// FileFlag is the flag -f of the commands below flush and schedule.
const FileFlag = "file"

// AddFileFlag gives a command the flag -f. what is flush or schedule.
func AddFileFlag(c *cobra.Command, what string) {
	c.Flags().SortFlags = false
	c.Flags().StringP(FileFlag, "f", "", what+" config `file`, or - for standard input")
	_ = c.MarkFlagFilename(FileFlag, "yaml", "yml") // it only fails for an unknown flag
}

// AddJSONFlag gives a command the flag --json.
func AddJSONFlag(c *cobra.Command, asJSON *bool) {
	c.Flags().BoolVar(asJSON, "json", false, "print JSON")
}

// ReadFile returns the name and the text of the file that -f names. what is flush or schedule.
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

// ReadNamed returns the text of the file that a flag names; - is standard input. The parser of the text
// checks its encoding.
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
