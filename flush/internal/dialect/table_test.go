package dialect_test

import (
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

func TestNewRejectsUnknownDialect(t *testing.T) {
	for _, d := range []sqlfence.Dialect{0, -1, 5} {
		db, err := dialect.New(d)
		assert.Error(t, err, d)
		assert.Equal(t, db, nil, d)
	}
}

func TestCheckValidatesTable(t *testing.T) {
	good := func() *dialect.Table { return table(t, "Spieler-Stände", 2, 1, "k text", "m int64", "v text") }
	for what, c := range map[string]struct {
		change func(*dialect.Table)
		want   string
	}{
		"good":         {change: func(*dialect.Table) {}},
		"no column":    {change: func(tab *dialect.Table) { tab.Columns = nil }},
		"no name":      {change: func(tab *dialect.Table) { tab.Name = "" }, want: "table name"},
		"long name":    {change: func(tab *dialect.Table) { tab.Name = strings.Repeat("x", 64) }, want: "63 bytes"},
		"63 bytes":     {change: func(tab *dialect.Table) { tab.Name = strings.Repeat("x", 63) }},
		"quote":        {change: func(tab *dialect.Table) { tab.Name = `a"b` }, want: `'"'`},
		"backtick":     {change: func(tab *dialect.Table) { tab.Columns[0].Name = "a`b" }, want: "'`'"},
		"placeholder":  {change: func(tab *dialect.Table) { tab.Columns[0].Name = "a?" }, want: "'?'"},
		"two schemas":  {change: func(tab *dialect.Table) { tab.Name = "a.public.player" }, want: "'.'"},
		"NUL":          {change: func(tab *dialect.Table) { tab.Name = "a\x00" }, want: `'\x00'`},
		"not UTF-8":    {change: func(tab *dialect.Table) { tab.Name = "a\xff" }, want: "UTF-8"},
		"emoji":        {change: func(tab *dialect.Table) { tab.Name = "a😀" }, want: "😀"},
		"space at end": {change: func(tab *dialect.Table) { tab.Name = "a " }, want: "space"},
		"fence table":  {change: func(tab *dialect.Table) { tab.Name = "Lockkeeper_fence" }, want: "reserved"},
		"SQLite's":     {change: func(tab *dialect.Table) { tab.Name = "sqlite_x" }, want: "reserved"},
		"version": {
			change: func(tab *dialect.Table) { tab.Columns[0].Name = "LOCKKEEPER_version" }, want: "reserved",
		},
		"twice":  {change: func(tab *dialect.Table) { tab.Columns[0].Name = "K" }, want: "twice"},
		"no key": {change: func(tab *dialect.Table) { tab.Key = nil }, want: "0 key columns"},
		"long key": {
			change: func(tab *dialect.Table) { tab.Key = make([]dialect.Column, 17) }, want: "17 key columns",
		},
		"no PK prefix":   {change: func(tab *dialect.Table) { tab.PKPrefixWidth = 0 }, want: "0 of 2"},
		"long PK prefix": {change: func(tab *dialect.Table) { tab.PKPrefixWidth = 3 }, want: "3 of 2"},
		"no type":        {change: func(tab *dialect.Table) { tab.Columns[0].Type = value.Type{} }, want: `"v"`},
		"half a type": {
			change: func(tab *dialect.Table) { tab.Columns[0].Type = value.Type{Kind: value.Decimal} }, want: `"v"`,
		},
		"decimal key": {
			change: func(tab *dialect.Table) { tab.Key[0] = keyColumn(value.Type{Kind: value.Decimal, Precision: 3}) },
			want:   "can't be in a key",
		},
		"timestamp key": {
			change: func(tab *dialect.Table) { tab.Key[0] = keyColumn(value.Type{Kind: value.Timestamp}) },
			want:   "can't be in a key",
		},
		"several problems": {change: func(tab *dialect.Table) { tab.Name, tab.PKPrefixWidth = "", 0 }, want: "0 of 2"},
	} {
		tab := good()
		c.change(tab)
		for _, d := range allDialects {
			t.Run(what+" on "+d.String(), func(t *testing.T) {
				r := newFakeDB(t, d)
				err := r.db.Check(tab)
				assertErrorText(t, err, c.want)

				if err != nil {
					assert.Error(t, r.db.Probe(t.Context(), r.pool, tab), "Probe must check the table too")
					assert.Len(t, r.log, 0)
				}
			})
		}
	}
}

func keyColumn(t value.Type) dialect.Column { return dialect.Column{Name: "k", Type: t} }

// An InnoDB index key holds 3072 bytes. On MariaDB 10.11, that is three text columns plus twelve bytes.
func TestCheckEnforcesInnoDBKeyLength(t *testing.T) {
	for _, c := range []struct {
		columns string
		fits    bool
	}{
		{"a text,b text,c text", true},
		{"a text,b text,c text,d int64", true},
		{"a text,b text,c text,d int64,e date", true},
		{"a text,b text,c text,d int64,e uint64", false},
		{"a text,b text,c text,d text", false},
		{"a text,b text,c text,d uuid", false},
		{"a text,b text,c bytes,d bytes,e bytes,f bytes", true},
		{"a text,b text,c bytes,d bytes,e bytes,f bytes,g uuid", false},
		{"a uuid,b uuid,c uuid,d uuid,e uuid,f uuid,g uuid,h uuid,i uuid,j uuid,k uuid,l uuid,m uuid,n uuid,o uuid,p uuid", true},
	} {
		t.Run(c.columns, func(t *testing.T) {
			columns := strings.Split(c.columns, ",")
			for _, d := range allDialects {
				err := newFakeDB(t, d).db.Check(table(t, "t", len(columns), 1, columns...))
				mysql := d == sqlfence.MySQL || d == sqlfence.MariaDB
				assert.Equal(t, err == nil, c.fits || !mysql, d, err)
			}
		})
	}
}
