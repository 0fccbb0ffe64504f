package config

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

// A place is a line and a column of a file, from 1.
type place struct{ line, column int32 }

// A transcript is a changed copy of a file. It knows where each of its characters comes from, so that errors
// name the place in the file.
type transcript struct {
	rest       string // the part of the file that is not copied yet
	from       place  // where rest begins
	text       []byte
	origins    []place // of each character of text
	lineStarts []int   // the index in origins of each line of text
}

func newTranscript(file string) transcript {
	return transcript{rest: file, from: place{1, 1}, origins: make([]place, 0, len(file)), lineStarts: []int{0}}
}

// column returns the column that the next character gets in the copy.
func (t *transcript) column() int { return len(t.origins) - t.lineStarts[len(t.lineStarts)-1] + 1 }

// replace writes text in place of the next n bytes.
func (t *transcript) replace(n int, text string) {
	t.text = append(t.text, text...)
	for _, c := range text {
		t.origins = append(t.origins, t.from)
		if c == '\n' {
			t.lineStarts = append(t.lineStarts, len(t.origins))
		}
	}

	for _, c := range t.rest[:n] {
		t.from.column++
		if c == '\n' {
			t.from = place{t.from.line + 1, 1}
		}
	}

	t.rest = t.rest[n:]
}

// keep copies the characters that begin in the next n bytes. It hides those that the parser refuses, or takes
// for the end of a line where editors show none.
func (t *transcript) keep(n int) {
	for n > 0 {
		c, size := utf8.DecodeRuneInString(t.rest)
		text := t.rest[:size]
		if (unicode.IsControl(c) && c != 0 && c != '\t' && c != '\n') || strings.ContainsRune("\u2028\u2029\uFFFE\uFFFF", c) {
			text = hideCharacter(c)
		}

		t.replace(size, text)
		n -= size
	}
}

// A hidden character is hiddenMark, followed by the character moved up by hiddenOffset. The parser takes both
// for letters. Unicode reserves the mark for the internal use of programs.
const (
	hiddenMark   = "\U0010FFFE"
	hiddenOffset = 0xF0000
)

func hideCharacter(c rune) string { return hiddenMark + string(c+hiddenOffset) }

// findOrigin returns the line and column in the file for those in the copy.
func (t *transcript) findOrigin(line, column int) (int, int) {
	if line < 1 {
		return line, column
	}

	origin := t.from
	if line <= len(t.lineStarts) {
		if i := t.lineStarts[line-1] + max(column-1, 0); i < len(t.origins) {
			origin = t.origins[i]
		}
	}

	return int(origin.line), int(origin.column)
}

// restoreTree gives the nodes their places in the file, and their hidden characters.
func (t *transcript) restoreTree(n *node) {
	n.Line, n.Column = t.findOrigin(n.Line, n.Column)
	parts := strings.Split(n.Value, hiddenMark)
	for i := 1; i < len(parts); i++ {
		c, size := utf8.DecodeRuneInString(parts[i])
		parts[i] = string(c-hiddenOffset) + parts[i][size:]
	}

	n.Value = strings.Join(parts, "")
	for _, part := range n.Content {
		t.restoreTree(part)
	}
}
