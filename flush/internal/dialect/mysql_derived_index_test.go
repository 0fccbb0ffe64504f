package dialect_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// The table has an old and a current row with the same key. They are duplicates unless a unique index uses the key.
func TestMirrorLetsDerivedUniqueIndexChooseTheRow(t *testing.T) {
	const (
		currentID      = "(if(is_old, NULL, ID))"
		updatesCurrent = "0 31;1 10"
		updatesBoth    = "0 31;1 31"
	)
	cases := map[string]struct {
		definition string
		settings   string
		usesView   bool
		needsMySQL bool
		want       string
	}{
		"stored column":  {definition: "a bigint AS " + currentID + " STORED, UNIQUE (a)", want: updatesCurrent},
		"virtual column": {definition: "a bigint AS " + currentID + ", UNIQUE (a)", want: updatesCurrent},
		"default":        {definition: "a bigint DEFAULT " + currentID + ", UNIQUE (a)", want: updatesCurrent},
		"expression":     {definition: "UNIQUE (" + currentID + ")", needsMySQL: true, want: updatesCurrent},
		"view":           {definition: "UNIQUE (id, is_old)", usesView: true, want: updatesCurrent},
		"unquoted names": {
			definition: "a bigint AS " + currentID + ", UNIQUE (a)",
			settings:   "sql_quote_show_create=0",
			want:       updatesCurrent,
		},
		"chain of columns": {
			definition: "a bigint AS " + currentID + " STORED, b bigint AS (-a) STORED, UNIQUE (b)",
			want:       updatesCurrent,
		},

		"index that isn't unique":    {definition: "a bigint AS " + currentID + ", KEY (a)", want: updatesBoth},
		"column without the key":     {definition: "a bigint AS (paid + is_old), UNIQUE (a)", want: updatesBoth},
		"expression without the key": {definition: "UNIQUE ((paid + is_old))", needsMySQL: true, want: updatesBoth},
		"key's name in a string": {
			definition: "a varchar(30) AS (concat('id', paid + is_old)), UNIQUE (a)",
			want:       updatesBoth,
		},
	}
	storetest.ForDatabases(t, []string{"MariaDB", "MySQL"}, func(t *testing.T, database storetest.Database) {
		for name, tc := range cases {
			if tc.needsMySQL && database.Kind != sqlfence.MySQL {
				continue
			}
			t.Run(name, func(t *testing.T) {
				database.Options = tc.settings
				a := openApp(t, database)
				a.create("ID bigint, paid bigint, is_old int DEFAULT 0, "+tc.definition,
					"INSERT INTO t (id, paid, is_old) VALUES (7, 10, 1), (7, 20, 0)")
				a.table = &dialect.Table{
					Name: "t", PKPrefixWidth: 1,
					Key:     []dialect.Column{column(t, "id", "int64")},
					Columns: []dialect.Column{column(t, "paid", "int64")},
				}
				if tc.usesView {
					a.exec("CREATE VIEW v AS SELECT * FROM t")
					a.table.Name = "v"
				}

				a.apply("7 30")
				a.apply("7 31")

				a.assertRows("is_old, paid", tc.want)
			})
		}
	})
}
