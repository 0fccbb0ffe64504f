package config

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

var (
	betweenCommands = regexp.MustCompile(`&&|\|\||[;(){}]`)
	notACommand     = regexp.MustCompile(`^(\w+=.*|if|then|else|elif|while|until|do|exec|!)$`)
	notInName       = regexp.MustCompile(`[^A-Za-z0-9._-]+`)
)

// preparing are commands that only prepare the real one of a line, if another command follows.
var preparing = []string{"cd", "test", "[", "sleep", "export"}

// A jobLine is where a job comes from.
type jobLine struct {
	number  int
	id      string // the line, with single spaces between the fields of time
	command string // without its input
}

// A CronLine has what tells the job of a crontab's line from those of equal lines. None of it reveals the arguments
// of the command, or the values of variables.
type CronLine struct {
	BaseName  string            // the program, and a hash of the line without white space at its end
	Variables map[string]string // that hold for the line: hashes of their values, by their names

	// VariantName is BaseName with a hash of the variables.
	VariantName string

	// NumberedName is the job's name in the release 7211ad763472, which numbers equal lines by their position.
	// UntrimmedName is its name in e4841e22bb9a if the line ends with white space, and otherwise "".
	NumberedName, UntrimmedName string
}

// nameJobs names each job after its program and a hash of its line, so the name stays when the line moves. Equal
// lines under different variables also get a hash of these. Lines that are equal in that too are numbered.
//
// These are the names of jobs that are new to Redis. A job that Redis knows keeps its name; package schedulecmd
// sees to that.
func (r *crontabReader) nameJobs() {
	jobs := r.schedule.Jobs
	r.describeLines()
	firstVariant, hasVariants := make(map[string]string), make(map[string]bool)
	for i := range jobs {
		line := jobs[i].Line
		firstVariant[line.BaseName] = cmp.Or(firstVariant[line.BaseName], line.VariantName)
		if firstVariant[line.BaseName] != line.VariantName {
			hasVariants[line.BaseName] = true
		}
	}

	count := make(nameCount)
	for i := range jobs {
		line := jobs[i].Line
		jobs[i].Name, jobs[i].FormerName = line.NumberedName, line.UntrimmedName
		if hasVariants[line.BaseName] {
			jobs[i].Name, jobs[i].FormerName = count.next(line.VariantName), line.NumberedName
		}
	}
}

// describeLines sets Line and Source in each job. The releases number the lines with white space at their end last.
func (r *crontabReader) describeLines() {
	jobs, count := r.schedule.Jobs, make(nameCount)
	file := filepath.Base(r.file)
	if file == "-" {
		file = "stdin"
	}

	for i, l := range r.jobLines {
		program := programName(l.command)
		line := &CronLine{BaseName: program + "-" + shortHash(trimEnd(l.id)), Variables: make(map[string]string)}
		for _, v := range jobs[i].Env {
			name, _, _ := strings.Cut(v, "=")
			line.Variables[name] = shortHash(trimEnd(l.id) + "\n" + v)
		}

		line.VariantName = line.BaseName + "-" + shortHash(trimEnd(l.id)+"\n"+strings.Join(slices.Sorted(slices.Values(jobs[i].Env)), "\n"))
		line.NumberedName = count.next(program + "-" + shortHash(l.id))
		jobs[i].Line = line
		jobs[i].Source = file + ":" + strconv.Itoa(l.number)
	}

	for i, l := range r.jobLines {
		if trimEnd(l.id) == l.id {
			continue
		}

		line := jobs[i].Line
		line.UntrimmedName, line.NumberedName = line.NumberedName, count.next(line.BaseName)
		r.number = l.number
		r.note("this line has trailing whitespace, so older versions name its job %s; keep the whitespace until every host is upgraded", line.UntrimmedName)
	}
}

// A nameCount has how often each name was given.
type nameCount map[string]int

// next returns a name, with a number from its second use on.
func (c nameCount) next(name string) string {
	c[name]++
	if c[name] == 1 {
		return name
	}

	return name + "-" + strconv.Itoa(c[name])
}

func shortHash(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:4])
}

func trimEnd(line string) string { return strings.TrimRightFunc(line, unicode.IsSpace) }

// programName returns the main program of a command, as a part of a name.
func programName(command string) string {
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

	return program
}
