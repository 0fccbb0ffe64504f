package text

import (
	"fmt"
	"slices"
	"strings"
)

// A CommandBuilder formats the lockkeeper commands that messages suggest, so that a pasted command acts on the
// Redis that the message is about. The zero value adds no flags.
type CommandBuilder struct {
	RedisURL string   // value of --redis, without a password; "" omits the flag
	Flags    []string // other global flags and their values

	DatabaseURL string // value of LOCKKEEPER_DATABASE, without a password; "" omits the variable

	// PasswordVariables are the environment variables that must supply the passwords omitted from the command.
	PasswordVariables []string
}

// Line returns a shell command that runs lockkeeper with args and the global flags. If a password variable is
// unset, the shell reports its name instead of running the command.
func (b CommandBuilder) Line(args ...string) string {
	flags := b.Flags
	if b.RedisURL != "" {
		flags = append([]string{"--redis", b.RedisURL}, flags...)
	}

	endOfFlags := slices.Index(args, "--")
	if endOfFlags < 0 {
		endOfFlags = len(args)
	}

	var line strings.Builder
	for _, name := range b.PasswordVariables {
		line.WriteString(requireVariable(name))
	}

	if b.DatabaseURL != "" {
		fmt.Fprintf(&line, "LOCKKEEPER_DATABASE=%s ", ShellWord(b.DatabaseURL))
	}

	line.WriteString("lockkeeper ")
	line.WriteString(ShellLine(slices.Concat(args[:endOfFlags], flags, args[endOfFlags:])))
	return line.String()
}

// LineFor is like Line for a subcommand that takes the name of a lock, job or schedule. A name that looks like a flag
// goes after "--".
func (b CommandBuilder) LineFor(subcommand, name string, flags ...string) string {
	words := strings.Fields(subcommand)
	if strings.HasPrefix(name, "-") {
		return b.Line(slices.Concat(words, flags, []string{"--", name})...)
	}

	return b.Line(slices.Concat(words, []string{name}, flags)...)
}

// ConnectionFlags returns a copy of Flags without --prefix and its value.
func (b CommandBuilder) ConnectionFlags() (flags []string) {
	for flag := range slices.Chunk(b.Flags, 2) {
		if flag[0] != "--prefix" {
			flags = append(flags, flag...)
		}
	}

	return flags
}

// StripConnection removes the Redis URL, connection flags and password variables from the commands that b has formatted
// within a message. It keeps --prefix. The result is a single [Line].
func (b CommandBuilder) StripConnection(message string) string {
	parts := []string{" --redis " + ShellWord(b.RedisURL)}
	for flag := range slices.Chunk(b.ConnectionFlags(), 2) {
		parts = append(parts, " "+ShellLine(flag))
	}

	for _, name := range b.PasswordVariables {
		parts = append(parts, requireVariable(name))
	}

	message = Line(message)
	for _, part := range parts {
		message = strings.ReplaceAll(message, Line(part), "")
	}

	return message
}

// requireVariable returns a command prefix that makes the shell fail if a variable is unset.
func requireVariable(name string) string { return fmt.Sprintf("%[1]s=${%[1]s:?} ", name) }

// ShellLine joins words into a shell command, quoting them where necessary.
func ShellLine(words []string) string {
	quoted := make([]string, len(words))
	for i, word := range words {
		quoted[i] = ShellWord(word)
	}

	return strings.Join(quoted, " ")
}
