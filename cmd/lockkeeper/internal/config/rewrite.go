package config

import (
	"bytes"
	"encoding/json"
	"regexp"
	"slices"
	"strings"
)

// A rewriter converts a file to strict YAML in a single pass. This lets config files use unambiguous syntax that the
// parser rejects, such as [tar, -cf, -] and {id:int64}. Input that the parser accepts keeps its meaning, and errors are
// left for the parser to report.
type rewriter struct {
	transcript
	brackets   []byte // the [ and { that are open
	previous   byte   // the last of - ? : , [ { if nothing has followed it yet, or 0
	indent     int    // the column of the last key or dash outside brackets
	lastColumn int    // start of the last scalar, which may turn out to be a key
}

var (
	headerToken = regexp.MustCompile(`^[|>][-+\d]*[ \t]*`)

	// surrogatePair matches the JSON escape for a character above U+FFFF.
	surrogatePair = regexp.MustCompile(`^\\u[dD][89abAB][[:xdigit:]]{2}\\u[dD][c-fC-F][[:xdigit:]]{2}`)
)

// rewriteAsStrict converts text to strict YAML.
func rewriteAsStrict(text string) *transcript {
	w := &rewriter{transcript: newTranscript(text)}
	for w.rewriteGap(); w.rest != "" && len(w.brackets) <= maxDepth; w.rewriteGap() {
		w.rewriteToken()
	}

	w.keep(len(w.rest))
	return &w.transcript
}

// rewriteGap consumes the whitespace and comments before a token, and drops the comments' text.
func (w *rewriter) rewriteGap() {
	gap := w.rest[:gapLength(w.rest)]
	lastLine := strings.LastIndexByte(gap, '\n') + 1
	spaces := countSpaces(gap[lastLine:])
	isBelowItsKey := lastLine > 0 && w.previous != 0 && spaces+1 == w.indent && spaces == len(gap[lastLine:])
	separatesTexts := w.previous == 0 && strings.Contains(gap, "#") && !endsItem(w.rest[len(gap):])
	switch {
	case gap == "":
	case len(w.brackets) > 0 && !separatesTexts, isBelowItsKey && w.beginsWithValue(w.rest[len(gap):]):
		w.replace(len(gap), " ") // so its indentation does not matter
	default:
		for line := range strings.Lines(gap) {
			blanks, comment, hasComment := strings.Cut(strings.TrimSuffix(line, "\n"), "#")
			switch {
			case w.from.column > 1 && (blanks == "" || strings.Contains(blanks, "\t")):
				w.replace(len(blanks), " ")
			case w.from.column == 1 && w.previous != 0 && countSpaces(blanks) >= w.indent:
				w.replace(len(blanks), strings.ReplaceAll(blanks, "\t", ""))
			default:
				w.keep(len(blanks))
			}

			if hasComment {
				w.replace(1+len(comment), "#")
			}

			w.keep(strings.Count(line, "\n"))
		}
	}
}

// beginsWithValue reports whether s starts with a value rather than a key or a list item.
func (w *rewriter) beginsWithValue(s string) bool {
	if s == "" || (w.indent == 1 && markerLength(s) > 0) || (strings.Contains("-?", s[:1]) && isBlankAt(s, 1)) {
		return false
	}

	end := quotedLength(s)
	if end == 0 {
		end = w.measurePlain(s)
	}

	return s[0] == '[' || s[0] == '{' || !strings.HasPrefix(strings.TrimLeft(s[end:], " \t"), ":")
}

// rewriteToken consumes one YAML indicator or scalar.
func (w *rewriter) rewriteToken() {
	c, sign := w.rest[0], byte(0)
	switch {
	case w.from.column == 1 && markerLength(w.rest) > 0:
		w.keep(markerLength(w.rest))
		w.indent = 0
	case c == '[' || c == '{':
		w.brackets, sign = append(w.brackets, c), c
		w.keep(1)
	case w.closesBracket(c):
		w.brackets = w.brackets[:len(w.brackets)-1]
		w.keep(1)
	case w.beginsWithSeparator():
		w.rewriteSeparator()
		sign = c
	case c == '&' || c == '*' || c == '!':
		w.keep(lengthBefore(w.rest, " \t\n\f\r,[]{}"))
		sign = w.previous
	case (c == '|' || c == '>') && len(w.brackets) == 0:
		w.rewriteBlockScalar()
	case c == '"' || c == '\'':
		w.rewriteQuoted()
	default:
		w.rewritePlain()
	}

	w.previous = sign
}

// closesBracket reports whether c is a ] or } with a matching open bracket. An unmatched one is ordinary text.
func (w *rewriter) closesBracket(c byte) bool {
	return (c == ']' && slices.Contains(w.brackets, '[')) || (c == '}' && slices.Contains(w.brackets, '{'))
}

// isInBraces reports whether the innermost bracket is {.
func (w *rewriter) isInBraces() bool { return bytes.HasSuffix(w.brackets, []byte("{")) }

// beginsWithSeparator reports whether the next character is one of - ? : , and acts as an indicator rather than as part
// of a scalar.
func (w *rewriter) beginsWithSeparator() bool {
	switch w.rest[0] {
	case ',':
		return len(w.brackets) > 0
	case '-':
		return isBlankAt(w.rest, 1) && (len(w.brackets) == 0 || !endsItem(w.rest[1:]))
	case '?':
		isValue := w.previous != 0 && (w.rest == "?" || w.rest[1] == '\n') && !continuesAt(w.rest[1:], w.column())
		if len(w.brackets) > 0 {
			isValue = endsItem(w.rest[1:])
		}

		return isBlankAt(w.rest, 1) && !isValue
	case ':':
		if len(w.brackets) > 0 {
			return w.previous == 0
		}

		return isBlankAt(w.rest, 1)
	}

	return false
}

// rewriteSeparator consumes one of - ? : , and records the indentation that it establishes.
func (w *rewriter) rewriteSeparator() {
	c := w.rest[0]
	switch {
	case c == ',' && w.previous == '{':
		w.replace(1, "")
		return
	case len(w.brackets) > 0:
	case c == ':':
		w.indent = min(w.lastColumn, w.column())
	default:
		w.indent = w.column()
	}

	w.keep(1)
	if !isBlankAt(w.rest, 0) {
		w.replace(0, " ")
	}
}

// rewriteBlockScalar consumes a | or > header and the block that follows it.
func (w *rewriter) rewriteBlockScalar() {
	header := headerToken.FindString(w.rest)
	w.keep(len(header))
	if strings.HasPrefix(w.rest, "#") {
		comment, _, _ := strings.Cut(w.rest, "\n")
		w.replace(len(comment), "")
	}

	minIndent, isKnown := w.indent, strings.ContainsAny(header, "123456789")
	for strings.HasPrefix(w.rest, "\n") {
		w.keep(1)
		line, _, _ := strings.Cut(w.rest, "\n")
		switch spaces := countSpaces(line); {
		case spaces == len(line) && !isKnown, spaces < minIndent && strings.Trim(line, " \t") == "":
			w.replace(len(line), "")
			continue
		case spaces < minIndent:
			return
		case !isKnown:
			minIndent, isKnown = spaces, true
		}

		w.keep(len(line))
	}
}

// rewriteQuoted consumes a quoted scalar.
func (w *rewriter) rewriteQuoted() {
	w.lastColumn = w.column()
	hasEscapes := w.rest[0] == '"'
	for after := len(w.rest) - quotedLength(w.rest); len(w.rest) > after; {
		if hasEscapes && w.rest[0] == '\\' {
			var character string
			if pair := surrogatePair.FindString(w.rest); pair != "" && json.Unmarshal([]byte(`"`+pair+`"`), &character) == nil {
				w.replace(len(pair), character)
				continue
			}

			w.keep(1)
		}

		w.keep(1)
	}
}

// rewritePlain consumes an unquoted scalar, and hides characters that the parser would treat as indicators.
func (w *rewriter) rewritePlain() {
	w.lastColumn = w.column()
	size := w.measurePlain(w.rest)
	if w.isInBraces() && (w.previous == '{' || w.previous == ',') {
		size = measureKey(w.rest, size)
	}

	text := strings.TrimRight(w.rest[:size], " \t\n")
	for i, c := range text {
		if strings.ContainsRune(":]}", c) || (i == 0 && strings.ContainsRune(",%?", c)) || text == "-" {
			w.replace(1, hideCharacter(c))
		} else {
			w.keep(1)
		}
	}
}

// measurePlain returns the length of the unquoted scalar at the start of s.
func (w *rewriter) measurePlain(s string) int {
	mayHaveColons := w.isInBraces() && w.previous == ':'
	for i := 1; i < len(s); i++ {
		switch c := s[i]; {
		case c == '#' && isBlankAt(s, i-1), c == ':' && isBlankAt(s, i+1) && !mayHaveColons:
			return i
		case len(w.brackets) > 0 && (c == ',' || c == '[' || c == '{' || w.closesBracket(c)):
			return i
		case c == '\n':
			if len(w.brackets) == 0 && !continuesAt(s[i:], max(w.indent, 1)) {
				return i
			}

			next := strings.TrimLeft(s[i:], " \t\n")
			i = len(s) - len(next) - 1
			// A colon on a continuation line indicates a missing comma or bad indentation, unless the line holds
			// command options such as -H "Accept: text/csv".
			isOption := strings.HasPrefix(next, "-") && !isBlankAt(next, 1)
			mayHaveColons = len(w.brackets) == 0 && isOption
		}
	}

	return len(s)
}

// continuesAt reports whether the next nonblank line is indented by at least indent spaces.
func continuesAt(s string, indent int) bool {
	gap := s[:len(s)-len(strings.TrimLeft(s, " \t\n"))]
	return gap != s && countSpaces(gap[strings.LastIndexByte(gap, '\n')+1:]) >= indent
}

// measureKey returns the length of the flow mapping key at the start of s[:size]. The key ends at its first colon, as
// in {id:int64}, unless a value follows a later colon, as in {user:name: text}.
func measureKey(s string, size int) int {
	colon := strings.IndexByte(s[1:size], ':') + 1
	if colon == 0 || strings.HasPrefix(s[colon:], "://") {
		return size
	}

	if strings.HasPrefix(s[size:], ":") && !endsItem(s[size+1:]) && s[colon+1] != '"' && s[colon+1] != '\'' {
		return size
	}

	return colon
}

// endsItem reports whether a comma or a closing bracket comes next.
func endsItem(s string) bool {
	s = strings.TrimLeft(s, " \t\n")
	return s != "" && strings.Contains(",]}", s[:1])
}

func isBlankAt(s string, i int) bool {
	return i >= len(s) || s[i] == ' ' || s[i] == '\t' || s[i] == '\n'
}

func countSpaces(line string) int { return len(line) - len(strings.TrimLeft(line, " ")) }
