package usersql

import (
	"errors"
	"fmt"
	"strings"
	"unicode"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// splitTokens cuts a statement into tokens. Whitespace and comments are attached to the token that follows
// them, so that [Statement.Rewrite] can put the text together again.
func (syntax *Syntax) splitTokens(text string) ([]Token, error) {
	var tokens []Token
	previousEnd := 0
	for offset := 0; offset < len(text); {
		token, err := syntax.nextToken(text[offset:], tokens)
		if err != nil {
			return nil, err
		}

		end := offset + len(token.Text)
		if token.Kind != blank {
			token.before = text[previousEnd:offset]
			tokens = append(tokens, token)
			previousEnd = end
		}
		offset = end
	}

	setDepths(tokens)
	return tokens, nil
}

// setDepths sets the Depth of each token. A parenthesis has the depth of the text outside it.
func setDepths(tokens []Token) {
	depth := 0
	for i, token := range tokens {
		if token.Text == ")" {
			depth--
		}
		tokens[i].Depth = depth
		if token.Text == "(" {
			depth++
		}
	}
}

// nextToken returns the token that rest starts with, given the tokens that precede it.
func (syntax *Syntax) nextToken(rest string, preceding []Token) (Token, error) {
	for _, opening := range syntax.ExecutableComments {
		if strings.HasPrefix(rest, opening) {
			return Token{}, errors.New(
				"it has a comment that the server would run: write its content without /*! and */")
		}
	}

	token, ok := syntax.scanToken(rest)
	if !ok {
		return Token{}, fmt.Errorf("the quote or comment at %s is unterminated: close it", value.Show(rest))
	}
	if token.Kind == Param && syntax.ArraySlices && isSliceColon(preceding) {
		return Token{Kind: Sign, Text: ":"}, nil
	}
	return token, nil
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

// scanToken returns the token that s starts with. Like the other scan functions, it returns false for a quote
// or comment that is never closed.
func (syntax *Syntax) scanToken(s string) (Token, bool) {
	switch {
	case isSpaceOrControl(s[0]):
		return Token{Kind: blank, Text: s[:1]}, true
	case syntax.startsLineComment(s):
		return syntax.scanLineComment(s), true
	case strings.HasPrefix(s, "/*"):
		return syntax.scanBlockComment(s)
	}

	if style, isQuoted := syntax.detectQuoteStyle(s); isQuoted {
		return style.scan(s)
	}
	return scanUnquoted(s), true
}

func isSpaceOrControl(c byte) bool { return c <= ' ' }

func (syntax *Syntax) startsLineComment(s string) bool {
	if s[0] == '#' {
		return syntax.HashComments
	}
	rest, hasDashes := strings.CutPrefix(s, "--")
	if !hasDashes {
		return false
	}
	return !syntax.DashesNeedSpace || rest == "" || isSpaceOrControl(rest[0])
}

func (syntax *Syntax) scanLineComment(s string) Token {
	comment, _, _ := strings.Cut(s, "\n")
	if syntax.ReturnEndsComment {
		comment, _, _ = strings.Cut(comment, "\r")
	}
	return Token{Kind: blank, Text: comment}
}

func (syntax *Syntax) scanBlockComment(s string) (Token, bool) {
	depth := 1
	for end := len("/*"); end < len(s); {
		switch rest := s[end:]; {
		case strings.HasPrefix(rest, "*/"):
			depth--
			end += len("*/")
		case syntax.NestedComments && strings.HasPrefix(rest, "/*"):
			depth++
			end += len("/*")
		default:
			end++
		}
		if depth == 0 {
			return Token{Kind: blank, Text: s[:end]}, true
		}
	}
	return Token{}, false
}

// A quoteStyle is one way to write a string literal or a quoted identifier.
type quoteStyle struct {
	opening, closing string

	doublingEscapes  bool // a doubled closing quote doesn't end the token
	backslashEscapes bool // a quote after a backslash doesn't end the token
}

// detectQuoteStyle returns the style of the opening quote that s starts with, if there is one.
func (syntax *Syntax) detectQuoteStyle(s string) (quoteStyle, bool) {
	switch first := s[:1]; {
	case first == "'" || first == `"`:
		return quoteStyle{
			opening:          first,
			closing:          first,
			doublingEscapes:  true,
			backslashEscapes: syntax.BackslashEscapes,
		}, true
	case syntax.EscapeStrings && (strings.HasPrefix(s, "E'") || strings.HasPrefix(s, "e'")):
		return quoteStyle{
			opening:          s[:len("E'")],
			closing:          "'",
			doublingEscapes:  true,
			backslashEscapes: true,
		}, true
	case syntax.BacktickQuotes && first == "`":
		return quoteStyle{opening: "`", closing: "`", doublingEscapes: true}, true
	case syntax.BracketQuotes && first == "[":
		return quoteStyle{opening: "[", closing: "]"}, true
	case syntax.DollarQuotes && first == "$":
		tag := leadingRun(s[1:], isNameRune)
		if delimiter := "$" + tag + "$"; strings.HasPrefix(s, delimiter) {
			return quoteStyle{opening: delimiter, closing: delimiter}, true
		}
	}
	return quoteStyle{}, false
}

// scan returns the quoted token that s starts with, including its quotes.
func (q quoteStyle) scan(s string) (Token, bool) {
	doubled := q.closing + q.closing
	for end := len(q.opening); end < len(s); {
		switch rest := s[end:]; {
		case q.backslashEscapes && rest[0] == '\\':
			end += len(`\'`)
		case q.doublingEscapes && strings.HasPrefix(rest, doubled):
			end += len(doubled)
		case strings.HasPrefix(rest, q.closing):
			end += len(q.closing)
			return Token{Kind: Quoted, Text: s[:end]}, true
		default:
			end++
		}
	}
	return Token{}, false
}

// scanUnquoted returns the parameter, word or sign that s starts with.
func scanUnquoted(s string) Token {
	// Keeping :: together stops the cast in x::int from being read as the parameter :int.
	if strings.HasPrefix(s, "::") || strings.HasPrefix(s, "||") {
		return Token{Kind: Sign, Text: s[:2]}
	}
	if afterColon, hasColon := strings.CutPrefix(s, ":"); hasColon {
		if name := leadingRun(afterColon, isNameRune); name != "" {
			return Token{Kind: Param, Text: ":" + name}
		}
	}
	if word := leadingRun(s, isWordRune); word != "" {
		return Token{Kind: Word, Text: word}
	}
	return Token{Kind: Sign, Text: s[:1]}
}

// leadingRun returns the longest prefix of s whose runes all satisfy belongs.
func leadingRun(s string, belongs func(rune) bool) string {
	rest := strings.TrimLeftFunc(s, belongs)
	return s[:len(s)-len(rest)]
}

// isWordRune also accepts the dollar sign, so that a placeholder such as $1 is one Word.
func isWordRune(r rune) bool { return isNameRune(r) || r == '$' }

func isNameRune(r rune) bool {
	return r == '_' || r > unicode.MaxASCII || unicode.IsLetter(r) || unicode.IsDigit(r)
}
