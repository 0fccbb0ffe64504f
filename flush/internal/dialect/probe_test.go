package dialect_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// A catalog holds canned results for Probe's queries. The queries themselves are tested on real servers.
type catalog struct {
	columns [][]any // in the form of the dialect's query
	indexes [][]any
	engine  string
}

func (c *catalog) answer(text string, _ []any) [][]any {
	switch {
	case strings.Contains(text, "INDEX_TYPE = 'BTREE' /*M!"):
		return nil
	case strings.Contains(text, "pg_index") || strings.Contains(text, "STATISTICS") ||
		strings.Contains(text, "pragma_index_list"):
		return c.indexes
	case strings.Contains(text, "information_schema.TABLES"):
		return [][]any{{c.engine}}
	case strings.HasPrefix(text, "SELECT count(*)"):
		return [][]any{{int64(0)}}
	}
	return nil
}

func mariadb() *catalog {
	return &catalog{engine: "InnoDB", columns: [][]any{
		{"a", "varchar(64)", "utf8mb4_nopad_bin", int64(1), int64(0), int64(0)},
		{"b", "bigint(20)", "", int64(1), int64(0), int64(0)},
		{"V", "longtext", "utf8mb4_general_ci", int64(0), int64(0), int64(0)},
		{"lockkeeper_version", "bigint(20)", "", int64(1), int64(0), int64(0)},
		{"extra", "int(11)", "", int64(0), int64(0), int64(0)},
	}, indexes: [][]any{{"PRIMARY", "a", int64(1)}, {"PRIMARY", "B", int64(1)}}}
}

func postgres() *catalog {
	return &catalog{columns: [][]any{
		{"a", "text", "", true, false, false, false, "text", "text", "S", false},
		{"b", "bigint", "", true, false, false, false, "bigint", "bigint", "N", false},
		{"v", "text", "", false, false, false, false, "text", "text", "S", false},
		{"lockkeeper_version", "bigint", "", true, false, false, false, "bigint", "bigint", "N", false},
		{"extra", "integer", "", false, false, false, false, "integer", "integer", "N", false},
	}, indexes: [][]any{{"t_pkey", "a", true}, {"t_pkey", "b", true}, {"u", "extra", false}}}
}

func sqlite() *catalog {
	return &catalog{columns: [][]any{
		{"a", "TEXT", false, false, int64(1), false},
		{"b", "INTEGER", false, false, int64(2), false},
		{"V", "TEXT", false, false, int64(0), false},
		{"lockkeeper_version", "INTEGER", true, false, int64(0), false},
		{"extra", "", false, false, int64(0), false},
	}, indexes: [][]any{
		{"u", "extra", "NOCASE", "c"}, {"sqlite_autoindex_t_1", "a", "BINARY", "pk"}, {"sqlite_autoindex_t_1", "b", "BINARY", "pk"},
	}}
}

func without(rows [][]any, name string) [][]any {
	return slices.DeleteFunc(rows, func(row []any) bool { return row[0] == name })
}

func TestProbeChecksTableAgainstMapping(t *testing.T) {
	catalogs := map[sqlfence.Dialect]func() *catalog{
		sqlfence.SQLite: sqlite, sqlfence.Postgres: postgres, sqlfence.MariaDB: mariadb, sqlfence.MySQL: mariadb,
	}
	nothing := func(*catalog) {}
	onlySQLite := []sqlfence.Dialect{sqlfence.SQLite}
	onlyPostgres := []sqlfence.Dialect{sqlfence.Postgres}
	onlyMariaDB := []sqlfence.Dialect{sqlfence.MariaDB}
	onlyMySQL := []sqlfence.Dialect{sqlfence.MySQL}

	for _, c := range []struct {
		name          string
		on            []sqlfence.Dialect
		change        func(*catalog)
		want          string // "" for no error; * stands for the quote
		unsafeDeletes bool   // the table is writable, so only ProbeKeys fails
	}{
		{name: "good", on: []sqlfence.Dialect{sqlfence.SQLite, sqlfence.Postgres, sqlfence.MariaDB}, change: nothing},
		{
			name: "no table", on: allDialects, change: func(c *catalog) { c.columns, c.indexes = nil, nil },
			want: "create it with\nCREATE TABLE IF NOT EXISTS *t* (",
		},
		{name: "no version", on: allDialects, change: func(c *catalog) { c.columns = without(c.columns, "lockkeeper_version") }},
		{
			name: "small version", on: []sqlfence.Dialect{sqlfence.Postgres, sqlfence.MariaDB, sqlfence.MySQL},
			change: func(c *catalog) { c.columns[3][1] = "int" }, want: "type int, but must be BIGINT",
		},
		{
			name: "no key column", on: allDialects, change: func(c *catalog) { c.columns = without(c.columns, "a") },
			want: `no column "a", which is in the mapping's key`,
		},
		{
			name: "no column", on: allDialects,
			change: func(c *catalog) { c.columns = without(without(c.columns, "v"), "V") },
			want:   "ALTER TABLE *t* ADD COLUMN *v* ",
		},
		{
			name: "required", on: onlyPostgres, change: func(c *catalog) { c.columns[4][3] = true },
			want: `"extra" of table "t" is NOT NULL`,
		},
		{
			name: "required", on: []sqlfence.Dialect{sqlfence.MariaDB, sqlfence.MySQL},
			change: func(c *catalog) { c.columns[4][3] = int64(1) }, want: `"extra" of table "t" is NOT NULL`,
		},
		{
			name: "required", on: onlySQLite, change: func(c *catalog) { c.columns[4][2] = true },
			want: `"extra" of table "t" is NOT NULL`,
		},
		{
			name: "no primary key", on: []sqlfence.Dialect{sqlfence.Postgres, sqlfence.MariaDB},
			change: func(c *catalog) { c.indexes = nil }, want: "no primary key, but the mapping's key (a, b)",
		},
		{name: "another order", on: onlyMariaDB, change: func(c *catalog) { slices.Reverse(c.indexes) }},
		{
			name: "a longer key", on: onlyMariaDB,
			change: func(c *catalog) { c.indexes = append(c.indexes, []any{"PRIMARY", "extra", int64(1)}) },
			want:   "primary key (a, B, extra)",
		},
		{
			name: "a shorter key", on: onlySQLite, change: func(c *catalog) { c.columns[1][4] = int64(0) },
			want: "primary key (a), but",
		},
		{
			name: "another key and a unique index", on: onlyPostgres,
			change: func(c *catalog) {
				c.indexes = [][]any{{"t_pkey", "extra", true}, {"u", "a", false}, {"u", "b", false}}
			},
		},
		{
			name: "another key and a unique index", on: onlyMariaDB,
			change: func(c *catalog) {
				c.indexes = [][]any{{"PRIMARY", "extra", int64(1)}, {"u", "a", int64(0)}, {"u", "b", int64(0)}}
			},
		},
		{
			name: "a second unique index", on: []sqlfence.Dialect{sqlfence.MariaDB, sqlfence.MySQL},
			change: func(c *catalog) {
				c.indexes = append(c.indexes, []any{"u", "extra", int64(0)}, []any{"u", "V", int64(0)})
			},
		},
		{
			name: "part of a column", on: onlyMariaDB, change: func(c *catalog) { c.indexes[0][1] = "a(10)" },
			want: "primary key (a(10), B)",
		},
		{
			name: "PAD SPACE", on: onlyMariaDB, unsafeDeletes: true,
			change: func(c *catalog) { c.columns[0][2], c.columns = "utf8mb4_bin", c.columns[:4] },
			want:   "ALTER TABLE `t` MODIFY `a` varchar(64) CHARACTER SET utf8mb4 COLLATE utf8mb4_nopad_bin NOT NULL",
		},
		{
			name: "PAD SPACE", on: onlyMySQL, unsafeDeletes: true,
			change: func(c *catalog) { c.columns[0][2], c.columns = "utf8mb4_bin", c.columns[:4] },
			want:   "COLLATE utf8mb4_0900_bin NOT NULL",
		},
		{
			name: "ignores case", on: onlyMySQL, unsafeDeletes: true,
			change: func(c *catalog) { c.columns[0][2] = "utf8mb4_0900_ai_ci" },
			want:   "utf8mb4_0900_ai_ci",
		},
		{
			name: "ignores marks", on: onlyMySQL, unsafeDeletes: true,
			change: func(c *catalog) { c.columns[0][2] = "utf8mb4_0900_as_cs" }, want: "utf8mb4_0900_as_cs",
		},
		{
			name: "bytes", on: []sqlfence.Dialect{sqlfence.MySQL, sqlfence.MariaDB},
			change: func(c *catalog) { c.columns[0][2] = "" },
		},
		{
			name: "MyISAM", on: onlyMariaDB, change: func(c *catalog) { c.engine = "MyISAM" },
			want: "ALTER TABLE `t` ENGINE=InnoDB",
		},
		{
			name: "ignores case", on: onlyPostgres, unsafeDeletes: true,
			change: func(c *catalog) { c.columns[0][2], c.columns = "nocase", c.columns[:4] }, want: `COLLATE "C"`,
		},
		{
			name: "a number as a text", on: onlyPostgres,
			change: func(c *catalog) { c.columns[0][8], c.columns[0][9] = "integer", "N" }, want: "map it as int64",
		},
		{
			name: "ignores case", on: onlySQLite, unsafeDeletes: true,
			change: func(c *catalog) { c.indexes[1][2] = "NOCASE" },
			want:   "collation NOCASE",
		},
		{
			name: "a unique index that ignores case", on: onlySQLite,
			change: func(c *catalog) {
				c.columns[0][4], c.columns[1][4] = int64(0), int64(0)
				c.indexes = [][]any{{"u", "a", "NOCASE", "u"}, {"u", "b", "BINARY", "u"}}
			},
			want: "no primary key",
		},
		{
			name: "a unique index", on: onlySQLite,
			change: func(c *catalog) {
				c.columns[0][4], c.columns[1][4] = int64(0), int64(0)
				c.indexes = [][]any{{"u", "a", "BINARY", "u"}, {"u", "b", "BINARY", "u"}}
			},
		},
		{name: "another index", on: onlySQLite, change: func(c *catalog) { c.indexes[0][1] = "a" }},
		{
			name: "numeric affinity", on: onlySQLite, change: func(c *catalog) { c.columns[2][1] = "NUMERIC" },
			want: "use a TEXT column",
		},
		{name: "text affinity", on: onlySQLite, change: func(c *catalog) { c.columns[2][1] = "VARCHAR(5)" }},
	} {
		for _, d := range c.on {
			t.Run(c.name+" on "+d.String(), func(t *testing.T) {
				r := newFakeDB(t, d)
				catalog := catalogs[d]()
				c.change(catalog)
				r.answer, r.found = catalog.answer, catalog.columns
				mapped := table(t, "t", 2, 1, "a text", "b int64", "v text")

				err := r.db.Probe(t.Context(), r.pool, mapped)
				if c.unsafeDeletes {
					assert.NoError(t, err, "Probe must accept a writable table")
					err = r.db.ProbeKeys(t.Context(), r.pool, mapped)
				}

				quote := `"`
				if d == sqlfence.MySQL || d == sqlfence.MariaDB {
					quote = "`"
				}
				assertErrorText(t, err, strings.ReplaceAll(c.want, "*", quote))
			})
		}
	}
}

func TestProbeIsCaseSensitiveOnlyOnPostgres(t *testing.T) {
	for d, c := range map[sqlfence.Dialect]*catalog{
		sqlfence.SQLite: sqlite(), sqlfence.Postgres: postgres(), sqlfence.MariaDB: mariadb(),
	} {
		r := newFakeDB(t, d)
		r.answer, r.found = c.answer, c.columns

		err := r.db.Probe(t.Context(), r.pool, table(t, "t", 2, 1, "A text", "b int64", "v text"))
		assert.Equal(t, err != nil, d == sqlfence.Postgres, d, err)
	}
}
