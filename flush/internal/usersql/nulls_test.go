package usersql_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/usersql"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestFindClearedColumns(t *testing.T) {
	const insert = "INSERT INTO t (id, a) VALUES (:id, :n) "
	const upsert = insert + "ON CONFLICT (id) DO UPDATE SET "
	for text, want := range map[string]bool{
		"UPDATE t SET b = 1, a = a + :n WHERE id = :id":                                         true,
		"UPDATE t SET a = :n":                                                                   true,
		"UPDATE t SET a = coalesce(a, 0) + :n":                                                  true,
		"UPDATE t SET a = (a + CAST(:n AS int)) * 2":                                            true,
		upsert + "a = t.a + :n":                                                                 true,
		upsert + "a = t.a + excluded.a":                                                         true,
		insert + "ON DUPLICATE KEY UPDATE a = a + VALUES(a)":                                    true,
		insert + "AS new ON DUPLICATE KEY UPDATE a = t.a + new.a":                               true,
		"UPDATE t SET a = max(a, round(:n))":                                                    true,
		"UPDATE t SET a = concat(a, :n)":                                                        true,
		"UPDATE OR IGNORE t SET (b, a) = (1, :n) WHERE id = :id":                                true,
		"UPDATE t SET b = ARRAY[1, 2], a = :n::int":                                             true,
		"UPDATE t SET b = CASE WHEN b > 0 THEN 1 END, t.a = :n":                                 true,
		"REPLACE INTO t (id, a) VALUES (:id, :n)":                                               true,
		"INSERT OR REPLACE INTO t (id, a) VALUES (:id, :n)":                                     true,
		"INSERT INTO t SET a = :n ON DUPLICATE KEY UPDATE a = a + VALUES(a)":                    true,
		"INSERT INTO t (a) SELECT 2 * :n FROM u ON CONFLICT (id) DO UPDATE SET a = excluded.a":  true,
		"WITH u AS (UPDATE t SET a = a + :n RETURNING id) INSERT INTO log SELECT id, :n FROM u": true,
		"MERGE INTO t USING u ON true WHEN MATCHED THEN UPDATE SET a = a + :n WHEN NOT MATCHED THEN INSERT (a) VALUES (:n)": true,

		"UPDATE t SET a = a + coalesce(:n, 0)":                      false,
		"UPDATE t SET a = coalesce((a + :n), a)":                    false,
		"UPDATE t SET a = CASE WHEN :n > 0 THEN a + :n ELSE a END":  false,
		"UPDATE t SET a = a + :n WHERE id = :id AND :n IS NOT NULL": false,
		"UPDATE t SET a = a + :id":                                  false,
		"INSERT INTO t SET id = :id, a = :n":                        false,
		"UPDATE t SET a = greatest(a, :n)":                          false,
		"UPDATE t SET a = a || :n":                                  false,
		"UPDATE t SET a = a OR :n":                                  false,
		"UPDATE t SET a = a <=> :n":                                 false,
		"UPDATE t SET a = (:n, 1)":                                  false,
		"UPDATE t SET a[1] = :n":                                    false,
		"UPDATE t SET a = json_set(a, '$.n', :n)":                   false,
		"UPDATE t SET a = a - :n WHERE a >= :n":                     false,
		"INSERT INTO t (a) SELECT :n WHERE :n > 0 ON CONFLICT (id) DO UPDATE SET a = excluded.a": false,
		"CALL p(:id, :n)":                        false,
		insert:                                   false,
		upsert + "b = excluded.b":                false,
		upsert + "a = coalesce(excluded.a, t.a)": false,
		upsert + "a = excluded.a WHERE excluded.a > t.a":                                                          false,
		insert + "ON DUPLICATE KEY UPDATE a = IFNULL(VALUES(a), a)":                                               false,
		"INSERT INTO t (id, a) VALUES (:id, coalesce(:n, 0)) ON CONFLICT (id) DO UPDATE SET a = t.a + excluded.a": false,
	} {
		statements, err := parse(usersql.Syntax{SafeCalls: true}, text)
		require.NoError(t, err, text)

		cleared := statements[0].FindClearedColumns(1, []string{"CONCAT"})

		assert.Equal(t, len(cleared) > 0, want, text)
		for _, a := range cleared {
			assert.Equal(t, a.Table.Name+"."+a.Column, "t.a", text)
		}
	}
}

func TestAccumulates(t *testing.T) {
	const upsert = "INSERT INTO t (id, a) VALUES (:id, :n) ON CONFLICT (id) DO UPDATE SET "
	for text, want := range map[string]bool{
		"UPDATE t SET a = a + :n WHERE id = :id": true,
		upsert + "a = t.a + excluded.a":          true,

		"UPDATE t SET a = :n WHERE id = :id":                                           false,
		"UPDATE t SET a = b + :n WHERE id = :id":                                       false,
		"UPDATE t SET a = a + coalesce(:n, 0) WHERE id = :id":                          false,
		"UPDATE t SET date = date(:n) WHERE id = :id":                                  false,
		"UPDATE t SET date = :n::date WHERE id = :id":                                  false,
		upsert + "a = excluded.a":                                                      false,
		"INSERT INTO t (id, a) VALUES (:id, :n) ON DUPLICATE KEY UPDATE a = VALUES(a)": false,
	} {
		t.Run(text, func(t *testing.T) {
			statements, err := parse(usersql.Syntax{}, text)
			require.NoError(t, err)

			assert.Equal(t, statements[0].Accumulates(1), want)
		})
	}
}
