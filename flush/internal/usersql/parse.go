package usersql

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/internal/setting"
)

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
	return setting.Place{Statement: i + 1}.Errorf("statement %d of sql: %w", i+1, err)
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
	s := &Statement{Tokens: tokens}
	if err := s.findVerb(syntax); err != nil {
		return nil, err
	}
	for i, t := range tokens {
		if err := s.checkToken(syntax, i, names); err != nil {
			return nil, err
		}
		if t.Kind == Param {
			tokens[i].Param = slices.Index(names, t.paramName())
			s.Params = append(s.Params, tokens[i].Param)
		}
	}
	return s, nil
}

// findVerb sets s.Verb. It returns an error for any kind of statement that might end the worker's transaction.
func (s *Statement) findVerb(syntax *Syntax) error {
	isVerb := func(t Token) bool {
		return t.Depth == 0 && t.Is("INSERT", "UPDATE", "DELETE", "REPLACE", "MERGE", "SELECT")
	}
	if s.At(0).Is("WITH") {
		// Verbs in common table expressions are in parentheses, so isVerb skips them. If there is no main verb, s.Verb
		// stays at WITH, which is rejected below.
		s.Verb = max(0, slices.IndexFunc(s.Tokens, isVerb))
	}
	switch verb := s.At(s.Verb); {
	case isVerb(verb):
		return nil
	case verb.Is("CALL") && syntax.SafeCalls: // the server rejects a COMMIT inside the procedure
		return nil
	case verb.Is("CALL") && syntax.CommittingCalls:
		return errors.New("a procedure could commit the worker's transaction: list its statements, or make it a function and write SELECT name(...)")
	}
	return fmt.Errorf("it begins with %s, but has to stay within the transaction that the worker begins and commits: write an INSERT, UPDATE, DELETE, MERGE, REPLACE or SELECT", s.At(0).Text)
}

// reservedTables are the worker's own tables.
var reservedTables = []string{"lockkeeper_fence", "lockkeeper_taken", "lockkeeper_parked"}

// checkToken returns an error if token i is not allowed in a user's statement.
func (s *Statement) checkToken(syntax *Syntax, i int, names []string) error {
	if placeholder := s.driverPlaceholder(syntax, i, names); placeholder != "" {
		return fmt.Errorf("the placeholder %s is not supported: %s", placeholder, offerNames(names))
	}
	t := s.At(i)
	isStringLiteral := t.Text[0] == '\''
	switch {
	case t.Is(";"):
		return errors.New("it has several statements: put each in its own list item")
	case t.Kind == Param && !slices.Contains(names, t.paramName()):
		return fmt.Errorf("there is no value for %s: %s", t.Text, offerNames(names))
	case s.isSelectInto(i):
		return errors.New("SELECT with INTO creates a table or a file: use INSERT INTO ... SELECT")
	case s.isOrRollback(i):
		return errors.New("OR ROLLBACK would end the worker's transaction: leave it out")
	case !isStringLiteral && slices.Contains(reservedTables, strings.ToLower(t.Name())):
		return fmt.Errorf("the table %s is reserved for the worker: use a table of your own", t.Name())
	}
	return nil
}

// driverPlaceholder returns the driver-style placeholder (?, $1, @name or %s) that starts at token i, or "" if there is
// none. The same characters also occur in operators, so the neighboring tokens decide.
func (s *Statement) driverPlaceholder(syntax *Syntax, i int, names []string) string {
	previous := s.At(i - 1)
	t := s.At(i)
	next := s.At(i + 1)
	switch {
	case t.Kind == Word && t.Text[0] == '$':
		return t.Text
	case t.Is("?"):
		// The JSON operators in "data ? 'a'" and "data @? '$.a'" are not placeholders.
		isOperator := syntax.QuestionOperators && (previous.endsOperand() || previous.Is("@"))
		if !isOperator {
			return t.Text
		}
	case t.Is("@"):
		endsOperator := previous.Is("<", "@") // <@ or @@
		hasSpaceAfter := next.before != ""
		if endsOperator || hasSpaceAfter {
			return ""
		}
		// Where @name can be a variable, it counts as a placeholder only if it names one of the mapping's values.
		if syntax.AtPlaceholders || slices.Contains(names, next.Text) {
			return t.Text + next.Text
		}
	case t.Is("%"):
		isModulo := previous.endsOperand()
		if !isModulo && next.Is("S", "D", "(") { // %s, %d or %(name)s
			return t.Text + next.Text
		}
	}
	return ""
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

// offerNames returns the part of an error message that tells the user which parameters are available.
func offerNames(names []string) string {
	if len(names) == 0 {
		return "declare it under values, and write it as :name"
	}
	return "write one of :" + strings.Join(names, ", :") + ", or declare another under values"
}
