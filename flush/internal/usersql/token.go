package usersql

import (
	"slices"
	"strings"
)

// A Syntax describes the parts of SQL syntax that differ between databases.
type Syntax struct {
	HashComments       bool     // a # begins a comment
	DashesNeedSpace    bool     // two dashes begin a comment only before a space
	ReturnEndsComment  bool     // a carriage return ends a comment, as a line feed does
	NestedComments     bool     // a block comment can contain another one
	ExecutableComments []string // the openings of comments that the server runs

	BacktickQuotes   bool // `name` is a quoted identifier
	BracketQuotes    bool // [name] is a quoted identifier
	DollarQuotes     bool // $tag$text$tag$ is a string
	BackslashEscapes bool // a backslash escapes in every string
	EscapeStrings    bool // a backslash escapes in a string with an E before it

	ArraySlices       bool // a colon separates the bounds in tags[1:n]
	QuestionOperators bool // ? and @? are operators
	AtPlaceholders    bool // @name is a placeholder, not a variable

	SafeCalls       bool // CALL is supported, and the server rejects a procedure's COMMIT inside a transaction
	CommittingCalls bool // CALL is supported, and a procedure can commit the caller's transaction

	Strict []string // the functions and operators that return NULL for a NULL operand, unlike in other databases
}

// A TokenKind says what a Token is.
type TokenKind int

// The kinds of tokens.
const (
	blank  TokenKind = iota // a space or a comment
	Word                    // a keyword, a name or a number
	Quoted                  // a string literal or a quoted identifier
	Param                   // :name
	Sign                    // an operator or punctuation
)

// A Token is a piece of a user's statement.
type Token struct {
	Kind   TokenKind
	Text   string
	before string // the spaces and comments before it
	Depth  int    // the number of parentheses that enclose the token
	Param  int    // for a parameter, its index in the names passed to Parse
}

// Is reports whether the token is one of the given keywords or signs, which must be in upper case.
func (t Token) Is(words ...string) bool { return slices.Contains(words, strings.ToUpper(t.Text)) }

// IsName reports whether the token is an identifier or a keyword, as opposed to a literal, parameter or sign.
func (t Token) IsName() bool {
	return (t.Kind == Word || t.Kind == Quoted) && !strings.ContainsAny(t.Text[:1], "'0123456789")
}

// Name returns the text without quotes.
func (t Token) Name() string {
	if t.Kind != Quoted {
		return t.Text
	}
	quote := t.Text[:1]
	return strings.ReplaceAll(t.Text[1:len(t.Text)-1], quote+quote, quote)
}

// paramName returns the name of a Param token without its colon.
func (t Token) paramName() string { return t.Text[1:] }

// endsOperand reports whether a binary operator can follow the token. That is true of a name, a literal or a closing
// bracket, but not of a keyword that introduces an expression: ? is an operator in "data ?", but not in "WHERE ?".
func (t Token) endsOperand() bool {
	switch t.Kind {
	case Word:
		return !t.Is(keywordsBeforeOperand...)
	case Sign:
		return t.Is(")", "]")
	}
	return true
}

var keywordsBeforeOperand = []string{
	"SELECT", "WHERE", "CASE", "WHEN", "THEN", "ELSE",
	"AND", "OR", "NOT", "LIKE", "ILIKE", "BETWEEN", "FROM", "LIMIT",
}
