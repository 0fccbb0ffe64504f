package usersql_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/usersql"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// In each statement, :n is a parameter unless the database has the given rule.
func TestSyntaxDecidesWhatIsAParameter(t *testing.T) {
	countParams := func(syntax usersql.Syntax, text string) int {
		statements, err := parse(syntax, text)
		require.NoError(t, err, text)
		return len(statements[0].Params)
	}

	for text, syntax := range map[string]usersql.Syntax{
		"SELECT 1 # :n":           {HashComments: true},
		"SELECT 1 /* /* */ :n */": {NestedComments: true},
		"SELECT `:n`":             {BacktickQuotes: true},
		"SELECT [:n]":             {BracketQuotes: true},
		`SELECT '\' :n \''`:       {BackslashEscapes: true},
		`SELECT E'\' :n \''`:      {EscapeStrings: true},
		"SELECT tags[1:n]":        {ArraySlices: true},
	} {
		assert.Equal(t, countParams(syntax, text), 0, "with the rule", text)
		assert.Equal(t, countParams(usersql.Syntax{}, text), 1, "without the rule", text)
	}
}

func TestNameRemovesDoubledQuotes(t *testing.T) {
	for text, want := range map[string]string{`"a""b"`: `a"b`, "`a``b`": "a`b"} {
		assert.Equal(t, (usersql.Token{Kind: usersql.Quoted, Text: text}).Name(), want, text)
	}
}
