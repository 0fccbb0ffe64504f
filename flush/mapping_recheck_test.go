package flush

import (
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func recheckedHash(table string) Mapping {
	return Mapping{
		Keys: "stats:{site}", Each: &Each{Name: table + ":{id}"}, Follow: true, Recheck: time.Hour, Missing: Keep, Table: table,
		Key:     []Column{{Name: "site", Type: Int64}, {Name: "id", Type: Int64}},
		Columns: []Column{{Name: "n", Field: "value", Type: Int64}},
	}
}

// assertRecheck checks the interval that the worker uses for the first mapping, and the warning if that is 0.
func assertRecheck(t *testing.T, mappings []Mapping, want time.Duration, wantWarning string) {
	t.Helper()
	descriptions, err := Describe(mappings)
	require.NoError(t, err)
	warnings := strings.Join(descriptions[0].Warnings, "\n")

	assert.Equal(t, compileMappings(mappings)[0].Recheck, want)
	assert.Equal(t, strings.Contains(warnings, "recheck has no effect"), want == 0, warnings)
	assert.Contains(t, warnings, wantWarning)
}

func dropUpdates(m *Mapping) { m.Write, m.NoRow = Update, NoRowDrop }

func TestRecheckTakesEffectOrWarns(t *testing.T) {
	for name, tt := range map[string]struct {
		edit    func(m *Mapping)
		want    time.Duration
		warning string
	}{
		"follow":           {edit: func(*Mapping) {}, want: time.Hour},
		"scan":             {edit: func(m *Mapping) { m.Follow, m.Scan = false, time.Minute }, want: time.Hour},
		"dropped orphans":  {edit: func(m *Mapping) { m.NoRow = NoRowDrop }, want: time.Hour},
		"dropped updates":  {edit: dropUpdates, warning: "no_row: drop"},
		"marks":            {edit: func(m *Mapping) { m.Follow = false }, warning: "add follow or scan"},
		"changed":          {edit: func(m *Mapping) { m.Follow, m.Changed = false, "dirty" }, warning: "with changed"},
		"path":             {edit: func(m *Mapping) { m.Each.Path = "items" }, warning: "with path"},
		"key without name": {edit: func(m *Mapping) { m.Key = m.Key[:1] }, warning: "primary key"},
		"key with value": {
			edit: func(m *Mapping) { m.Key, m.Columns = append(m.Key, m.Columns...), nil }, warning: "primary key",
		},
		"sql": {
			edit: func(m *Mapping) {
				*m = Mapping{
					Name: "views", Keys: m.Keys, Each: m.Each, Follow: true, Recheck: m.Recheck,
					Values: m.Key, SQL: []string{"SELECT :site, :id"}, Repeatable: true,
				}
			},
			warning: "custom statements",
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := recheckedHash("views")
			tt.edit(&m)

			assertRecheck(t, []Mapping{m}, tt.want, tt.warning)
		})
	}
}

func TestRecheckDependsOnMappingsThatShareKeys(t *testing.T) {
	for name, tt := range map[string]struct {
		edit    func(other *Mapping)
		want    time.Duration
		warning string
	}{
		"shorter":  {edit: func(m *Mapping) { m.Recheck = time.Minute }, want: time.Minute},
		"unset":    {edit: func(m *Mapping) { m.Recheck = 0 }, warning: "likes shares these Redis keys: set recheck"},
		"unusable": {edit: dropUpdates, warning: "likes shares these Redis keys, and can't"},
	} {
		t.Run(name, func(t *testing.T) {
			other := recheckedHash("likes")
			tt.edit(&other)

			assertRecheck(t, []Mapping{recheckedHash("views"), other}, tt.want, tt.warning)
		})
	}
}

func TestRecheckDependsOnMappingsThatDeleteRows(t *testing.T) {
	key := []Column{{Name: "site", Type: Int64}, {Name: "id", Type: Int64}}
	keyOfKind := func(kind string) []Column {
		return append([]Column{{Name: "kind", Type: Int64, Constant: &kind}}, key...)
	}
	entries := func(table, kind string, missing Missing) Mapping {
		return Mapping{
			Keys: "other:{site}", Each: &Each{Name: "{id}"}, Follow: true, Missing: missing,
			Table: table, Key: keyOfKind(kind),
		}
	}
	mirror := func(m Mapping) Mapping {
		m.Keys = "other:{site}:{id}"
		m.Table = "app.views"
		m.Key = key
		m.Columns = []Column{{Name: "member", Type: Int64}}
		return m
	}
	custom := func(statement string) Mapping {
		return Mapping{Name: "other", Keys: "other:{site}", Take: true, Values: key, NoRow: NoRowDrop, SQL: []string{statement}}
	}

	for name, tt := range map[string]struct {
		other   Mapping
		deletes bool
	}{
		"deleted entries":    {other: entries("app.views", "1", Delete), deletes: true},
		"default schema":     {other: entries("Views", "1", Delete), deletes: true},
		"kept entries":       {other: entries("app.views", "1", Keep)},
		"another table":      {other: entries("app.likes", "1", Delete)},
		"another schema":     {other: entries("archive.views", "1", Delete)},
		"another constant":   {other: entries("app.views", "2", Delete)},
		"kept keys":          {other: mirror(Mapping{Follow: true})},
		"deleted keys":       {other: mirror(Mapping{Follow: true, Missing: Delete}), deletes: true},
		"deletes by a scan":  {other: mirror(Mapping{Scan: time.Hour, ScanDeletes: 1}), deletes: true},
		"deletes by a mark":  {other: mirror(Mapping{}), deletes: true},
		"mirror of a set":    {other: mirror(Mapping{Follow: true, Source: Sets}), deletes: true},
		"DELETE":             {other: custom(`delete from "views" where site = :site and id = :id`), deletes: true},
		"REPLACE":            {other: custom("REPLACE INTO views VALUES (:site, :id)"), deletes: true},
		"INSERT":             {other: custom("INSERT INTO views VALUES (:site, :id)")},
		"DELETE from others": {other: custom("DELETE FROM likes WHERE :id IN (SELECT :site FROM views)")},
	} {
		t.Run(name, func(t *testing.T) {
			updater := recheckedHash("app.views")
			updater.Write = Update
			updater.Key = keyOfKind("1")
			mappings := []Mapping{updater, tt.other}

			if !tt.deletes {
				assertRecheck(t, mappings, time.Hour, "")
				return
			}
			const warning = "can delete rows of table app.views"
			assertRecheck(t, mappings, 0, warning)
			sharesKeys := recheckedHash("clicks")
			assertRecheck(t, append([]Mapping{sharesKeys}, mappings...), 0, warning)
		})
	}
}

func TestCheckRejectsInvalidRecheck(t *testing.T) {
	for name, edit := range map[string]func(m *Mapping){
		"take":     func(m *Mapping) { m.Take = true },
		"no each":  func(m *Mapping) { m.Each, m.Key = nil, m.Key[:1] },
		"negative": func(m *Mapping) { m.Recheck = -time.Hour },
	} {
		t.Run(name, func(t *testing.T) {
			m := recheckedHash("views")
			edit(&m)

			assert.ErrorContains(t, m.Check(), "recheck")
		})
	}
}
