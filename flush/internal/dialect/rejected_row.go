package dialect

import (
	"cmp"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// A statement that runs for a single row shows which row failed (RowError). An error of a loop on the server, or of the
// commit, doesn't, but it may quote that row's values (FindQuotedRow). Neither way sends anything to the database.

// A RowError is an error of Statements.Run that one of several rows has caused.
type RowError struct {
	error
	Row int // the index of that row
}

func (e RowError) Unwrap() error { return e.error }

// A quotation is what an error says about the rejected row.
type quotation struct {
	columns fragments            // empty unless the error names the columns of the values
	matches func(value any) bool // reports whether the error quotes a parameter's value
}

// fragments is a list of names or values, in lowercase and split at every delimiter. The server doesn't escape the
// delimiters within a value, so the list can't be split into the values themselves.
type fragments map[string]bool

func isDelimiter(r rune) bool { return strings.ContainsRune(`(), "`, r) }

func newFragments(list string) fragments {
	f := make(fragments)
	for fragment := range strings.FieldsFuncSeq(list, isDelimiter) {
		f[strings.ToLower(fragment)] = true
	}
	return f
}

// contain reports whether the list appears to include text. It ignores case, because the database may have changed it,
// as with a UUID or an index on lower(email).
func (f fragments) contain(text string) bool {
	found := false
	for fragment := range strings.FieldsFuncSeq(text, isDelimiter) {
		if !f[strings.ToLower(fragment)] {
			return false
		}
		found = true
	}
	return found
}

// FindQuotedRow returns the index of a row whose values err quotes. This is only a guess, because a valid row can have
// the same values. ok is false if err doesn't tell the rows apart.
func (s *Statements) FindQuotedRow(err error, rows [][]any) (row int, ok bool) {
	quoted := s.db.server.findQuotation(err)
	if quoted == nil {
		return 0, false
	}

	matches := make([]parameterMatch, len(s.params))
	for i, param := range s.params {
		matches[i].isNamed = quoted.columns.contain(param.Name)
		for n := range rows {
			if quoted.matches(rows[n][i]) {
				matches[i].rows = append(matches[i].rows, n)
			}
		}
	}

	candidates := narrowMatches(matches)
	if len(candidates) == 0 || len(candidates) == len(rows) {
		return 0, false
	}
	// If the middle one is valid, splitting there still halves the candidates. Of two duplicates, it is the second.
	return candidates[len(candidates)/2], true
}

// A parameterMatch lists the rows in which one parameter has a quoted value.
type parameterMatch struct {
	rows    []int // in ascending order
	isNamed bool  // the error names a column that has the parameter's name
}

// narrowMatches returns the rows that fit the quotation best. It starts with the strongest evidence, which is a named
// column or else a rare value, and ignores any parameter that would rule out all remaining rows.
func narrowMatches(matches []parameterMatch) (candidates []int) {
	slices.SortStableFunc(matches, func(a, b parameterMatch) int {
		switch {
		case a.isNamed == b.isNamed:
			return cmp.Compare(len(a.rows), len(b.rows))
		case a.isNamed:
			return -1
		default:
			return 1
		}
	})

	for _, match := range matches {
		if len(candidates) == 0 {
			candidates = match.rows
			continue
		}
		common := lists.Filter(candidates, func(row int) bool {
			_, found := slices.BinarySearch(match.rows, row)
			return found
		})
		if len(common) > 0 {
			candidates = common
		}
	}
	return candidates
}
