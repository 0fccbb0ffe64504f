package flush_test

import (
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestCheckRejectsUnsuitableKeyTypes(t *testing.T) {
	t.Parallel()
	for _, kind := range []flush.Type{flush.Float64, flush.Bool, flush.JSON} {
		m := flush.Mapping{
			Keys: "f:{f}", Table: "f",
			Key:     []flush.Column{{Name: "f", Type: kind}},
			Columns: []flush.Column{{Name: "n", Type: flush.Int64}},
		}
		assert.ErrorContains(t, m.Check(), "use text, bytes, int64", kind)
	}
}

func TestCheckRejectsReservedNames(t *testing.T) {
	t.Parallel()
	for name, m := range map[string]flush.Mapping{
		"table":  {Keys: "f:{f}", Table: "Lockkeeper_Fence"},
		"sqlite": {Keys: "f:{f}", Table: "sqlite_x"},
		"column": {Keys: "f:{f}", Table: "f", Columns: []flush.Column{{Name: "LOCKKEEPER_version", Type: flush.Text}}},
	} {
		t.Run(name, func(t *testing.T) { assert.ErrorContains(t, m.Check(), "reserved") })
	}
}

// Two mappings for one table would overwrite each other's rows, and within one batch
// one of the rows would be dropped.
func TestNewRejectsTwoMappingsOfSameColumns(t *testing.T) {
	t.Parallel()
	other := flushtest.Players()
	other.Keys, other.Table = "gamer:{id}", "Player"
	env := flushtest.NewEnv(t, flushtest.StartMiniredis(t))
	mappings := []flush.Mapping{flushtest.Players(), other}

	_, err := flush.New(env.Conn, env.Sink, flush.Config{Job: flushtest.JobName, Mappings: mappings})

	assert.ErrorContains(t, err, "Player")
}

func TestNoRowParkNeedsKeyedUpdate(t *testing.T) {
	update := sqlQueue("changes", "UPDATE items SET n = n + 1 WHERE id = :id")
	update.NoRow = flush.NoRowPark
	assert.NoError(t, update.Check())

	deletion := sqlQueue("changes", "DELETE FROM items WHERE id = :id")
	deletion.NoRow = flush.NoRowPark
	assert.ErrorContains(t, deletion.Check(), "needs sql that begins with an UPDATE of one row")
}

func TestNewRejectsUnreachableMapping(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartMiniredis(t))
	tests := map[string]struct {
		first, second, secondPart string
		worksIfSwapped            bool
	}{
		"equivalent patterns":   {first: "p:{id}", second: "p:{x}", secondPart: "x"},
		"broader pattern first": {first: "p:{id*}", second: "p:{id}", secondPart: "id", worksIfSwapped: true},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			a, b := flushtest.Players(), flushtest.Players()
			a.Keys, b.Keys = tt.first, tt.second
			a.Key = []flush.Column{{Name: "id", Type: flush.Int64}}
			b.Key = []flush.Column{{Name: "id", Field: tt.secondPart, Type: flush.Int64}}
			b.Table = "other"
			sink, err := flush.NewSQL(env.DB, env.Database.Kind, []flush.Mapping{a, b})
			require.NoError(t, err)

			_, err = flush.New(env.Conn, sink, flush.Config{Job: flushtest.JobName, Mappings: []flush.Mapping{a, b}})
			assert.ErrorContains(t, err, "it is unreachable")
			assert.Equal(t, strings.Contains(err.Error(), "a second job"), !tt.worksIfSwapped, err)

			if tt.worksIfSwapped {
				_, err = flush.New(env.Conn, sink, flush.Config{Job: flushtest.JobName, Mappings: []flush.Mapping{b, a}})
				assert.NoError(t, err)
			}
		})
	}
}

func TestDeletesOfEntriesNeedTheirOwner(t *testing.T) {
	for want, edit := range map[string]func(m *flush.Mapping){
		"add the placeholder {owner} to key": func(m *flush.Mapping) { m.Key = m.Key[:1] },
		"needs a row for each entry":         func(m *flush.Mapping) { m.Key = m.Key[1:] },
		"never deletes rows":                 func(m *flush.Mapping) { m.Take = true },
		"only with missing: delete":          func(m *flush.Mapping) { m.Missing, m.ScanDeletes = "", 0.1 },
	} {
		t.Run(want, func(t *testing.T) {
			m := flushtest.Carts()
			edit(&m)
			assert.ErrorContains(t, m.Check(), want)
		})
	}
}

func TestCheckRejectsInvalidKeepKeysSettings(t *testing.T) {
	t.Parallel()
	for want, edit := range map[string]func(m *flush.Mapping){
		"keep_keys needs take":       func(m *flush.Mapping) { m.Take = false },
		"give the column merge: add": func(m *flush.Mapping) { m.Columns[0].Merge = flush.Max },
		"keep_keys is for counters":  func(m *flush.Mapping) { m.Source = flush.Documents },
		"group needs source: stream": func(m *flush.Mapping) { m.Group = "g" },
		"inside JSON":                func(m *flush.Mapping) { m.Source, m.Columns[0].Field = flush.Hashes, "data.views" },
		"move it to key": func(m *flush.Mapping) {
			m.Write, m.Columns = "", nil
			m.SQL = []string{"UPDATE post SET seen = :seen WHERE id = :id"}
			m.Values = []flush.Column{{Name: "seen", Field: "value", Type: flush.Timestamp}}
		},
		"choose one way": func(m *flush.Mapping) { m.Changed, m.Follow = "viewed", true },
		"remove changed": func(m *flush.Mapping) { m.Changed, m.Keys = "viewed", "views" },
	} {
		t.Run(want, func(t *testing.T) {
			m := flushtest.WithKeepKeys(flushtest.ViewKeys())
			edit(&m)
			assert.ErrorContains(t, m.Check(), want)
		})
	}
}

func TestOnlyEqualConstantsConflict(t *testing.T) {
	t.Parallel()
	constant := func(typ flush.Type, value string) flush.Column {
		return flush.Column{Name: "list", Type: typ, Constant: &value}
	}
	yes := constant("bool", "true")
	newYear := constant("timestamp", "2026-01-01T00:00:00Z")
	unixNewYear := constant("timestamp(s)", "1767225600")
	tests := map[string]struct {
		a, b         flush.Column
		wantConflict bool
	}{
		"different bools":   {a: yes, b: constant("bool", "false")},
		"other spelling":    {a: yes, b: constant("bool", "1"), wantConflict: true},
		"bool and integer":  {a: yes, b: constant("int64", "1"), wantConflict: true},
		"different days":    {a: newYear, b: constant("timestamp", "2026-01-02T00:00:00Z")},
		"other offset":      {a: newYear, b: constant("timestamp", "2026-01-01T02:00:00+02:00"), wantConflict: true},
		"other unit":        {a: unixNewYear, b: constant("timestamp(ms)", "1767225600000"), wantConflict: true},
		"different seconds": {a: unixNewYear, b: constant("timestamp(ms)", "1767225601000")},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			a, b := flushtest.BannedSet(), flushtest.BannedSet()
			a.Keys, b.Keys = "a", "b"
			a.Key, b.Key = []flush.Column{tt.a}, []flush.Column{tt.b}

			err := flush.CheckMappings([]flush.Mapping{a, b})

			assert.Equal(t, err != nil, tt.wantConflict, err)
		})
	}
}

func TestCheckRejectsInvalidCountSettings(t *testing.T) {
	t.Parallel()
	one := "1"
	tests := map[string]struct {
		edit func(m *flush.Mapping)
		want string
	}{
		"no missing":         {edit: func(m *flush.Mapping) { m.Missing = "" }, want: "set missing: zero"},
		"missing: delete":    {edit: func(m *flush.Mapping) { m.Missing = flush.Delete }, want: "set missing: zero"},
		"zero without count": {edit: func(m *flush.Mapping) { m.Count = false }, want: "add count: true"},
		"zero with upsert":   {edit: func(m *flush.Mapping) { m.Write = flush.Upsert }, want: "set write: update"},
		"scan deletes":       {edit: func(m *flush.Mapping) { m.ScanDeletes = 1 }, want: "never deletes rows"},
		"take":               {edit: func(m *flush.Mapping) { m.Take = true }, want: "remove take"},
		"each":               {edit: func(m *flush.Mapping) { m.Each = &flush.Each{} }, want: "remove take, each"},
		"merge: add":         {edit: func(m *flush.Mapping) { m.Columns[0].Merge = flush.Add }, want: "and merge: add"},
		"only a constant":    {edit: func(m *flush.Mapping) { m.Columns[0].Constant = &one }, want: "remove constant"},
		"field":              {edit: func(m *flush.Mapping) { m.Columns[0].Field = "member" }, want: "remove field"},
		"stream":             {edit: func(m *flush.Mapping) { m.Source = flush.Streams }, want: "count needs the source"},
		"JSON":               {edit: func(m *flush.Mapping) { m.Source = flush.Documents }, want: "count needs the source"},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			m := likeCounts(flush.Sets)
			tt.edit(&m)
			assert.ErrorContains(t, m.Check(), tt.want)
		})
	}
}

func TestCheckSuggestsCount(t *testing.T) {
	t.Parallel()
	attempts := map[string]func(m *flush.Mapping){
		"plain column":        func(m *flush.Mapping) { m.Write = flush.Upsert },
		"field: size":         func(m *flush.Mapping) { m.Columns[0].Field = "size" },
		"merge: add":          func(m *flush.Mapping) { m.Columns[0].Merge = flush.Add },
		"source: hyperloglog": func(m *flush.Mapping) { m.Source = "hyperloglog" },
	}
	for name, edit := range attempts {
		t.Run(name, func(t *testing.T) {
			m := likeCounts(flush.Sets)
			m.Count = false
			m.Missing = ""
			edit(&m)
			assert.ErrorContains(t, m.Check(), "count: true")
		})
	}
}

func TestCheckSuggestsPlaceholderForLiteralKey(t *testing.T) {
	t.Parallel()
	patterns := map[string]string{
		"views:7":          "views:{id}",
		"v2:post:7:views":  "v2:post:{id}:views",
		"views:2026-01-02": "views:{id}",
		"views:%d":         "views:{id}",
		"views:%s:%d":      "views:{id}:{id2}",
		"views:<id>":       "views:{id}",
		"views:$id":        "views:{id}",
		"views:id":         "views:{id}",
		"views:":           "views:{id}",
	}
	for keys, want := range patterns {
		t.Run(keys, func(t *testing.T) {
			m := flushtest.ViewKeys()
			m.Keys = keys
			assert.ErrorContains(t, m.Check(), `write keys: "`+want+`"`)
		})
	}
}
