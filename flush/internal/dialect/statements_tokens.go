package dialect

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

type tokenKind int

const (
	blankToken  tokenKind = iota // a space or a comment
	wordToken                    // a keyword, a name or a number
	quotedToken                  // a string or a name
	paramToken                   // :name
	signToken
)

// A token is a piece of a user's statement.
type token struct {
	kind   tokenKind
	text   string
	before string // the spaces and comments before it
	depth  int    // of parentheses
	param  int    // which value a paramToken stands for
}

// is reports whether the token is one of these keywords or signs.
func (t token) is(words ...string) bool { return slices.Contains(words, strings.ToUpper(t.text)) }

// name returns the text without quotes.
func (t token) name() string {
	if t.kind != quotedToken {
		return t.text
	}
	return strings.ReplaceAll(t.text[1:len(t.text)-1], t.text[:1]+t.text[:1], t.text[:1])
}

// A lexer cuts statements into tokens by the rules of one database.
type lexer struct{ isPostgres, isMySQL, isSQLite bool }

func (l lexer) split(text string) ([]token, error) {
	var tokens []token
	for at, blankFrom, depth := 0, 0, 0; at < len(text); {
		rest := text[at:]
		if l.isMySQL && (strings.HasPrefix(rest, "/*!") || strings.HasPrefix(rest, "/*M!")) {
			return nil, errors.New("it has a comment that the server would run: write its content without /*! and */")
		}
		kind, n := l.measureToken(rest)
		if n < 0 {
			return nil, fmt.Errorf("the quote or comment at %s has no end: close it", value.Show(rest))
		}
		if kind == paramToken && l.isPostgres && isSliceColon(tokens) {
			kind, n = signToken, 1
		}
		at += n
		if kind == blankToken {
			continue
		}
		if rest[0] == ')' {
			depth--
		}
		tokens = append(tokens, token{kind: kind, text: rest[:n], before: text[blankFrom : at-n], depth: depth})
		if rest[0] == '(' {
			depth++
		}
		blankFrom = at
	}
	return tokens, nil
}

// isSliceColon reports whether a colon after these tokens parts the bounds of a slice, as in tags[1:n].
func isSliceColon(before []token) bool {
	open := 0
	for _, t := range before {
		if t.is("[") {
			open++
		} else if t.is("]") {
			open--
		}
	}
	return open > 0 && before[len(before)-1].endsOperand()
}

// endsOperand reports whether an operator can follow the token.
func (t token) endsOperand() bool {
	if t.kind == wordToken {
		return !t.is("SELECT", "WHERE", "CASE", "WHEN", "THEN", "ELSE", "AND", "OR", "NOT", "LIKE", "ILIKE", "BETWEEN", "FROM", "LIMIT")
	}
	return t.kind != signToken || t.is(")", "]")
}

// measureToken returns the kind and length of the first token of s. The length is -1 if it has no end.
func (l lexer) measureToken(s string) (tokenKind, int) {
	switch c := s[0]; {
	case c <= ' ':
		return blankToken, 1
	case c == '#' && l.isMySQL, strings.HasPrefix(s, "--") && (!l.isMySQL || len(s) == 2 || s[2] <= ' '):
		return blankToken, measureRun(s, func(r rune) bool { return r != '\n' && (r != '\r' || !l.isPostgres) })
	case strings.HasPrefix(s, "/*"):
		return blankToken, measureComment(s, l.isPostgres)
	case c == '\'', c == '"', c == '`' && !l.isPostgres:
		return quotedToken, measureQuoted(s, 0, l.isMySQL && c != '`')
	case l.isPostgres && (strings.HasPrefix(s, "E'") || strings.HasPrefix(s, "e'")):
		return quotedToken, measureQuoted(s, 1, true)
	case c == '[' && l.isSQLite:
		return quotedToken, measureEnclosed(s, "]")
	case strings.HasPrefix(s, "::"), strings.HasPrefix(s, "||"):
		return signToken, 2
	case c == ':', c == '$':
		n := 1 + measureRun(s[1:], isNameRune)
		if c == ':' && n > 1 {
			return paramToken, n
		}
		if c == '$' && l.isPostgres && strings.HasPrefix(s[n:], "$") {
			return quotedToken, measureEnclosed(s, s[:n+1])
		}
	}
	if n := measureRun(s, func(r rune) bool { return isNameRune(r) || r == '$' }); n > 0 {
		return wordToken, n
	}
	return signToken, 1
}

func isNameRune(r rune) bool {
	return r == '_' || r > unicode.MaxASCII || unicode.IsLetter(r) || unicode.IsDigit(r)
}

func measureRun(s string, belongs func(rune) bool) int {
	return len(s) - len(strings.TrimLeftFunc(s, belongs))
}

// measureEnclosed measures a token whose opening is as long as its closing.
func measureEnclosed(s, closing string) int {
	n := strings.Index(s[len(closing):], closing)
	if n < 0 {
		return -1
	}
	return n + 2*len(closing)
}

// measureQuoted measures a token whose quote is at s[open], and is doubled inside.
func measureQuoted(s string, open int, backslashEscapes bool) int {
	for i := open + 1; i < len(s); i++ {
		switch {
		case s[i] == '\\' && backslashEscapes, s[i] == s[open] && i+1 < len(s) && s[i+1] == s[open]:
			i++
		case s[i] == s[open]:
			return i + 1
		}
	}
	return -1
}

func measureComment(s string, nests bool) int {
	for i, depth := 2, 1; i+1 < len(s); i++ {
		switch {
		case s[i:i+2] == "*/":
			if depth, i = depth-1, i+1; depth == 0 {
				return i + 1
			}
		case s[i:i+2] == "/*" && nests:
			depth, i = depth+1, i+1
		}
	}
	return -1
}
