package monitor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/text"
)

// A State is a condition of a flush or a schedule, and its remedy.
type State struct {
	Name string `json:"name"`         // in a few words, such as OK
	Text string `json:"text"`         // in a sentence
	Do   string `json:"do,omitempty"` // what to do; "" is nothing

	// Decision is nil unless a person has to choose a way on. Ways has its choices, each in one line.
	Decision *Decision `json:"decision,omitempty"`
	Ways     []string  `json:"ways,omitempty"`

	Fails  bool   `json:"-"` // this state fails a check
	IsHalt bool   `json:"-"` // a flush has halted until an operator decides about its data
	Job    string `json:"-"` // the job of the schedule; "" is all jobs

	// IsImplied means that an earlier state describes the same incident. JSON lists both; text and pages omit this one.
	IsImplied bool `json:"-"`

	// In an Overview, Kind is "schedule" or "flush", and Of is its name.
	Kind string `json:"-"`
	Of   string `json:"-"`

	isOverdue bool // Fails is set only because of the default limits on a flush job's delays
}

// needsOperator reports whether the state fails a check, whatever delay the caller tolerates.
func (s State) needsOperator() bool { return s.Fails && !s.isOverdue }

// isRoutine reports whether the state is a delay that healthy flush jobs have too.
func (s State) isRoutine() bool {
	return !s.Fails && (s.Name == StateBehind || s.Name == StateScanning)
}

// newState returns a state that does not fail a check. do is "" if there is nothing to do.
func newState(name, what, do string) *State { return &State{Name: name, Text: what, Do: do} }

// newFailure returns a state that fails a check.
func newFailure(name, what, do string) *State {
	return &State{Name: name, Text: what, Do: do, Fails: true}
}

// Line returns a state as a line for people.
func (s *State) Line() string {
	line := s.Name + ": " + s.Text
	if strings.HasPrefix(s.Text, "by ") {
		line = s.Name + " " + s.Text
	}

	if s.Do != "" {
		line += "; " + s.Do
	}

	return text.Line(line)
}

// Lines returns a state as it stands in a list, with the choices of its decision.
func (s State) Lines(isFirst bool) []string {
	also := "also "
	if isFirst {
		also = ""
	}

	if s.Decision == nil {
		return []string{also + s.Line()}
	}

	s.Text, s.Do = s.Decision.Summary, ""
	return append([]string{also + s.Line()}, s.Decision.lines()...)
}

// WithoutImplied returns the states to show to people.
func WithoutImplied(states []State) []State {
	return slices.DeleteFunc(slices.Clone(states), func(s State) bool { return s.IsImplied })
}

// StateLines returns states as lines for people, the most urgent one first.
func StateLines(states []State) (lines []string) {
	states = WithoutImplied(states)
	for i := range states {
		lines = AppendState(lines, states, i)
	}

	return lines
}

// AppendState appends the lines of one of some states. An empty line sets it apart from the choices of the state before.
func AppendState(lines []string, states []State, i int) []string {
	if i > 0 && states[i-1].Decision != nil {
		lines = append(lines, "")
	}

	return append(lines, states[i].Lines(i == 0)...)
}

// The states that a flush and a schedule have in common.
const (
	StateForeign = "HELD BY ANOTHER PROGRAM"
	StateConfig  = "CONFIGURATION DIFFERS"
	StateOK      = "OK"
)

// PausedBy returns the part of a sentence about a pause that names the user and its start.
func PausedBy(user string, since time.Time, took time.Duration) string {
	by := text.Line(cmp.Or(user, text.UnknownUser))
	if since.IsZero() {
		return "by " + by
	}

	return fmt.Sprintf("by %s %s ago", by, text.Duration(max(0, took)))
}

// An Origin says where the settings of a schedule or a flush are: in a file, or only on Redis. Messages and
// commands name it.
type Origin struct {
	group string // "schedule" or "flush", like the command
	file  string // "" if the reader has no file
	name  string // of the schedule, if there is no file

	flags    []string // flags that select the config file; nil means -f
	commands text.CommandBuilder

	interval time.Duration // how long a flush rests when no key waits
}

// ScheduleFile is the origin of a schedule.
func ScheduleFile(file string) Origin { return Origin{group: "schedule", file: file} }

// ScheduleOnRedis is the origin of a schedule for a reader that has no file.
func ScheduleOnRedis(name string) Origin { return Origin{group: "schedule", name: name} }

// FlushFile is the origin of a flush with this interval. A reader that has no file passes "" and 0.
func FlushFile(file string, interval time.Duration) Origin {
	return Origin{group: "flush", file: file, interval: interval}
}

// Command returns a command line for this schedule or flush job. verb is a subcommand with any fixed flags, separated
// by spaces. Pass user-defined values, such as job and table names, in args.
func (o Origin) Command(verb string, args ...string) string {
	if o.name != "" {
		switch {
		case len(args) == 1:
			return o.commands.LineFor("schedule "+verb, o.name+"/"+args[0])
		case verb == "ls":
			return o.commands.Line("status")
		case verb == "forget":
			return o.commands.LineFor("schedule "+verb, o.name)
		}
	}

	flags := o.flags
	if flags == nil {
		flags = []string{"-f", cmp.Or(o.file, "FILE")}
	}

	if o.group == "schedule" && len(args) == 1 { // a job name; flush commands only take flag values
		return o.commands.LineFor("schedule "+verb, args[0], flags...)
	}

	return o.commands.Line(slices.Concat([]string{o.group}, strings.Fields(verb), args, flags)...)
}

// A CommandFunc formats a suggested command. See [Origin.Command].
type CommandFunc func(verb string, args ...string) string

// WithFlags returns a copy of o whose commands use flags instead of -f.
func (o Origin) WithFlags(flags ...string) Origin {
	o.flags = flags
	return o
}

// WithCommands returns a copy of o whose commands carry the connection flags of commands.
func (o Origin) WithCommands(commands text.CommandBuilder) Origin {
	o.commands = commands
	return o
}

// configDiffers returns the state for processes with other settings than the file.
func (o Origin) configDiffers(what string, processes []string) *State {
	file := cmp.Or(o.file, "the newest process")
	return newState(StateConfig, fmt.Sprintf("the %s of %s differ from those of %s", what, strings.Join(processes, " and "), file), "deploy the same config file to every host and restart")
}
