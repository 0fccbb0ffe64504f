package usersql_test

import (
	"slices"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/usersql"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func parseAssignment(t *testing.T, expression string) *usersql.Statement {
	t.Helper()
	statements, err := parse(usersql.Syntax{}, "UPDATE t SET a = "+expression+" WHERE id = :id")
	require.NoError(t, err)
	return statements[0]
}

func TestFindCopies(t *testing.T) {
	for expression, want := range map[string]bool{
		":n":                                 true,
		":n::timestamptz":                    true,
		"greatest(a, coalesce(:n, now()))":   true,
		":n::timestamp":                      false,
		":n AT TIME ZONE 'UTC'":              false,
		"convert_tz(:n, '+08:00', '+00:00')": false,
		"CASE WHEN :n > a THEN now() END":    false,
	} {
		t.Run(expression, func(t *testing.T) {
			copies := parseAssignment(t, expression).FindCopies(1)

			assert.Equal(t, len(copies) > 0, want)
		})
	}
}

// See https://www.postgresql.org/docs/current/functions-datetime.html.
func TestDependsOnZone(t *testing.T) {
	for expression, want := range map[string]bool{
		"date_trunc('month', :n)":                    true,
		"date_trunc('month', :n) AT TIME ZONE 'UTC'": true,
		"date_trunc('day', :n - interval '4 hours')": true,
		"to_char(coalesce(:n, now()), 'YYYY-MM')":    true,
		"extract(hour FROM :n)":                      true,
		"date_bin('1 day', :n, '2000-01-01')":        true,
		"date(:n)":                                   true,
		":n::timestamptz::date":                      true,
		"CAST(CAST(:n AS timestamptz) AS date)":      true,

		":n":                                 false,
		":n::date":                           false,
		"date_trunc('month', :n::timestamp)": false,
		"date_trunc('month', :n, 'UTC')":     false,
		"date_trunc('month', :n AT TIME ZONE 'UTC')":    false,
		"date((:n::timestamptz) AT TIME ZONE 'UTC')":    false,
		"to_char(timezone('UTC', :n), 'YYYY')":          false,
		"extract(epoch FROM :n)":                        false,
		"date_bin('1 day', :n, '2000-01-01 00:00+00')":  false,
		"date_bin('1 day', :n, timestamp '2000-01-01')": false,
		"date_part('epoch', :n)":                        false,
		"extract(day FROM now() - :n)":                  false,
		"extract(day FROM :n - a)":                      false,
	} {
		t.Run(expression, func(t *testing.T) {
			s := parseAssignment(t, expression)
			param := slices.IndexFunc(s.Tokens, func(t usersql.Token) bool { return t.Kind == usersql.Param })

			assert.Equal(t, s.DependsOnZone(param, false), want)
		})
	}
}
