package config

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/textfile"
)

// A Crontab has the settings that the text of a crontab lacks.
type Crontab struct {
	Name     string         // of the schedule
	Location *time.Location // of times without CRON_TZ; nil is unknown
	HasUsers bool           // a user stands before each command, as in /etc/crontab
	User     string         // the crontab's owner if HasUsers is false; "" is the user of the process
	Machine  Machine        // nil is unknown

	// CronFile is a file from which the cron of this machine would run the same commands, or "".
	CronFile string
}

// A Machine tells a program from a user or a day of the week, where a word of a line could be either.
type Machine interface {
	HasUser(name string) bool
	HasProgram(name string, env []string) bool // env has the variables of the crontab
}

// ParseCrontab reads a crontab as Debian's cron and cronie do. Each command becomes a job, and a line gets
// a note where its job differs from either. The error is an *Errors.
func ParseCrontab(text []byte, filename string, o Crontab) (*Schedule, error) {
	if bytes.IndexByte(text, 0) >= 0 { // cron takes all other bytes, in any encoding
		return nil, &Errors{File: filename, List: []Error{*textfile.CheckEncoding(text)}}
	}

	s := &Schedule{File: filename, Name: o.Name, TTL: lockkeeper.DefaultTTL, RunTTL: DefaultRunTTL, History: DefaultHistory, Crontab: &o}
	r := &crontabReader{reader: reader{file: filename}, Crontab: o, schedule: s, machineZone: o.Location}
	for i, line := range strings.Split(string(text), "\n") {
		r.number, r.line = i+1, line
		r.read(strings.TrimLeft(line, " \t"))
	}

	r.nameJobs()
	if err := trySchedule(s.Name); err != nil {
		r.fail(nil, "%s; set the schedule name with --name NAME", strings.TrimPrefix(err.Error(), "schedule: "))
	}

	switch n := len(s.Jobs); {
	case n == 0 && r.errors == nil && !r.hasSkipped:
		r.fail(nil, "the crontab contains no commands")
	case n > maxEntries:
		r.fail(nil, "%d commands exceed the limit of %d; split the file", n, maxEntries)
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
	jobLines []jobLine // of the jobs of the schedule

	machineZone *time.Location // nil is unknown
	hasSkipped  bool           // a line has a command, but no job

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

// failLine records what is wrong with the whole line.
func (r *crontabReader) failLine(format string, args ...any) {
	r.failHere(strings.TrimLeft(r.line, " \t"), format, args...)
}

// failField records what is wrong with a field of the line's time, counted from 0.
func (r *crontabReader) failField(index int, format string, args ...any) {
	rest := strings.TrimPrefix(strings.TrimLeft(r.line, " \t"), "-")
	for range index {
		_, rest = cutField(rest)
	}

	r.failAt(r.number, utf8.RuneCountInString(r.line[:len(r.line)-len(rest)])+1, fmt.Sprintf(format, args...))
}

// skip notes why a line that cron takes does not become a job.
func (r *crontabReader) skip(format string, args ...any) {
	r.hasSkipped = true
	r.note("this line is skipped: "+format, args...)
}

func (r *crontabReader) note(format string, args ...any) {
	r.schedule.Notes = append(r.schedule.Notes, fmt.Sprintf("%s:%d: ", r.file, r.number)+fmt.Sprintf(format, args...))
}

// variable fits NAME = VALUE, where either may be in quotes.
var variable = regexp.MustCompile(`^(?:"([^"=]+)"|'([^'=]+)'|([^\s"'=][^\s=]*))\s*=\s*(.*?)\s*$`)

// CommandLines returns the lines of a crontab that are neither comments nor variables, with single spaces.
func CommandLines(text []byte) (lines []string) {
	for line := range strings.Lines(string(text)) {
		if line = strings.Join(strings.Fields(line), " "); line != "" && line[0] != '#' && !variable.MatchString(line) {
			lines = append(lines, line)
		}
	}

	return lines
}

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
			r.failHere(value, "%s: a quoted value must end at its second %s; comments need a line of their own", name, quote)
			return
		}

		value = inside
		if n := len(value); strings.TrimRight(value, " \t") != value || (n > 1 && value[0] == value[n-1] && strings.ContainsAny(value[:1], `"'`)) {
			r.note("%s keeps everything between its quotes, as in cronie; Debian's cron strips trailing whitespace and nested quotes", name)
		}
	}

	r.set(name, value)
}

// set sets a variable, of which some are for cron itself.
func (r *crontabReader) set(name, value string) {
	switch name {
	case "LOGNAME": // no crontab can change it
		return
	case "USER":
		r.note("USER is set as in Debian's cron, but does not change who runs the commands; cronie ignores this line")
	case "SHELL":
		r.shell = value
	case "MAILTO":
		if value != "" {
			r.note("no mail is sent to %s; lockkeeper schedule history shows the output of failed commands", value)
		}
	case "CRON_TZ":
		r.setZone(value)
	case "RANDOM_DELAY":
		minutes, err := strconv.Atoi(value)
		if err != nil || minutes < 0 || minutes > 24*60 {
			r.note("RANDOM_DELAY is ignored, because %q is not a number of minutes from 0 to 1440", value)
			minutes = 0
		}

		r.jitter = time.Duration(minutes) * time.Minute
	}

	r.env = slices.DeleteFunc(slices.Clone(r.env), func(v string) bool { return strings.HasPrefix(v, name+"=") })
	r.env = append(r.env, name+"="+value)
}

// setZone sets the time zone of the lines below.
func (r *crontabReader) setZone(name string) {
	location, err := time.LoadLocation(strings.TrimPrefix(name, ":"))
	if err != nil || location == time.Local {
		r.failHere(name, "CRON_TZ: unknown time zone %q; use a name such as Europe/Berlin, America/New_York or UTC", name)
		location = time.UTC
	}

	r.Location = location
	if name == "" && r.machineZone != nil && r.machineZone.String() != "UTC" {
		r.note("an empty CRON_TZ means UTC here, but cron uses this host's time zone (%s); set the zone explicitly", r.machineZone)
	}
}
