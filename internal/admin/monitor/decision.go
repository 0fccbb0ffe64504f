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

	IsDryRun bool `json:"-"` // Command changes nothing; only the first choice can be a dry run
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

// A DecisionError means that an action can't succeed until an operator chooses a recovery option. Wrap it with %w, so
// that the CLI can repeat its dry run below the options that discard data.
type DecisionError struct {
	Message string
	Choices []Choice
}

// Error returns the message with the choices below it.
func (e *DecisionError) Error() string {
	d := Decision{Choices: e.Choices}
	return e.Message + "\n" + strings.Join(d.lines(), "\n")
}

// Recap returns summary followed by the dry run, or "" if there is none.
func (e *DecisionError) Recap(summary string) string {
	if len(e.Choices) == 0 || !e.Choices[0].IsDryRun {
		return ""
	}

	return suggestDryRun(summary, e.Choices[0].Command)
}

func suggestDryRun(summary, command string) string {
	return text.Line(summary + ". Start with a dry run: " + command)
}
