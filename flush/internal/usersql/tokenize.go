package usersql

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// splitTokens cuts a statement into tokens.
func (syntax *Syntax) splitTokens(text string) ([]Token, error) {
	var tokens []Token
	depth := 0
	blankFrom := 0 // start of the whitespace and comments before the next token
	for at := 0; at < len(text); {
		rest := text[at:]
		if slices.ContainsFunc(syntax.ExecutableComments, func(opening string) bool { return strings.HasPrefix(rest, opening) }) {
			return nil, errors.New("it has a comment that the server would run: write its content without /*! and */")
		}
		kind, n := syntax.measureToken(rest)
		if n == unterminated {
			return nil, fmt.Errorf("the quote or comment at %s is unterminated: close it", value.Show(rest))
		}
		if kind == Param && syntax.ArraySlices && isSliceColon(tokens) {
			kind = Sign
			n = len(":")
		}
		at += n
		if kind == blank {
			continue
		}
		if rest[0] == ')' {
			depth--
		}
		tokens = append(tokens, Token{Kind: kind, Text: rest[:n], before: text[blankFrom : at-n], Depth: depth})
		if rest[0] == '(' {
			depth++
		}
		blankFrom = at
	}
	return tokens, nil
}

// isSliceColon reports whether a colon after these tokens separates the bounds of a slice, as in tags[1:n].
func isSliceColon(before []Token) bool {
	open := 0
	for _, t := range before {
		if t.Is("[") {
			open++
		} else if t.Is("]") {
			open--
		}
	}
	return open > 0 && before[len(before)-1].endsOperand()
}

// unterminated is the length that the measure functions return for a quote or comment that is never closed.
const unterminated = -1

// measureToken returns the kind of the first token in s, and its length in bytes or unterminated.
func (syntax *Syntax) measureToken(s string) (TokenKind, int) {
	switch c := s[0]; {
	case c <= ' ': // a space or control character
		return blank, 1
	case syntax.startsLineComment(s):
		endsLine := func(r rune) bool { return r == '\n' || (r == '\r' && syntax.ReturnEndsComment) }
		return blank, measureRun(s, func(r rune) bool { return !endsLine(r) })
	case strings.HasPrefix(s, "/*"):
		return blank, measureComment(s, syntax.NestedComments)
	case c == '\'', c == '"', c == '`' && syntax.BacktickQuotes:
		return Quoted, measureQuoted(s, 0, syntax.BackslashEscapes && c != '`')
	case syntax.EscapeStrings && (strings.HasPrefix(s, "E'") || strings.HasPrefix(s, "e'")):
		const backslashEscapes = true
		return Quoted, measureQuoted(s, len("E"), backslashEscapes)
	case c == '[' && syntax.BracketQuotes:
		return Quoted, measureEnclosed(s, "]")
	case strings.HasPrefix(s, "::"), strings.HasPrefix(s, "||"): // as one token, the cast in x::int isn't read as :int
		return Sign, 2
	case c == ':', c == '$': // a lone colon or a placeholder such as $1 is handled after the switch
		n := 1 + measureRun(s[1:], isNameRune)
		if c == ':' && n > 1 {
			return Param, n
		}
		if c == '$' && syntax.DollarQuotes && strings.HasPrefix(s[n:], "$") {
			delimiter := s[:n+1] // $$ or $tag$
			return Quoted, measureEnclosed(s, delimiter)
		}
	}
	if n := measureRun(s, func(r rune) bool { return isNameRune(r) || r == '$' }); n > 0 {
		return Word, n
	}
	return Sign, 1
}

func (syntax *Syntax) startsLineComment(s string) bool {
	if s[0] == '#' {
		return syntax.HashComments
	}
	rest, hasDashes := strings.CutPrefix(s, "--")
	if !hasDashes {
		return false
	}
	return !syntax.DashesNeedSpace || rest == "" || rest[0] <= ' '
}

func isNameRune(r rune) bool {
	return r == '_' || r > unicode.MaxASCII || unicode.IsLetter(r) || unicode.IsDigit(r)
}

// measureRun returns the length of the longest prefix of s whose runes all satisfy belongs.
func measureRun(s string, belongs func(rune) bool) int {
	return len(s) - len(strings.TrimLeftFunc(s, belongs))
}

// measureEnclosed returns the length of a token such as [name] or $tag$text$tag$. Its opening delimiter must have the
// same length as closing.
func measureEnclosed(s, closing string) int {
	n := strings.Index(s[len(closing):], closing)
	if n < 0 {
		return unterminated
	}
	return n + 2*len(closing)
}

// measureQuoted returns the length of a quoted token whose opening quote is s[open].
func measureQuoted(s string, open int, backslashEscapes bool) int {
	quote := s[open]
	for i := open + 1; i < len(s); i++ {
		switch {
		case s[i] == '\\' && backslashEscapes:
			i++
		case s[i] == quote && i+1 < len(s) && s[i+1] == quote: // a doubled quote doesn't end the token
			i++
		case s[i] == quote:
			return i + 1
		}
	}
	return unterminated
}

// measureComment returns the length of the block comment that s begins with.
func measureComment(s string, nests bool) int {
	depth := 1
	for i := len("/*"); i+1 < len(s); i++ {
		switch {
		case s[i:i+2] == "*/":
			depth--
			i++
			if depth == 0 {
				return i + 1
			}
		case s[i:i+2] == "/*" && nests:
			depth++
			i++
		}
	}
	return unterminated
}
