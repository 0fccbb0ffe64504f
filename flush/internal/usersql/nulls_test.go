package usersql_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/usersql"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestFindNullAssignment(t *testing.T) {
	const insert = "INSERT INTO t (id, a) VALUES (:id, :n) "
	const upsert = insert + "ON CONFLICT (id) DO UPDATE SET "
	for text, want := range map[string]bool{
		"UPDATE t SET b = 1, a = a + :n WHERE id = :id":           true,
		"UPDATE t SET a = :n":                                     true,
		"UPDATE t SET a = coalesce(a, 0) + :n":                    true,
		"UPDATE t SET a = (a + CAST(:n AS int)) * 2":              true,
		upsert + "a = t.a + :n":                                   true,
		upsert + "a = t.a + excluded.a":                           true,
		insert + "ON DUPLICATE KEY UPDATE a = a + VALUES(a)":      true,
		insert + "AS new ON DUPLICATE KEY UPDATE a = t.a + new.a": true,

		"UPDATE t SET a = a + coalesce(:n, 0)":                      false,
		"UPDATE t SET a = coalesce((a + :n), a)":                    false,
		"UPDATE t SET a = CASE WHEN :n > 0 THEN a + :n ELSE a END":  false,
		"UPDATE t SET a = a + :n WHERE id = :id AND :n IS NOT NULL": false,
		"UPDATE t SET a = a + :id":                                  false,
		"INSERT INTO t SET id = :id, a = :n":                        false,
		"CALL p(:id, :n)":                                           false,
		insert:                                                      false,
		upsert + "b = excluded.b":                                   false,
		upsert + "a = coalesce(excluded.a, t.a)":                    false,
		upsert + "a = excluded.a WHERE excluded.a > t.a":            false,
		insert + "ON DUPLICATE KEY UPDATE a = IFNULL(VALUES(a), a)": false,
		"INSERT INTO t (id, a) VALUES (:id, coalesce(:n, 0)) ON CONFLICT (id) DO UPDATE SET a = t.a + excluded.a": false,
	} {
		statements, err := parse(usersql.Syntax{SafeCalls: true}, text)
		require.NoError(t, err, text)

		found, ok := statements[0].FindNullAssignment(1)

		assert.Equal(t, ok, want, text)
		if want {
			assert.Equal(t, found, usersql.Assignment{Table: usersql.TableName{Name: "t"}, Column: "a"}, text)
		}
	}
}
