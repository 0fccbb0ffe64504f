package monitor

import (
	"strings"

	"github.com/lockkeeper/lockkeeper/internal/text"
)

// A Decision describes a problem for which an operator must choose a recovery option. The CLI and the dashboard each
// lay out its parts.
type Decision struct {
	Summary string   `json:"summary"`           // one line on what happened
	Details []string `json:"details,omitempty"` // one line each
	Choices []Choice `json:"choices"`
}

// A Choice is a recovery option.
type Choice struct {
	When    string `json:"when"`              // when to choose it, and what it does
	Cost    string `json:"cost"`              // what it discards
	Command string `json:"command,omitempty"` // "" if no Lockkeeper command is needed
}

// String formats the choice as a single line.
func (c Choice) String() string {
	return text.Line(strings.TrimSpace(c.When + " " + c.Cost + " " + c.Command))
}

// withDecision attaches d to the state and returns s.
func (s *State) withDecision(d Decision) *State {
	s.Decision = &d
	for _, c := range d.Choices {
		s.Ways = append(s.Ways, c.String())
	}

	return s
}

// lines formats the details and choices for a terminal. Each command is on its own line for easy copying.
func (d *Decision) lines() (lines []string) {
	for _, detail := range d.Details {
		lines = append(lines, "  "+text.Line(detail))
	}

	for _, c := range d.Choices {
		lines = append(lines, "", "  "+text.Line(c.When), "  "+text.Line(c.Cost))
		if c.Command != "" {
			lines = append(lines, "      "+text.Line(c.Command))
		}
	}

	return lines
}

// WithChoices returns a message with the choices below it.
func WithChoices(message string, choices ...Choice) string {
	d := Decision{Choices: choices}
	return message + "\n" + strings.Join(d.lines(), "\n")
}

// RecapChoices shortens a message from WithChoices to its first line and its dry run. It returns "" for a message that
// offers no dry run.
func RecapChoices(message string) string {
	_, rest, found := strings.Cut(message, changesNothing+"\n")
	if !found {
		return ""
	}

	summary, _, _ := strings.Cut(message, "\n")
	command, _, _ := strings.Cut(rest, "\n")
	return suggestDryRun(summary, strings.TrimSpace(command))
}

func suggestDryRun(summary, command string) string {
	return text.Line(summary + ". Start with a dry run: " + command)
}
