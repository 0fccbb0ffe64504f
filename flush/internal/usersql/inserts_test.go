package usersql_test

import (
	"fmt"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/usersql"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestInsertsReportsTableAndColumns(t *testing.T) {
	for text, want := range map[string]string{
		`INSERT INTO Shop."Orders" AS o (ID, "N") VALUES (:id, :n)`:                   "[{{shop Orders} [id N] 0}]",
		"REPLACE INTO t VALUES (max(:id, 1), (:n)), (1, 2)":                           "[{{ t} [] 2}]",
		"MERGE INTO t USING u ON false WHEN NOT MATCHED THEN INSERT (id) VALUES (:n)": "[{{ t} [id] 0}]",
		"INSERT INTO t SELECT :id":                                                    "[]",
		"INSERT INTO":                                                                 "[]",
	} {
		t.Run(text, func(t *testing.T) {
			statements, err := parse(usersql.Syntax{}, text)
			require.NoError(t, err)
			assert.Equal(t, fmt.Sprint(statements[0].Inserts()), want)
		})
	}
}
