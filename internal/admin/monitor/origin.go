package monitor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/text"
)

// An Origin identifies where the settings of a schedule or flush job come from: a config file, or Redis alone. Messages
// and suggested commands refer to it.
type Origin struct {
	group string // "schedule" or "flush", like the command
	file  string // "" if the caller has no config file
	name  string // of the schedule or flush job, if there is no file

	definedIn string // see flush.Member.DefinedIn; "" if there is a file, or the workers don't all report the same

	flags    []string // flags that select the config file; nil means -f
	commands text.CommandBuilder

	interval time.Duration // how long a flush worker sleeps when nothing is pending
}

// ScheduleFile returns the origin of a schedule defined in a file.
func ScheduleFile(file string) Origin { return Origin{group: "schedule", file: file} }

// ScheduleOnRedis returns the origin of a schedule for a caller without a config file.
func ScheduleOnRedis(name string) Origin { return Origin{group: "schedule", name: name} }

// FlushFile returns the origin of a flush job defined in a file, with the given interval.
func FlushFile(file string, interval time.Duration) Origin {
	return Origin{group: "flush", file: file, interval: interval}
}

// Command returns a command line for this schedule or flush job. verb is a subcommand with any fixed flags, separated
// by spaces. Pass user-defined values, such as job and table names, in args.
func (o Origin) Command(verb string, args ...string) string {
	return o.suggest("", verb, args...).commandLine()
}

// suggest returns a fix that ends with a command for this schedule or flush job. verb and args are as for Command.
func (o Origin) suggest(advice, verb string, args ...string) Fix {
	inGo := o.goEquivalent(verb, args)
	if inGo != "" && o.isGo() {
		return Fix{Advice: advice, Command: inGo, Verb: verb}
	}

	return Fix{Advice: advice, Command: o.shellCommand(verb, args), Verb: verb, InGo: inGo}
}

func (o Origin) shellCommand(verb string, args []string) string {
	if o.isFlushByName() {
		return o.flushCommandByName(verb, args)
	}

	if o.name != "" {
		switch {
		case len(args) == 1:
			return o.commands.LineFor("schedule "+verb, o.name+"/"+args[0])
		case verb == "ls", verb == "forget":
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

// configDiffers returns the state for processes whose settings differ from the config file.
func (o Origin) configDiffers(what string, processes []string) *State {
	file := cmp.Or(o.file, "the newest worker")
	problem := fmt.Sprintf("the %s of %s differ from those of %s", what, strings.Join(processes, " and "), file)
	fix := Fix{Advice: "deploy the same " + o.settings() + " to every host and restart"}
	if o.group == "schedule" {
		fix.Advice = "deploy the same config file to every host. A scheduler without --reload then needs a restart, " +
			"which terminates its running jobs unless it has --finish"
	}

	return &State{Name: StateConfig, Text: problem, Do: fix}
}
