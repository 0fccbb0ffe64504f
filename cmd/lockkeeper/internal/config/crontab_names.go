package config

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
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

// setupCommands are ignored when naming a job, provided that another command follows them.
var setupCommands = []string{"cd", "test", "[", "sleep", "export"}

// A jobLine is the crontab line that defines a job.
type jobLine struct {
	number   int
	id       string // the line, with single spaces between the time fields
	command  string // without its input
	name     string // from the comment above it, or ""
	nameLine int    // the number of that comment's line
}

// A CronLine identifies a crontab entry's job and distinguishes it from those of identical lines. It contains neither
// the command's arguments nor the values of variables, except as IsBaseNameValue says.
type CronLine struct {
	BaseName  string            // program name plus a hash of the line without trailing whitespace
	Variables map[string]string // hashed values of the variables in effect, by name

	// IsBaseNameValue reports that the program name in BaseName, NumberedName and UntrimmedName is really part of a
	// value in the command, such as a token. These names find existing jobs, and no new job gets them.
	IsBaseNameValue bool

	// GivenName is the name in the comment above the entry, or "".
	GivenName string

	// Name and FormerName are the names that a new job derives from the entry itself.
	Name, FormerName string

	// VariantName is the derived name with a hash of the variables.
	VariantName string

	// NumberedName numbers identical lines by position, which is how release 0.3 stored them. UntrimmedName is the name
	// under which release 0.2 stored the job if its line has trailing whitespace, and otherwise "".
	NumberedName, UntrimmedName string
}

// SetDerivedNames names a crontab job, given the names that are derived from its entry. If a comment names the entry,
// the derived name becomes its former name. The job then shares its ticks and its pause with schedulers that ignore the
// comment, lack it or have another name in it.
func (c *Command) SetDerivedNames(name, formerName string) {
	c.Name, c.FormerName = name, formerName
	c.ReserveFormerName = c.Line.GivenName != "" && c.Line.GivenName != name
	if c.ReserveFormerName {
		c.Name, c.FormerName = c.Line.GivenName, name
	}
}

// HasValueInName reports whether a crontab job's name contains part of a value in its command.
func (c *Command) HasValueInName() bool {
	return c.Line != nil && c.Line.IsBaseNameValue && strings.HasPrefix(c.Name, c.Line.BaseName)
}

// nameJobs names each job after its program and a hash of its line, so that moving the line doesn't rename the job.
// Identical lines with different variables also get a hash of the variables. Any remaining duplicates are numbered.
//
// These names apply to new jobs. Package schedulecmd preserves the names of jobs that already exist in Redis.
// So schedule check shows these names, whereas schedule ls shows those in use. Commands with --crontab accept either.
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
		line.Name, line.FormerName = line.NumberedName, line.UntrimmedName
		if hasVariants[line.BaseName] {
			line.Name, line.FormerName = count.next(line.VariantName), line.NumberedName
		}

		if line.IsBaseNameValue {
			line.FormerName = ""
		}

		if line.IsBaseNameValue && !hasVariants[line.BaseName] {
			line.Name = count.next(unnamedProgram + "-" + shortHash(trimEnd(r.jobLines[i].id)))
		}

		jobs[i].SetDerivedNames(line.Name, line.FormerName)
	}
}

// checkNames rejects a given name that another entry has too, or derives from its line.
func (r *crontabReader) checkNames() {
	lines := make(map[string]int)
	for i, l := range r.jobLines {
		job := &r.schedule.Jobs[i]
		lines[job.Line.Name] = l.number
		lines[job.FormerName] = l.number
	}

	for _, l := range r.jobLines {
		if l.name == "" {
			continue
		}

		if other, isTaken := lines[l.name]; isTaken && other != l.number {
			r.failAt(l.nameLine, 1, fmt.Sprintf("duplicate job name %s, also used by the entry on line %d", l.name, other))
			continue
		}

		lines[l.name] = l.number
	}
}

// describeLines sets each job's Line and Source. Lines with trailing whitespace are numbered last, because stored
// jobs have those names.
func (r *crontabReader) describeLines() {
	jobs, count := r.schedule.Jobs, make(nameCount)
	file := filepath.Base(r.file)
	if file == "-" {
		file = "stdin"
	}

	for i, l := range r.jobLines {
		program, offset := programName(l.command)
		hash := shortHash(trimEnd(l.id))
		line := &CronLine{
			BaseName:        program + "-" + hash,
			Variables:       make(map[string]string),
			IsBaseNameValue: program != unnamedProgram && isInsideValue(l.command, offset),
			GivenName:       l.name,
		}
		for _, v := range jobs[i].Env {
			name, _, _ := strings.Cut(v, "=")
			line.Variables[name] = shortHash(trimEnd(l.id) + "\n" + v)
		}

		line.NumberedName = count.next(program + "-" + shortHash(l.id))
		if line.IsBaseNameValue {
			program = unnamedProgram
		}

		variables := strings.Join(slices.Sorted(slices.Values(jobs[i].Env)), "\n")
		line.VariantName = program + "-" + hash + "-" + shortHash(trimEnd(l.id)+"\n"+variables)
		jobs[i].Line = line
		jobs[i].Source = file + ":" + strconv.Itoa(l.number)
	}

	for i, l := range r.jobLines {
		if trimEnd(l.id) == l.id {
			continue
		}

		line := jobs[i].Line
		line.UntrimmedName, line.NumberedName = line.NumberedName, count.next(line.BaseName)
	}
}

// A nameCount counts the uses of each name.
type nameCount map[string]int

// next returns name, with a numeric suffix if it has been used before.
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

// unnamedProgram stands for a program whose name has no usable characters, or may be a secret.
const unnamedProgram = "job"

// programName returns a command's main program, sanitized for use in a job name, and the offset of the word that it
// comes from. It ignores quoting, and must keep doing so, because hosts with different versions must agree on the name.
func programName(command string) (program string, offset int) {
	program = unnamedProgram
	end := 0 // of the previous word
	for _, part := range betweenCommands.Split(command, -1) {
		first := ""
		for word := range strings.FieldsSeq(part) {
			start := end + strings.Index(command[end:], word)
			end = start + len(word)
			if first == "" && !notACommand.MatchString(word) {
				first, offset = word, start
			}
		}

		if first == "" {
			continue
		}

		name := strings.Trim(notInName.ReplaceAllString(path.Base(first), ""), ".-")
		program = cmp.Or(name[:min(len(name), 40)], unnamedProgram)
		if !slices.Contains(setupCommands, first) {
			break
		}
	}

	return program, offset
}

// literalSeparator matches a final character that separates words for programName, but not for the shell.
var literalSeparator = regexp.MustCompile(`(?:\\.|[{}])$`)

// isInsideValue reports whether the word that programName found at offset is really part of a literal value.
func isInsideValue(command string, offset int) bool {
	switch findUnclosed(command[:offset]) {
	case "'", `"`:
		return true
	case "${": // a variable's name is harmless, but its default value isn't
		expansion, _, _ := strings.Cut(command[offset:], "}")
		return strings.ContainsAny(expansion, "-=+")
	}

	return literalSeparator.MatchString(command[:offset])
}
