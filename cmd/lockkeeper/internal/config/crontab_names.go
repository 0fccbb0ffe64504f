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
)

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
