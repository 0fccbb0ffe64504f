package config

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"path"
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

// nameJobs names each job after its program and a hash of its line. So the name stays when the line moves,
// and does not reveal the arguments. Equal lines are numbered.
//
// White space at the end of a line does not count. The release e4841e22bb9a hashes it too, so such a line
// has that name as its former one. These lines are numbered last, so that all others keep their names.
func (r *crontabReader) nameJobs() {
	count := make(map[string]int)
	newName := func(l jobLine, id string) string {
		sum := sha256.Sum256([]byte(id))
		name := programName(l.command) + "-" + hex.EncodeToString(sum[:4])
		if count[name]++; count[name] > 1 {
			name += "-" + strconv.Itoa(count[name])
		}
		return name
	}
	jobs := r.schedule.Jobs
	for i, l := range r.jobLines {
		jobs[i].Name = newName(l, l.id)
	}
	for i, l := range r.jobLines {
		if trimmed := trimEnd(l.id); trimmed != l.id {
			jobs[i].FormerName, jobs[i].Name = jobs[i].Name, newName(l, trimmed)
			r.number = l.number
			r.note("this line ends with white space, so older versions call its job %s; remove the white space only when no machine runs an older version", jobs[i].FormerName)
		}
	}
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
