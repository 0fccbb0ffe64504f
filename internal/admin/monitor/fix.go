package monitor

import (
	"strings"

	"github.com/lockkeeper/lockkeeper/internal/text"
)

// A Fix suggests what to do about a state. The zero value suggests nothing. In JSON, it is a string.
type Fix struct {
	Advice      string // ends with the word or colon that introduces Command, if there is one
	Command     string // a shell command, or Go code for a job that is defined in Go
	Verb        string // the subcommand in Command, such as "resume", if it is one for the job itself
	InGo        string // the Go equivalent of Command, if it is unknown where the job is defined
	IsReference bool   // it only says where to find details
	Alternative *Fix   // continues the sentence with a second command
}

// seeOutputOf refers to a command that prints more details.
func seeOutputOf(command string) Fix { return Fix{Advice: "see", Command: command, IsReference: true} }

// String formats the fix as a single line.
func (f Fix) String() string {
	line := f.Advice
	if f.Command != "" {
		line += " " + f.commandLine()
	}

	if f.Alternative != nil {
		line += "; " + f.Alternative.String()
	}

	return line
}

// commandLine returns the command, with any Go equivalent in a shell comment.
func (f Fix) commandLine() string {
	if f.InGo == "" {
		return f.Command
	}

	return f.Command + " # in Go: " + f.InGo
}

// lines formats the fix for a terminal. Each command is on its own line for easy copying.
func (f Fix) lines() []string {
	advice := text.Line(f.Advice)
	if f.Command == "" {
		return []string{advice}
	}

	lines := []string{strings.TrimSuffix(advice, ":") + ":", "  " + text.Line(f.Command)}
	if f.InGo != "" {
		lines = append(lines, "  # in Go: "+text.Line(f.InGo))
	}

	if f.Alternative != nil {
		lines = append(lines, f.Alternative.lines()...)
	}

	return lines
}

// MarshalText returns the same text as String.
func (f Fix) MarshalText() ([]byte, error) { return []byte(f.String()), nil }

// UnmarshalText stores the whole line as Advice.
func (f *Fix) UnmarshalText(line []byte) error {
	*f = Fix{Advice: string(line)}
	return nil
}
