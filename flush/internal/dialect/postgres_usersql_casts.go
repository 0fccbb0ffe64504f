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
// the statement's SQL.
func (b *postgresBinding) bindCasts(ctx context.Context, tx preparer, i int) (string, error) {
	search := b.newCastSearch(tx, i)

	// A failed attempt aborts the transaction, so the search needs a savepoint to roll back to.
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

	return renderWithCasts(search.statement, "$", search.casts), nil
}

// newCastSearch returns a search for statement i that starts from the best candidate for each parameter.
func (b *postgresBinding) newCastSearch(tx preparer, i int) *castSearch {
	search := &castSearch{
		tx:        tx,
		tag:       b.tag,
		statement: b.user.parsed[i],
		seen:      make(map[string]bool),
	}
	for _, param := range search.statement.Params {
		candidates := possibleCasts(b.user.params[param])
		search.candidates = append(search.candidates, candidates)
		search.casts = append(search.casts, candidates[0])
	}

	// The server logs every failed attempt, so the casts of a previous binding, if any, are a better start.
	copy(search.casts, b.casts[i])
	return search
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
	natural := "::" + postgresSentTypes[param.Type.Kind] // the type that this kind of value is normally sent as
	switch param.Type.Kind {
	case value.Text:
		return []string{noCast, natural}
	case value.Timestamp:
		if param.StoredIn != nil { // the mapping names a time zone for a column that has none
			return []string{noCast, "::timestamp", natural}
		}
		return []string{noCast, natural, "::timestamp"}
	case value.Int64, value.Uint64:
		// numeric is not a candidate, because it would keep a comparison from using an integer index.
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
// becomes id = ($1::bigint).
func renderWithCasts(stmt *usersql.Statement, prefix string, casts castChoice) string {
	n := 0
	return stmt.Rewrite(func(int, usersql.Token) string {
		cast := casts[n]
		n++
		return fmt.Sprintf("(%s%d%s)", prefix, n, cast)
	})
}

// A castSearch finds casts by trial and error. For an integer :days in "due_date + :days", it prepares:
//
//	due_date + ($1::bigint)   fails, because there is no operator date + bigint
//	due_date + ($1::integer)  succeeds
//
// The search is depth-first, and changes one cast at a time. A new type error counts as progress, so the search
// continues from there. A repeated one makes it backtrack.
type castSearch struct {
	tx         preparer
	tag        tag
	statement  *usersql.Statement
	candidates [][]string      // the candidate casts for each parameter
	casts      castChoice      // the combination being tried
	seen       map[string]bool // the errors so far, identified by message and position in the SQL
}

// tryCasts leaves working casts in c.casts. If it finds none, it returns the error for the casts that it started
// with.
func (c *castSearch) tryCasts(ctx context.Context) error {
	rejection := tryPrepare(ctx, c.tx, c.trialSQL())
	if rejection == nil {
		return nil
	}
	if !isTypeError(rejection) {
		return rejection
	}
	if _, err := c.tx.ExecContext(ctx, "ROLLBACK TO lockkeeper_casts"); err != nil {
		return err
	}

	errorID := rejection.Error() + errorField(rejection, "Position")
	if c.seen[errorID] || c.isExhausted() {
		return rejection
	}
	c.seen[errorID] = true

	for _, n := range c.suspectParameters(rejection) {
		found, err := c.tryOtherCasts(ctx, n)
		if err != nil {
			return err
		}
		if found {
			return nil
		}
	}
	return rejection
}

// trialSQL returns the statement with the current casts. Errors are told apart by their position in the SQL, so
// every cast is padded to the same width. That keeps an error in place when an unrelated cast changes.
func (c *castSearch) trialSQL() string {
	const castWidth = 20
	padded := make(castChoice, len(c.casts))
	for n, cast := range c.casts {
		padded[n] = fmt.Sprintf("%-*s", castWidth, cast)
	}
	return c.tag.appendTo(renderWithCasts(c.statement, "$", padded))
}

// isExhausted reports whether the search should give up. The number of combinations is exponential, so it only
// follows a linear number of distinct errors.
func (c *castSearch) isExhausted() bool {
	maxErrors := 64 + 2*len(c.casts)
	return len(c.seen) > maxErrors
}

// parameterInError matches the $2 in "could not determine data type of parameter $2", but not in a name such as a$2.
var parameterInError = regexp.MustCompile(`\B\$\d+`)

// suspectParameters returns the index of the parameter that a type error names, or all indexes if it names none.
func (c *castSearch) suspectParameters(rejection error) []int {
	named := parameterInError.FindString(rejection.Error())

	var suspects []int
	for n := range c.casts {
		placeholder := fmt.Sprint("$", n+1)
		if named == "" || named == placeholder {
			suspects = append(suspects, n)
		}
	}
	return suspects
}

// tryOtherCasts continues the search with each later candidate for parameter n. If they all end in type errors, it
// restores the parameter's cast.
func (c *castSearch) tryOtherCasts(ctx context.Context, n int) (found bool, err error) {
	original := c.casts[n]
	next := slices.Index(c.candidates[n], original) + 1

	for _, cast := range c.candidates[n][next:] {
		c.casts[n] = cast
		err := c.tryCasts(ctx)
		if err == nil {
			return true, nil
		}
		if !isTypeError(err) {
			return false, err
		}
	}

	c.casts[n] = original
	return false, nil
}

// isTypeError reports whether different casts might avoid an error.
func isTypeError(err error) bool {
	code := postgres{}.guessCode(err)
	switch code {
	case "42P18", // indeterminate_datatype
		"42P08", // ambiguous_parameter
		"42883", // undefined_function, also for operators
		"42725", // ambiguous_function, also for operators
		"42804", // datatype_mismatch
		"42846": // cannot_coerce
		return true
	}
	return false
}
