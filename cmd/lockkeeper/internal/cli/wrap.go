package cli

import (
	"regexp"
	"slices"
	"strings"
)

// Wrap breaks text at spaces into one or more lines of at most width columns. A longer word stays whole, so that a name
// or URL can be copied, unless it is in a script that has no spaces, such as Chinese.
func Wrap(text string, width int) (lines []string) {
	for {
		end := lineEnd(text, width)
		if end == len(text) {
			return append(lines, text)
		}

		lines = append(lines, strings.TrimRight(text[:end], " "))
		text = strings.TrimLeft(text[end:], " ")
		if text == "" {
			return lines
		}
	}
}

// lineEnd returns the length in bytes of the first line of text.
func lineEnd(text string, width int) int {
	head := cutEnd(text, width)
	if head == text {
		return len(text)
	}

	if space := strings.LastIndexByte(text[:len(head)+1], ' '); space > 0 {
		return space
	}

	if wide := strings.LastIndexFunc(cutEnd(text, width+2), isWide); wide > 0 {
		return wide
	}

	if space := strings.IndexByte(text[1:], ' '); space >= 0 {
		return 1 + space
	}

	return len(text)
}

func isWide(r rune) bool { return runeWidth(r) == 2 }

// wrapProse is like Wrap, but puts each suggested command on an indented line of its own, however long it is.
func wrapProse(prose string, width int) (lines []string) {
	if strings.HasSuffix(prose, " --help") && TextWidth(prose) <= width {
		return []string{prose}
	}

	for {
		before, command, after := cutCommand(prose)
		if command == "" {
			return append(lines, Wrap(prose, width)...)
		}

		if open := strings.LastIndexByte(before, '('); open >= 0 && strings.HasPrefix(after, ")") {
			before = strings.TrimSpace(before[:open]) + "; " + before[open+1:]
			after = after[1:]
		}

		lines = append(lines, Wrap(strings.TrimRight(before, ": ")+":", width)...)
		lines = append(lines, "  "+command)
		if comment := shellComment.FindString(after); comment != "" {
			lines = append(lines, " "+comment)
			after = after[len(comment):]
		}

		prose = strings.TrimLeft(after, ".,; ")
		if prose == "" {
			return lines
		}
	}
}

// Suggested commands reach the terminal inside plain strings: errors, and texts that other processes have stored in
// Redis. They are therefore recognized by their syntax, and by the words that introduce them.

// wordPattern matches a word as text.ShellWord quotes it.
const wordPattern = `(?:\$'(?:\\.|[^'\\])*'|'[^']*'|"[^"]*"|\\.|[^ ;()'"#])+`

var (
	leadIn       = regexp.MustCompile(`(?i)(?::|\b(?:run|see|use|with|or)) `)
	shellProgram = regexp.MustCompile(`^(?:[A-Z_]+=` + wordPattern + ` )*(?:lockkeeper|redis-cli|htpasswd|chmod|sed)\b`)
	shellWord    = regexp.MustCompile(`^ ` + wordPattern)
	shellComment = regexp.MustCompile(`^ # [^;]*`)
	statement    = regexp.MustCompile(`^(?:(?:GRANT|ALTER|CREATE) [A-Z]|CONFIG SET|ACL SETUSER)[^;]*(?:;$)?`)
	goCall       = regexp.MustCompile(`^engine\.\w+\([^)]*\)`)
)

// connectives resume a sentence after a command.
var connectives = []string{"and", "as", "for", "if", "instead", "or", "to", "with"}

// cutCommand slices prose around the first command that it suggests. command is "" if there is none.
func cutCommand(prose string) (before, command, after string) {
	for _, match := range leadIn.FindAllStringIndex(prose, -1) {
		head, rest := prose[:match[1]], prose[match[1]:]
		if n := commandLength(rest); n > 0 && head != errorPrefix && !strings.HasSuffix(head, "usage: ") {
			return head, rest[:n], rest[n:]
		}
	}

	return prose, "", ""
}

// commandLength returns the length in bytes of the command that text starts with, or 0.
func commandLength(text string) int {
	program := shellProgram.FindString(text)
	if program == "" {
		return max(len(statement.FindString(text)), len(goCall.FindString(text)))
	}

	end := len(program)
	for {
		word := shellWord.FindString(text[end:])
		if word == "" {
			break
		}

		// A word that is last, or that a flag follows, is an argument even if it looks like prose.
		rest := text[end+len(word):]
		isArgument := rest == "" || rest[0] == ';' || strings.HasPrefix(rest, " -")
		if !isArgument && slices.Contains(connectives, word[1:]) {
			break
		}

		end += len(word)
		if !isArgument && strings.TrimRight(word, ".,") != word {
			return end - 1
		}
	}

	if end == len(program) { // only a mention of the program
		return 0
	}

	return end
}
