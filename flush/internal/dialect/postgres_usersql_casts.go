package dialect

import (
	"context"
	"fmt"
	"regexp"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/usersql"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// bindCasts searches for parameter casts with which statement i can be prepared, stores them in b.casts, and returns
// the statement's SQL. It starts from the previous choice, because the server logs every failed attempt.
func (b *postgresBinding) bindCasts(ctx context.Context, tx preparer, i int) (string, error) {
	stmt := b.user.parsed[i]
	search := castSearch{tx: tx, tag: b.tag, statement: stmt, seen: make(map[string]bool)}
	for n, param := range stmt.Params {
		search.possible = append(search.possible, possibleCasts(b.user.params[param]))
		search.casts = append(search.casts, search.possible[n][0])
	}
	copy(search.casts, b.casts[i])
	if _, err := tx.ExecContext(ctx, "SAVEPOINT lockkeeper_casts"); err != nil {
		return "", err
	}
	if err := search.tryCasts(ctx); err != nil {
		return "", err
	}
	b.casts[i] = search.casts
	if _, err := tx.ExecContext(ctx, "RELEASE lockkeeper_casts"); err != nil {
		return "", err
	}
	return renderWithCasts(stmt, "$", search.casts, 0), nil
}

// noCast lets the server infer the type of a parameter.
const noCast = ""

// possibleCasts returns the candidate casts for a parameter, best first. PostgreSQL needs one type per parameter,
// and none suits every statement: an integer can be added to a date, for example, but a bigint can't.
//
// Without a cast, the server infers the type as it does for a quoted literal. That lets text match an enum, and
// keeps a time in UTC for a column without a time zone. Numbers are always cast, or 1.5 in "$1 * 2" would be
// parsed as an integer.
func possibleCasts(param Column) []string {
	natural := "::" + postgresSentTypes[param.Type.Kind]
	switch param.Type.Kind {
	case value.Text:
		return []string{noCast, natural}
	case value.Timestamp:
		if param.StoredIn != nil { // the mapping names a time zone for a column that has none
			return []string{noCast, "::timestamp", natural}
		}
		return []string{noCast, natural, "::timestamp"}
	case value.Int64, value.Uint64: // not numeric, which would keep a comparison from using an integer index
		return []string{"::bigint", "::integer", "::smallint", "::text"}
	case value.Float64:
		return []string{natural, "::numeric", "::real"}
	case value.Decimal:
		return []string{natural, natural + "::money"}
	case value.Bool:
		return []string{natural, natural + "::integer"}
	case value.JSON:
		return []string{natural, "::jsonb", "::text"}
	case value.Date, value.UUID:
		return []string{natural, "::text"}
	}
	return []string{natural}
}

// A castChoice has a cast for each parameter of a statement.
type castChoice []string

// renderWithCasts returns a statement's SQL with numbered parameters. With the prefix "$", for example, id = :id
// becomes id = ($1::bigint). Each cast is padded with spaces to width, which may be 0.
func renderWithCasts(s *usersql.Statement, prefix string, casts castChoice, width int) string {
	n := 0
	return s.Rewrite(func(int, usersql.Token) string {
		n++
		return fmt.Sprintf("(%s%d%-*s)", prefix, n, width, casts[n-1])
	})
}

// A castSearch is a depth-first search for casts. It changes one cast at a time, and only continues from a change
// that produces a new type error.
type castSearch struct {
	tx        preparer
	tag       tag
	statement *usersql.Statement
	possible  [][]string // the candidate casts for each parameter
	casts     castChoice
	seen      map[string]bool // the errors so far, identified by message and position in the SQL
}

// parameterInError matches the $2 in "could not determine data type of parameter $2", but not in a name such as a$2.
var parameterInError = regexp.MustCompile(`\B\$\d+`)

// tryCasts leaves working casts in c.casts. If it finds none, it returns the error for the casts that it started
// with.
func (c *castSearch) tryCasts(ctx context.Context) error {
	// Errors are told apart by their position in the SQL. Padding every cast to the same width keeps an error in place
	// when an unrelated cast changes.
	const castWidth = 20
	rejection := tryPrepare(ctx, c.tx, c.tag.appendTo(renderWithCasts(c.statement, "$", c.casts, castWidth)))
	if !isTypeError(rejection) {
		return rejection
	}
	if _, err := c.tx.ExecContext(ctx, "ROLLBACK TO lockkeeper_casts"); err != nil {
		return err
	}
	identity := rejection.Error() + errorField(rejection, "Position")
	// The number of combinations is exponential, so the search gives up after a linear number of distinct errors.
	maxErrors := 64 + 2*len(c.casts)
	if c.seen[identity] || len(c.seen) > maxErrors {
		return rejection
	}
	c.seen[identity] = true
	// If the error names a parameter, vary only that one. Otherwise any of them may be at fault.
	named := parameterInError.FindString(rejection.Error())
	for i, current := range c.casts {
		if named != "" && named != fmt.Sprint("$", i+1) {
			continue
		}
		next := slices.Index(c.possible[i], current) + 1
		for _, cast := range c.possible[i][next:] {
			c.casts[i] = cast
			if err := c.tryCasts(ctx); !isTypeError(err) {
				return err
			}
		}
		c.casts[i] = current
	}
	return rejection
}

func isTypeError(err error) bool {
	return slices.Contains([]string{
		"42P18", "42P08", // indeterminate_datatype, ambiguous_parameter
		"42883", "42725", // undefined_function, ambiguous_function: also for operators
		"42804", "42846", // datatype_mismatch, cannot_coerce
	}, postgres{}.guessCode(err))
}
