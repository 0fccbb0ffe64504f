package config

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

// A place is a 1-based line and column.
type place struct{ line, column int32 }

// A transcript is a rewritten copy of a file with a source map, so that errors can report positions in the original.
type transcript struct {
	rest       string // the part of the file that is not copied yet
	from       place  // where rest begins
	text       []byte
	origins    []place // original position of each character in text
	lineStarts []int   // the index in origins of each line of text
}

func newTranscript(file string) transcript {
	return transcript{rest: file, from: place{1, 1}, origins: make([]place, 0, len(file)), lineStarts: []int{0}}
}

// column returns the output column of the next character.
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

// keep copies the characters that start in the next n bytes. It hides those that the parser rejects, and those that the
// parser treats as line breaks but editors don't.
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

// To hide a character from the parser, we write hiddenMark followed by its code point plus hiddenOffset. The parser
// treats both as ordinary text. The mark is a Unicode noncharacter, reserved for internal use.
const (
	hiddenMark   = "\U0010FFFE"
	hiddenOffset = 0xF0000
)

func hideCharacter(c rune) string { return hiddenMark + string(c+hiddenOffset) }

// findOrigin maps a position in the copy to the original file.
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

// restoreTree recursively restores the nodes' original positions and hidden characters.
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
