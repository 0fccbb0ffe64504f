package config

import (
	"errors"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"
)

// A mistake pairs the pattern of a common YAML error with a hint for fixing it.
type mistake struct {
	line *regexp.Regexp
	hint string // may refer to submatches such as $1; must not echo values that could be passwords
}

// misread lists mistakes that are valid YAML, and therefore surface as missing or unknown settings.
var misread = []mistake{
	{regexp.MustCompile(`^"[-\s]*\w+:.*""|^\s*\w+:[,;\t]+$|^\w+;.*;$`), "this line looks like a CSV export; remove the extra quotes and commas in a text editor"},
	{regexp.MustCompile(`^\s*([–—−])\s`), "$1 is a typographic dash; use - instead"},
	{regexp.MustCompile(`^[-\s]*[` + noBreakSpaces + `]|^[-\s]*[\w"']+:[` + noBreakSpaces + `]`), "unexpected non-breaking space; replace it with a regular space"},
	{regexp.MustCompile(`^[-\s{]*["']?([a-z_]+)["']?:[^\s/:]`), "$1: " + missingSpace},
	{regexp.MustCompile(`^[-\s{]*[` + curlyQuotes + `]`), "unexpected curly quote; use \" instead"},
	fullWidthColon,
}

// fullWidthColon is a key followed by U+FF1A, which Chinese and Japanese input methods produce. The key begins the line,
// or follows a brace or comma outside quotes and comments.
var fullWidthColon = mistake{
	regexp.MustCompile(`^(?:[-\s]*|(?:[^#"']|"[^"]*"|'[^']*')*[{,]\s*)(?:[\pL\w]+|"[^"]*"|'[^']*')\s*：`),
	"unexpected full-width colon (：); use an ASCII colon and a space instead",
}

const missingSpace = "a space is missing after the colon"

// unquoted matches the start of a line, up to a position outside quotes and comments.
const unquoted = `^(?:[^#"']|"[^"]*"|'[^']*')*`

// bareOperator matches a list up to an unquoted item that begins with a shell operator, as in [date, >, log].
const bareOperator = `\s+\[(?:[^\]"']|"[^"]*"|'[^']*')*?,\s*(>>?|\|\|?|&&)`

// unreadable lists mistakes that cause YAML syntax errors.
var unreadable = []mistake{
	{regexp.MustCompile("^```"), "unexpected Markdown code fence; remove this line"},
	{regexp.MustCompile(`^ *\t`), "YAML can't be indented with tabs; use spaces"},
	{regexp.MustCompile(`^[-\s]*cron:\s+([*@][^#]*?)\s*(?:#.*)?$`), `cron: an expression that begins with * or @ must be quoted: "$1"`},
	{regexp.MustCompile(`\brun:` + bareOperator), `run: $1 needs a shell; replace "run" with "shell", and write the command as one string`},
	{regexp.MustCompile(`\bon_failure:` + bareOperator), `on_failure: $1 needs a shell; write [sh, -c, "COMMAND"]`},
	{regexp.MustCompile(`^[-\s]*(\w+):\s+[*&!@` + "`" + `]`), "$1: a value that begins with * & ! @ or ` must be quoted"},
	{regexp.MustCompile(unquoted + `(?:[\[,]|:\s)\s*(-)\s*[,\]}]`), `a single $1 must be quoted: "$1"`},
	{regexp.MustCompile(`^[-\s]*\w+:\s+([-?])\s*$`), `a single $1 must be quoted: "$1"`},
	{regexp.MustCompile(`^\s*(?:-|\w+:)\s+([%,\]}])`), "a value that begins with $1 must be quoted"},
	{regexp.MustCompile(unquoted + `[{,]\s*\w+:[\[{]`), missingSpace},
	{regexp.MustCompile(`^[^#]*\x{FFFD}`), "invalid UTF-8; save the file as UTF-8"},
	{regexp.MustCompile(`^[-\s]*(\w+):\s+(?:(\{)[^}]*\}|(\[)[^\[\]]*\])\s*[^\s#]`), "$1: a value that begins with $2$3 must be quoted"},
	{regexp.MustCompile(`^[-\s]*(\w+):\s+("[^"]*"|'[^']*')\s*[^\s#]`), "$1: unexpected text after the closing quote; quote the whole value, or put it in a block under \"$1: |\""},
	{regexp.MustCompile(`^[-\s]*(\w+):\s+[^\s"'#\[{|>].*:(\s|$)`), "$1: a value with a colon and a space must be quoted"},
	{regexp.MustCompile(`^\s+-\S.*:\s`), "a value with a colon and a space must be quoted, or be a block that begins with >-"},
	{regexp.MustCompile(unquoted + `[{,]\s*(\w+):\s+[^\s"'\[{,}][^,}]*:[\s,}]`), "$1: a value with a colon must be quoted"},
}

// syntaxErrors maps the parser's messages to clearer ones.
var syntaxErrors = []struct {
	match, message string
	atContext      bool // report the position where the enclosing construct begins
}{
	{"unknown anchor", "a value that begins with * must be quoted", false}, // the parser would quote the value
	{"unknown escape character", `invalid escape sequence in double quotes; use \\ for a backslash`, false},
	{"hex", `invalid escape sequence in double quotes; use \\ for a backslash`, false},
	{"invalid Unicode character escape", `invalid \u escape; write the character itself, or \U and its eight digits`, false},
	{"cannot start any token", "a value that begins with this character must be quoted", false},
	{"comment without preceding whitespace", "a space is missing before the #", false},
	{"tab character", "YAML can't be indented with tabs; use spaces", false},
	{"unexpected end of stream", "missing closing quote", true},
	{"expected ',' or ']'", "missing closing ]", true},
	{"expected ',' or '}'", "missing closing }", true},
	{"could not find expected ':'", "expected \"key: value\" or an indented continuation of the previous value", true},
	{"mapping values are not allowed", misplaced, false},
	{"did not find expected", misplaced, false},
}

const misplaced = "unexpected content; check the indentation of this line"

// Characters that look like spaces or quotes, but are ordinary text in YAML.
const (
	noBreakSpaces = "\u00A0\u2007\u202F\u3000\u200B\uFEFF"
	curlyQuotes   = "“”„‘’‚"
)

// findHint returns the hint for the first mistake that matches the given line, or "".
func (r *reader) findHint(line int, mistakes []mistake) string {
	if line < 1 || line > len(r.lines) {
		return ""
	}

	text := r.lines[line-1]
	text = text[:min(len(text), maxMessage)]
	for _, m := range mistakes {
		if at := m.line.FindStringSubmatchIndex(text); at != nil {
			return string(m.line.ExpandString(nil, m.hint, text, at))
		}
	}

	return ""
}

// failWithHint records an error at a node. If a known mistake on that line explains the error, its hint replaces the
// message.
func (r *reader) failWithHint(at *node, format string, args ...any) {
	line, _ := position(at)
	if hint := r.findHint(line, misread); hint != "" {
		r.fail(at, "%s", hint)
		return
	}

	r.fail(at, format, args...)
}

// syntax records a YAML syntax error.
func (r *reader) syntax(err error) {
	e, ok := errors.AsType[*yaml.LoadError](err)
	if !ok {
		r.failAt(1, 1, "invalid YAML")
		return
	}

	place, context := e.Mark, e.ContextMark
	if context.Line == 0 || strings.HasPrefix(e.ContextMsg, "while parsing a block") { // the block may start much earlier
		context = place
	}

	if context.Line == place.Line {
		place = context
	}

	for _, at := range []yaml.Mark{place, context, {Line: place.Line - 1, Column: 1}} {
		if hint := r.findHint(at.Line, slices.Concat(misread, unreadable)); hint != "" {
			r.failAt(at.Line, at.Column, hint)
			return
		}
	}

	previous := r.previousLine(place.Line)
	if hint := r.findHint(previous, []mistake{fullWidthColon}); hint != "" {
		r.failAt(previous, 1, hint)
		return
	}

	message := e.Message
	for _, known := range syntaxErrors {
		if strings.Contains(e.Message, known.match) {
			message = known.message
			if known.atContext {
				place = context
			}

			break
		}
	}

	r.failAt(max(place.Line, 1), max(place.Column, 1), message)
}

// previousLine returns the last line before the given one that is neither blank nor a comment, or 0.
func (r *reader) previousLine(line int) int {
	for previous := min(line-1, len(r.lines)); previous > 0; previous-- {
		if content := strings.TrimLeft(r.lines[previous-1], " \t"); content != "" && content[0] != '#' {
			return previous
		}
	}

	return 0
}

// checkTypography rejects unquoted values that begin with a curly quote, or that begin or end with a non-breaking
// space. YAML treats these characters as part of the value. That may be intended in free text, so arguments, variable
// values, defaults, constants and nulls are exempt.
func (r *reader) checkTypography(n *node) {
	for i, part := range n.Content {
		if n.Kind == yaml.MappingNode && i%2 == 1 {
			switch key := n.Content[i-1].Value; {
			case key == "default" || key == "constant" || key == "nulls":
				continue
			case key == "env" && part.Kind == yaml.MappingNode:
				for pair := range slices.Chunk(part.Content, 2) {
					r.checkTypography(pair[0])
				}

				continue
			case (key == "run" || key == "on_failure") && part.Kind == yaml.SequenceNode && len(part.Content) > 0:
				part = part.Content[0]
			}
		}

		r.checkTypography(part)
	}

	if n.Kind != yaml.ScalarNode || n.Style != 0 {
		return
	}

	if first, _ := utf8.DecodeRuneInString(n.Value); strings.ContainsRune(curlyQuotes, first) {
		r.fail(n, "YAML doesn't treat %c as a quote; use \" instead, or quote the whole value to keep the character", first)
	} else if strings.Trim(n.Value, noBreakSpaces) != n.Value {
		r.fail(n, "the value begins or ends with a non-breaking space; remove it, or quote the value to keep it")
	}
}
