package monitor

import (
	"strings"

	"github.com/lockkeeper/lockkeeper/internal/text"
)

// A Decision is a state that waits for a person, in the parts in which the terminal and the page show it.
type Decision struct {
	Summary string   `json:"summary"`           // what has happened, in one short line
	Details []string `json:"details,omitempty"` // each has a line of its own
	Choices []Choice `json:"choices"`
}

// A Choice is a way on.
type Choice struct {
	When    string `json:"when"`              // says when to choose it, and what it does
	Cost    string `json:"cost"`              // says what it discards
	Command string `json:"command,omitempty"` // "" if it needs none of Lockkeeper
}

// String returns a choice in one line.
func (c Choice) String() string {
	return text.Line(strings.TrimSpace(c.When + " " + c.Cost + " " + c.Command))
}

// withDecision gives a state a decision, and returns it.
func (s *State) withDecision(d Decision) *State {
	s.Decision = &d
	for _, c := range d.Choices {
		s.Ways = append(s.Ways, c.String())
	}

	return s
}

// lines returns the details and the choices for a terminal. A command has a line of its own, so that it can be copied.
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
