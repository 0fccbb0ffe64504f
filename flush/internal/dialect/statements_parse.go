package dialect

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"
)

// A statement is one text of a mapping's sql.
type statement struct {
	tokens []token
	verb   int   // which token says what it does; only WITH puts others before it
	params []int // the value for each of its parameters, in the order of the text
}

var allLexers = []lexer{{isPostgres: true}, {isMySQL: true}, {isSQLite: true}}

// UnusedValues returns the names that no kind of database would find in the statements, if there are any.
func UnusedValues(texts, names []string) []string {
	if len(texts) == 0 {
		return nil
	}
	isUsed := make(map[string]bool)
	for _, l := range allLexers {
		statements, err := l.parseAll(texts, names)
		if err != nil {
			continue
		}
		for _, s := range statements {
			for _, i := range s.params {
				isUsed[names[i]] = true
			}
		}
	}
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return isUsed[name] })
}

// CheckStatements returns the mistakes of statements that no kind of database would accept. names are those of
// the values.
func CheckStatements(texts, names []string) error {
	var errs []error
	for _, l := range allLexers {
		_, err := l.parseAll(texts, names)
		if err == nil {
			return nil
		}
		errs = append(errs, err)
	}
	if strings.Contains(strings.Join(texts, ""), "`") {
		return errs[1]
	}
	return errs[0]
}

func (l lexer) parseAll(texts, names []string) ([]*statement, error) {
	statements, errs := make([]*statement, len(texts)), make([]error, len(texts))
	for i, text := range texts {
		s, err := l.parse(text, names)
		statements[i], errs[i] = s, inStatement(i, err)
	}
	return statements, errors.Join(errs...)
}

// inStatement adds the number of a statement to its error, if there is one.
func inStatement(i int, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("statement %d of sql: %w", i+1, err)
}

func (l lexer) parse(text string, names []string) (*statement, error) {
	if !utf8.ValidString(text) || strings.Contains(text, "\x00") {
		return nil, errors.New("it has a NUL or bytes that are not UTF-8: remove them")
	}
	tokens, err := l.split(text)
	if err != nil {
		return nil, err
	}
	for len(tokens) > 0 && tokens[len(tokens)-1].is(";") {
		tokens = tokens[:len(tokens)-1]
	}
	if len(tokens) == 0 {
		return nil, errors.New("it is empty: write a statement, or remove it")
	}
	s := &statement{tokens: tokens}
	if err := l.findVerb(s); err != nil {
		return nil, err
	}
	for i, t := range tokens {
		if err := l.checkToken(s, i, names); err != nil {
			return nil, err
		}
		if t.kind == paramToken {
			tokens[i].param = slices.Index(names, t.text[1:])
			s.params = append(s.params, tokens[i].param)
		}
	}
	return s, nil
}

// findVerb accepts only the kinds of statements that stay within a transaction.
func (l lexer) findVerb(s *statement) error {
	isVerb := func(t token) bool {
		return t.depth == 0 && t.is("INSERT", "UPDATE", "DELETE", "REPLACE", "MERGE", "SELECT")
	}
	if s.at(0).is("WITH") {
		s.verb = max(0, slices.IndexFunc(s.tokens, isVerb))
	}
	switch verb := s.at(s.verb); {
	case isVerb(verb), verb.is("CALL") && l.isPostgres: // PostgreSQL refuses a procedure's COMMIT inside a transaction
		return nil
	case verb.is("CALL") && l.isMySQL:
		return errors.New("a procedure could commit the worker's transaction: list its statements, or make it a function and write SELECT name(...)")
	}
	return fmt.Errorf("it begins with %s, but has to stay within the transaction that the worker begins and commits: write an INSERT, UPDATE, DELETE, MERGE, REPLACE or SELECT", s.at(0).text)
}

func (l lexer) checkToken(s *statement, i int, names []string) error {
	previous, t, next := s.at(i-1), s.at(i), s.at(i+1)
	isOperator := l.isPostgres && (previous.endsOperand() || previous.is("@")) // jsonb has ? and @?
	switch {
	case t.is(";"):
		return errors.New("it has several statements: make each an item of the list")
	case t.kind == paramToken && !slices.Contains(names, t.text[1:]):
		return fmt.Errorf("there is no value for %s: %s", t.text, offerNames(names))
	case t.is("?") && !isOperator, t.kind == wordToken && t.text[0] == '$':
		return fmt.Errorf("the placeholder %s gets no value: %s", t.text, offerNames(names))
	case t.is("@") && next.before == "" && !previous.is("<", "@") && (l.isSQLite || slices.Contains(names, next.text)),
		t.is("%") && next.is("S", "D", "(") && !previous.endsOperand():
		return fmt.Errorf("the placeholder %s%s gets no value: %s", t.text, next.text, offerNames(names))
	case t.is("INTO") && i > s.verb && s.at(s.verb).is("SELECT") && !next.is("@"):
		return errors.New("SELECT with INTO makes a table or a file: write INSERT INTO ... SELECT")
	case t.is("ROLLBACK") && previous.is("OR") && i == s.verb+2:
		return errors.New("OR ROLLBACK would end the worker's transaction: leave it out")
	case t.text[0] != '\'' && slices.Contains([]string{"lockkeeper_fence", "lockkeeper_taken", "lockkeeper_parked"}, strings.ToLower(t.name())):
		return fmt.Errorf("the table %s is reserved for the worker: use a table of your own", t.name())
	}
	return nil
}

func offerNames(names []string) string {
	if len(names) == 0 {
		return "declare it under values, and write it as :name"
	}
	return "write one of :" + strings.Join(names, ", :") + ", or declare another under values"
}

// at returns the i-th token, or an empty one beyond the ends.
func (s *statement) at(i int) token {
	if i < 0 || i >= len(s.tokens) {
		return token{}
	}
	return s.tokens[i]
}

// has reports whether the statement has one of these keywords or signs.
func (s *statement) has(words ...string) bool {
	return slices.ContainsFunc(s.tokens, func(t token) bool { return t.is(words...) })
}

// rewrite returns the statement with the result of spell for each token.
func (s *statement) rewrite(spell func(i int, t token) string) string {
	var b strings.Builder
	for i, t := range s.tokens {
		b.WriteString(t.before)
		b.WriteString(spell(i, t))
	}
	return b.String()
}

// enclosingFunction returns the token before the parentheses that the i-th token is in.
func (s *statement) enclosingFunction(i int) token {
	for depth := s.at(i).depth; i >= 0 && s.at(i).depth >= depth; {
		i--
	}
	return s.at(i - 1)
}

// qualifiedName returns the name that begins at the i-th token.
func (s *statement) qualifiedName(i int) tableName {
	if s.at(i + 1).is(".") {
		return tableName{s.at(i).name(), s.at(i + 2).name()}
	}
	return tableName{name: s.at(i).name()}
}
