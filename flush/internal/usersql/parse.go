package usersql

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/internal/setting"
)

// The checks in this file rely on two properties of tokens: Token.Is ignores the token's case, and Statement.At returns
// the zero Token for an index that is out of range.

// Parse parses one statement from each of texts. names lists the values that a :name parameter may refer to. An invalid
// statement is nil in the result, and the errors of all statements are joined.
func Parse(syntax *Syntax, texts, names []string) ([]*Statement, error) {
	statements := make([]*Statement, len(texts))
	errs := make([]error, len(texts))
	for i, text := range texts {
		s, err := parseStatement(syntax, text, names)
		statements[i] = s
		errs[i] = InStatement(i, err)
	}
	return statements, errors.Join(errs...)
}

// InStatement prefixes err with the position of the statement at index i. It returns nil if err is nil.
func InStatement(i int, err error) error {
	if err == nil {
		return nil
	}
	at := setting.PlaceOf(err)
	at.Statement = i + 1
	return at.Errorf("statement %d of sql: %w", i+1, err)
}

func parseStatement(syntax *Syntax, text string, names []string) (*Statement, error) {
	if !utf8.ValidString(text) || strings.Contains(text, "\x00") {
		return nil, errors.New("it has a NUL or bytes that are not UTF-8: remove them")
	}
	tokens, err := syntax.splitTokens(text)
	if err != nil {
		return nil, err
	}
	for len(tokens) > 0 && tokens[len(tokens)-1].Is(";") {
		tokens = tokens[:len(tokens)-1]
	}
	if len(tokens) == 0 {
		return nil, errors.New("it is empty: write a statement, or remove it")
	}

	s := &Statement{Tokens: tokens, Verb: findVerb(tokens)}
	if err := s.checkVerb(syntax); err != nil {
		return nil, err
	}
	for i := range tokens {
		if err := s.checkToken(syntax, i, names); err != nil {
			return nil, err
		}
	}

	s.bindParams(names)
	return s, nil
}

// findVerb returns the index of the statement's main keyword. That is the first token, unless common table
// expressions come before it: the verb of "WITH old AS (SELECT ...) DELETE ..." is DELETE.
func findVerb(tokens []Token) int {
	if tokens[0].Is("WITH") {
		if i := slices.IndexFunc(tokens, isDataVerb); i >= 0 {
			return i
		}
	}
	return 0
}

// isDataVerb reports whether t is a keyword that reads or writes rows, outside of any parentheses.
func isDataVerb(t Token) bool {
	return t.Depth == 0 && t.Is("INSERT", "UPDATE", "DELETE", "REPLACE", "MERGE", "SELECT")
}

// checkVerb returns an error for any kind of statement that might end the worker's transaction.
func (s *Statement) checkVerb(syntax *Syntax) error {
	switch verb := s.At(s.Verb); {
	case isDataVerb(verb):
		return nil
	case verb.Is("CALL") && syntax.SafeCalls:
		// The server rejects a COMMIT inside the procedure.
		return nil
	case verb.Is("CALL") && syntax.CommittingCalls:
		return errors.New("a procedure could commit the worker's transaction: " +
			"list its statements, or make it a function and write SELECT name(...)")
	}
	return fmt.Errorf(
		"it begins with %s, but has to stay within the transaction that the worker begins and commits: "+
			"write an INSERT, UPDATE, DELETE, MERGE, REPLACE or SELECT", s.At(0).Text)
}

// checkToken returns an error if token i is not allowed in a user's statement.
func (s *Statement) checkToken(syntax *Syntax, i int, names []string) error {
	if placeholder, found := s.driverPlaceholder(syntax, i, names); found {
		return fmt.Errorf("the placeholder %s is not supported: %s", placeholder, offerNames(names))
	}

	t := s.At(i)
	switch {
	case t.Is(";"):
		return errors.New("it has several statements: put each in its own list item")
	case t.Kind == Param && !slices.Contains(names, t.paramName()):
		return setting.Missing("values").Errorf("there is no value for %s: %s", t.Text, offerNames(names))
	case s.isSelectInto(i):
		return errors.New("SELECT with INTO creates a table or a file: use INSERT INTO ... SELECT")
	case s.isOrRollback(i):
		return errors.New("OR ROLLBACK would end the worker's transaction: leave it out")
	case namesReservedTable(t):
		return fmt.Errorf("the table %s is reserved for the worker: use a table of your own", t.Name())
	}
	return nil
}

// driverPlaceholder returns the driver-style placeholder ($1, ?, @name or %s) that starts at token i, if any.
// The same characters also occur in operators, so the neighboring tokens decide.
func (s *Statement) driverPlaceholder(syntax *Syntax, i int, names []string) (string, bool) {
	switch t := s.At(i); {
	case t.Kind == Word && strings.HasPrefix(t.Text, "$"):
		return t.Text, true
	case t.Is("?") && !s.isQuestionOperator(syntax, i):
		return t.Text, true
	case t.Is("@") && s.isAtPlaceholder(syntax, i, names):
		return t.Text + s.At(i+1).Text, true
	case t.Is("%") && s.isPercentPlaceholder(i):
		return t.Text + s.At(i+1).Text, true
	}
	return "", false
}

// isQuestionOperator reports whether the ? at token i is a JSON operator, as in data ? 'a' or data @? '$.a'.
func (s *Statement) isQuestionOperator(syntax *Syntax, i int) bool {
	previous := s.At(i - 1)
	return syntax.QuestionOperators && (previous.endsOperand() || previous.Is("@"))
}

// isAtPlaceholder reports whether the @ at token i starts a placeholder such as @name.
func (s *Statement) isAtPlaceholder(syntax *Syntax, i int, names []string) bool {
	next := s.At(i + 1)
	endsOperator := s.At(i-1).Is("<", "@") // <@ or @@
	hasSpaceAfter := next.before != ""
	if endsOperator || hasSpaceAfter {
		return false
	}

	// Where @name can be a variable, it counts as a placeholder only if it names one of the mapping's values.
	return syntax.AtPlaceholders || slices.Contains(names, next.Text)
}

// isPercentPlaceholder reports whether the % at token i starts %s, %d or %(name)s.
func (s *Statement) isPercentPlaceholder(i int) bool {
	isModulo := s.At(i - 1).endsOperand()
	return !isModulo && s.At(i+1).Is("S", "D", "(")
}

// isSelectInto reports whether token i is the INTO of a SELECT that writes to a table or file.
func (s *Statement) isSelectInto(i int) bool {
	isInSelect := s.At(s.Verb).Is("SELECT") && i > s.Verb
	targetIsVariable := s.At(i + 1).Is("@") // SELECT ... INTO @total
	return isInSelect && s.At(i).Is("INTO") && !targetIsVariable
}

// isOrRollback reports whether token i ends an OR ROLLBACK that directly follows the verb, as in INSERT OR ROLLBACK.
func (s *Statement) isOrRollback(i int) bool {
	return i == s.Verb+2 && s.At(i-1).Is("OR") && s.At(i).Is("ROLLBACK")
}

// reservedTables are the worker's own tables.
var reservedTables = []string{"lockkeeper_fence", "lockkeeper_taken", "lockkeeper_parked"}

func namesReservedTable(t Token) bool {
	isStringLiteral := strings.HasPrefix(t.Text, "'")
	return !isStringLiteral && slices.Contains(reservedTables, strings.ToLower(t.Name()))
}

// bindParams records which of names each parameter refers to, both in its token and in s.Params.
func (s *Statement) bindParams(names []string) {
	for _, i := range s.ParamTokens() {
		nameIndex := slices.Index(names, s.Tokens[i].paramName())
		s.Tokens[i].Param = nameIndex
		s.Params = append(s.Params, nameIndex)
	}
}

// offerNames returns the part of an error message that tells the user which parameters are available.
func offerNames(names []string) string {
	if len(names) == 0 {
		return "declare it under values, and write it as :name"
	}
	return "write one of :" + strings.Join(names, ", :") + ", or declare another under values"
}
