package usersql_test

import (
	"fmt"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/usersql"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// parse reads statements that may have the parameters :id and :n.
func parse(syntax usersql.Syntax, texts ...string) ([]*usersql.Statement, error) {
	return usersql.Parse(&syntax, texts, []string{"id", "n"})
}

func TestRewriteChangesOnlyTheParameters(t *testing.T) {
	statements, err := parse(usersql.Syntax{}, "UPDATE t SET a = :n::int,  b = ':n' /* :id */ WHERE id = :id AND a < :n;")
	require.NoError(t, err)

	got := statements[0].Rewrite(func(_ int, param usersql.Token) string { return fmt.Sprint("$", param.Param+1) })

	want := "UPDATE t SET a = $2::int,  b = ':n' /* :id */ WHERE id = $1 AND a < $2"
	assert.Equal(t, got, want)
	assert.SliceEqual(t, statements[0].Params, []int{1, 0, 1})
}

func TestStatementStaysInTheWorkersTransaction(t *testing.T) {
	for text, want := range map[string]string{
		"/* SELECT */ COMMIT":                  "it begins with COMMIT",
		"WITH a AS (SELECT 1) TRUNCATE t":      "it begins with WITH",
		"DELETE FROM t; COMMIT":                "several statements",
		"CALL count_view(:id)":                 "a procedure could commit",
		"insert or rollback into t values (1)": "OR ROLLBACK",
		"SELECT * INTO copy FROM t":            "creates a table or a file",
		`DELETE FROM "Lockkeeper_Fence"`:       "is reserved",
	} {
		_, err := parse(usersql.Syntax{CommittingCalls: true}, text)
		assert.ErrorContains(t, err, want, text)
	}

	_, err := parse(usersql.Syntax{SafeCalls: true}, "CALL count_view(:id)",
		"WITH a AS (SELECT 1) INSERT INTO t SELECT '; COMMIT', 'lockkeeper_fence'")
	assert.NoError(t, err, "harmless statements must be accepted")
}

func TestParseNamesEachWrongStatement(t *testing.T) {
	_, err := parse(usersql.Syntax{}, "SELECT :views", "SELECT :n", "SELECT ?", "SELECT 'open")

	for _, want := range []string{
		"statement 1 of sql: there is no value for :views: write one of :id, :n",
		"statement 3 of sql: the placeholder ? is not supported",
		"statement 4 of sql: the quote or comment at",
	} {
		assert.ErrorContains(t, err, want)
	}
}
