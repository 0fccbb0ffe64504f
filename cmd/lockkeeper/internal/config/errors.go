package config

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/textfile"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// maxErrors is the maximum number of errors reported for one file.
const maxErrors = 100

// An Error describes a problem at one position in a file.
type Error = textfile.Error

// Errors lists the errors in a file, sorted by position.
type Errors struct {
	File string
	List []Error
	More int // number of errors omitted from List

	// Assumed is set if all errors are required settings that a flush config file lacks. It has arbitrary values for
	// them, so it must only be used for further checks.
	Assumed *File
}

// Error formats each error on its own line, as file:line:column: message.
func (e *Errors) Error() string {
	lines := make([]string, len(e.List), len(e.List)+1)
	for i, one := range e.List {
		lines[i] = fmt.Sprintf("%s:%d:%d: %s", e.File, one.Line, one.Column, one.Message)
	}

	if e.More > 0 {
		lines = append(lines, fmt.Sprintf("%s: and %d more errors; only the first %d are shown", e.File, e.More, maxErrors))
	}

	return strings.Join(lines, "\n")
}

// fail records an error at a node.
func (r *reader) fail(at *node, format string, args ...any) {
	line, column := position(at)
	r.failAt(line, column, fmt.Sprintf(format, args...))
}

// maxMessage limits the length of a message in bytes, since it may quote a long value.
const maxMessage = 1000

func (r *reader) failAt(line, column int, message string) {
	message = text.HidePasswords(message)
	if len(message) > maxMessage {
		message = strings.ToValidUTF8(message[:maxMessage], "") + "..."
	}

	r.errors = append(r.errors, Error{Line: line, Column: column, Message: message})
}

// err returns the recorded errors, or nil.
func (r *reader) err() error {
	if len(r.errors) == 0 {
		return nil
	}

	slices.SortStableFunc(r.errors, func(a, b Error) int {
		return cmp.Or(cmp.Compare(a.Line, b.Line), cmp.Compare(a.Column, b.Column))
	})

	shown := min(len(r.errors), maxErrors)
	return &Errors{File: r.file, List: r.errors[:shown], More: len(r.errors) - shown}
}
