package flushcmd

import (
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

const (
	textKey     = "CREATE TABLE visits (branch varchar(20) PRIMARY KEY, n integer)"
	textAndAuto = "CREATE TABLE visits (id SERIAL, branch varchar(20) NOT NULL UNIQUE, n integer)"
	textAndDay  = "CREATE TABLE visits (branch varchar(20), day date, n integer, PRIMARY KEY (branch, day))"
)

func withBranch(id string) string { return "; INSERT INTO visits (branch) VALUES ('" + id + "')" }

func TestInitSuggestsWholeTextIDs(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ name, tables, keys, want string }{
		{"prefix", textKey + withBranch("BR-101"), "visits:BR-101", "visits:*"},
		{"empty table", textKey, "visits:cus_101", "visits:*"},
		{"suffix", textKey, "visits:101-A", "visits:*"},
		{"no separator", textKey, "visits:ABC101", "visits:*"},
		{"several prefixes", textKey, "visits:BR-101 visits:NY-102", "visits:*"},
		{"first segment", textKey, "BR-101:visits", "*:visits"},
		{"hash tag", textKey, "visits:{BR-101}", "visits:{*}"},
		{"no colon", textKey + withBranch("BR-101"), "visits_BR-101", "visits_*"},
		{"next to a day", textAndDay, "visits:BR-101:2026-01-02", "visits:*:*"},
		{"next to a generated key", textAndAuto + withBranch("AA-1"), "visits:BR-101", "visits:*"},
		{"next to a generated key without rows", textAndAuto, "visits:BR-101", "visits:*"},

		{"a number key needs the cut", textAndAuto + withBranch("north"), "visits:shop_1", "visits:shop_*"},
		{"a day needs the cut", textAndDay, "visits:on_20260102", "visits:on_*"},
		{"the rows have no prefix", textKey + withBranch("101"), "visits:shop_101", "visits:shop_*"},
		{"the prefix names the table", textKey, "app:visits_101", "app:visits_*"},
		{"nothing but the ID", textKey + withBranch("BR-101"), "BR-101", "BR-*"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			keys := "MSET " + strings.ReplaceAll(tt.keys, " ", " 3 ") + " 3"
			fixture := application{tables: tt.tables, keys: keys}.install(t, newSQLite(t))

			list := fixture.runInit("--table", "visits")

			list.Assert(t, cli.ExitOK, "--keys '"+tt.want+"' --table visits\n", "")
			assert.Equal(t, strings.Count(list.Stdout, "--keys"), 1, list.Stdout)
			assert.NotContains(t, fixture.runInit("--keys", tt.want, "--table", "visits", "--as", "increments").Stdout, "cuts off")
		})
	}
}

func TestInitWarnsOfAPatternThatCutsATextID(t *testing.T) {
	t.Parallel()
	forEachDatabase(t, func(t *testing.T, database storetest.Database) {
		fixture := application{tables: textAndAuto + withBranch("BR-101"), keys: "SET visits:BR-101 3"}.install(t, database)

		for _, keys := range []string{"visits:BR-*", "visits:BR-{branch}"} {
			result := fixture.runInit("--keys", keys, "--table", "visits", "--as", "increments")

			result.Assert(t, cli.ExitUsage, "cuts off part of a text ID", "'visits:*'")
		}
	})
}
