package config

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/textfile"
	"github.com/lockkeeper/lockkeeper/schedule"
)

// A Crontab has the settings that the text of a crontab lacks.
type Crontab struct {
	Name     string         // of the schedule
	Location *time.Location // of times without CRON_TZ; nil is unknown
	HasUsers bool           // a user stands before each command, as in /etc/crontab
	User     string         // the crontab's owner if HasUsers is false; "" is the user of the process
}

// ParseCrontab reads a crontab as crontab(5) describes it, and touches nothing else. Each command becomes a
// job. The error is an *Errors.
func ParseCrontab(text []byte, filename string, o Crontab) (*Schedule, error) {
	if e := textfile.CheckEncoding(text); e != nil {
		return nil, &Errors{File: filename, List: []Error{*e}}
	}
	s := &Schedule{File: filename, Name: o.Name, TTL: lockkeeper.DefaultTTL, History: DefaultHistory, Crontab: &o}
	r := &crontabReader{reader: reader{file: filename}, Crontab: o, schedule: s, names: make(map[string]int)}
	for i, line := range strings.Split(string(text), "\n") {
		r.number, r.line = i+1, line
		r.read(strings.TrimLeft(line, " \t"))
	}
	if err := trySchedule(s.Name); err != nil {
		r.fail(nil, "%s; say what the schedule is called: --name NAME", strings.TrimPrefix(err.Error(), "schedule: "))
	}
	switch n := len(s.Jobs); {
	case n == 0 && r.errors == nil:
		r.fail(nil, "no line of the crontab has a command")
	case n > maxEntries:
		r.fail(nil, "%d commands, and the limit is %d; make several files", n, maxEntries)
	}
	if err := r.err(); err != nil {
		return nil, err
	}
	return s, nil
}

// A crontabReader reads one line after the other. Variables hold for the lines below them.
type crontabReader struct {
	reader
	Crontab
	schedule *Schedule
	names    map[string]int // how many jobs have each name

	number int
	line   string

	env    []string
	shell  string
	jitter time.Duration
}

// failHere records what is wrong with a part of the line.
func (r *crontabReader) failHere(part, format string, args ...any) {
	before, _, _ := strings.Cut(r.line, part)
	r.failAt(r.number, utf8.RuneCountInString(before)+1, fmt.Sprintf(format, args...))
}

func (r *crontabReader) note(format string, args ...any) {
	r.schedule.Notes = append(r.schedule.Notes, fmt.Sprintf("%s:%d: ", r.file, r.number)+fmt.Sprintf(format, args...))
}

// variable fits NAME = VALUE, where either may be in quotes.
var variable = regexp.MustCompile(`^(?:"([^"=]+)"|'([^'=]+)'|([^\s"'=][^\s=]*))\s*=\s*(.*?)\s*$`)

// read reads a line without the white space before it.
func (r *crontabReader) read(line string) {
	if line == "" || line[0] == '#' {
		return
	}
	part := variable.FindStringSubmatch(line)
	if part == nil {
		r.command(strings.TrimPrefix(line, "-")) // the - keeps cronie from logging the command
		return
	}
	name, value := part[1]+part[2]+part[3], part[4]
	if value != "" && strings.ContainsAny(value[:1], `"'`) {
		quote := value[:1]
		inside, rest, closed := strings.Cut(value[1:], quote)
		if !closed || rest != "" {
			r.failHere(value, "%s: a value that begins with %s has to end with it, and have no other; only comments of their own lines are possible", name, quote)
			return
		}
		value = inside
	}
	r.set(name, value)
}

// set sets a variable, of which some are for cron itself.
func (r *crontabReader) set(name, value string) {
	switch name {
	case "LOGNAME", "USER": // no crontab can change them
		return
	case "SHELL":
		r.shell = value
	case "MAILTO":
		if value != "" {
			r.note("no mail is sent to %s; lockkeeper schedule history has the output of commands that failed", value)
		}
	case "CRON_TZ":
		location, err := time.LoadLocation(value)
		if err != nil || location == time.Local {
			r.failHere(value, "CRON_TZ: %q is unknown; write a name such as Europe/Berlin, America/New_York or UTC", value)
			location = time.UTC
		}
		r.Location = location
	case "RANDOM_DELAY":
		minutes, err := strconv.Atoi(value)
		if err != nil || minutes < 0 || minutes > 24*60 {
			r.failHere(value, "RANDOM_DELAY: %q is no number of minutes", value)
		}
		r.jitter = time.Duration(minutes) * time.Minute
	}
	r.env = slices.DeleteFunc(slices.Clone(r.env), func(v string) bool { return strings.HasPrefix(v, name+"=") })
	r.env = append(r.env, name+"="+value)
}

// command reads a line with a time and a command.
func (r *crontabReader) command(line string) {
	fields := 5
	if line != "" && line[0] == '@' {
		fields = 1
	}
	var times []string
	for range fields {
		var field string
		field, line = cutField(line)
		times = append(times, field)
	}
	when, user := strings.Join(times, " "), r.User
	id := when + " " + line
	if r.HasUsers {
		user, line = cutField(line)
	}
	switch {
	case times[0] == "@reboot":
		r.failHere("@reboot", "@reboot is about one machine, and a schedule about all of them; leave this line to cron, or use systemd, and make it a comment here")
		return
	case line == "":
		form := "five fields of time and a command, such as 30 2 * * * /usr/bin/report"
		if r.HasUsers {
			form = "five fields of time, a user and a command, such as 30 2 * * * root /usr/bin/report"
		}
		r.failHere(strings.TrimLeft(r.line, " \t"), "neither NAME=value nor %s", form)
		return
	case r.Location == nil:
		r.failHere(times[0], "in which time zone? Write it above this line, such as CRON_TZ=Europe/Berlin")
		return
	}
	if first, _ := cutField(line); first == "root" && !r.HasUsers {
		r.note("is root a user here, and not a program? Then add --crontab-users")
	}
	c := Command{Job: schedule.Job{When: schedule.Cron(when, r.Location), Jitter: r.jitter}, Grace: DefaultGrace, Location: r.Location, User: user, IsCron: true}
	for _, message := range leaves(runnable(c.Job).Check()) {
		r.failHere(times[0], "%s", strings.TrimPrefix(message, `schedule: job "trial": `))
	}
	shell := r.shell
	if shell == "" {
		shell = "/bin/sh"
	}
	text, input := cutInput(line)
	if strings.TrimSpace(text) == "" {
		r.failHere("%", "%s", `the command ends before it begins, because everything after % is its input; write \% for a percent sign`)
	}
	c.Args, c.Stdin, c.Env = []string{shell, "-c", text}, input, r.env
	c.Name = r.name(id, text)
	c.Detail = c.detail()
	r.schedule.Jobs = append(r.schedule.Jobs, c)
}

// cutField returns the first field of a line, and the rest without the white space between them.
func cutField(line string) (field, rest string) {
	end := strings.IndexAny(line, " \t")
	if end < 0 {
		return line, ""
	}
	return line[:end], strings.TrimLeft(line[end:], " \t")
}

// cutInput returns the command of a line, which ends at the first %, and its standard input, in which each %
// is a line break. Each \% is a %.
func cutInput(line string) (command, input string) {
	var b strings.Builder
	isInput := false
	for i := 0; i < len(line); i++ {
		switch {
		case line[i] == '\\' && i+1 < len(line):
			if i++; line[i] != '%' {
				b.WriteByte('\\')
			}
			b.WriteByte(line[i])
		case line[i] != '%':
			b.WriteByte(line[i])
		case isInput:
			b.WriteByte('\n')
		default:
			command, isInput = b.String(), true
			b.Reset()
		}
	}
	if !isInput {
		return b.String(), ""
	}
	if input = b.String(); input != "" && !strings.HasSuffix(input, "\n") {
		input += "\n"
	}
	return command, input
}

var (
	betweenCommands = regexp.MustCompile(`&&|\|\||[;(){}]`)
	notACommand     = regexp.MustCompile(`^(\w+=.*|if|then|else|elif|while|until|do|exec|!)$`)
	notInName       = regexp.MustCompile(`[^A-Za-z0-9._-]+`)
)

// preparing are commands that only prepare the real one of a line, if another command follows.
var preparing = []string{"cd", "test", "[", "sleep", "export"}

// name makes the name of a job from its program and a hash of its line. So the name stays when the line
// moves, and does not reveal the arguments. Equal lines are numbered.
func (r *crontabReader) name(line, command string) string {
	program := "job"
	for _, part := range betweenCommands.Split(command, -1) {
		words := slices.DeleteFunc(strings.Fields(part), notACommand.MatchString)
		if len(words) == 0 {
			continue
		}
		name := strings.Trim(notInName.ReplaceAllString(path.Base(words[0]), ""), ".-")
		program = cmp.Or(name[:min(len(name), 40)], "job")
		if !slices.Contains(preparing, words[0]) {
			break
		}
	}
	sum := sha256.Sum256([]byte(line))
	name := program + "-" + hex.EncodeToString(sum[:4])
	r.names[name]++
	if n := r.names[name]; n > 1 {
		name += "-" + strconv.Itoa(n)
	}
	return name
}
