package flush_test

import (
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestKeyTypes(t *testing.T) {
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

func TestReservedNames(t *testing.T) {
	t.Parallel()
	for name, m := range map[string]flush.Mapping{
		"table":  {Keys: "f:{f}", Table: "Lockkeeper_Fence"},
		"sqlite": {Keys: "f:{f}", Table: "sqlite_x"},
		"column": {Keys: "f:{f}", Table: "f", Columns: []flush.Column{{Name: "LOCKKEEPER_version", Type: flush.Text}}},
	} {
		assert.ErrorContains(t, m.Check(), "reserved", name)
	}
}

// TestOneTableTwice: two mappings for one table would overwrite each other's rows, and within one batch
// one of the rows would be dropped.
func TestOneTableTwice(t *testing.T) {
	t.Parallel()
	other := flushtest.Players()
	other.Keys, other.Table = "gamer:{id}", "Player"
	env := flushtest.NewEnv(t, flushtest.StartMiniredis(t))
	mappings := []flush.Mapping{flushtest.Players(), other}
	_, err := flush.New(env.Conn, env.Sink, flush.Config{Job: flushtest.JobName, Mappings: mappings})
	assert.ErrorContains(t, err, "Player", "flush.New")
}

// TestMappingThatCoversAnother: a mapping that can never get a key is refused.
func TestMappingThatCoversAnother(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartMiniredis(t))
	for _, pair := range [][2]string{{"p:{id}", "p:{x}"}, {"p:{id*}", "p:{id}"}} {
		a, b := flushtest.Players(), flushtest.Players()
		a.Keys, b.Keys, b.Table = pair[0], pair[1], "other"
		b.Key = []flush.Column{{Name: "id", Field: strings.Trim(pair[1], "p:{}"), Type: flush.Int64}}
		a.Key = []flush.Column{{Name: "id", Type: flush.Int64}}
		sink, err := flush.NewSQL(env.DB, env.Database.Kind, []flush.Mapping{a, b})
		require.NoError(t, err)
		_, err = flush.New(env.Conn, sink, flush.Config{Job: flushtest.JobName, Mappings: []flush.Mapping{a, b}})
		assert.ErrorContains(t, err, "it is unreachable", pair)
		if _, err := flush.New(env.Conn, sink, flush.Config{Job: flushtest.JobName, Mappings: []flush.Mapping{b, a}}); pair[0] != "p:{id}" && err != nil {
			t.Errorf("%v the other way round: %v", pair, err)
		}
	}
}

func TestDeletesOfEntriesNeedTheirOwner(t *testing.T) {
	for want, edit := range map[string]func(m *flush.Mapping){
		"add the placeholder {owner} to key": func(m *flush.Mapping) { m.Key = m.Key[:1] },
		"needs a row for each entry":         func(m *flush.Mapping) { m.Key = m.Key[1:] },
		"never deletes rows":                 func(m *flush.Mapping) { m.Take = true },
		"only with missing: delete":          func(m *flush.Mapping) { m.Missing, m.ScanDeletes = "", 0.1 },
	} {
		m := flushtest.Carts()
		edit(&m)
		(&flushtest.Env{T: t}).AssertContains(m.Check(), want)
	}
}

func TestSettingsOfStayingKeysAreChecked(t *testing.T) {
	t.Parallel()
	for want, edit := range map[string]func(m *flush.Mapping){
		"keep_keys needs take":       func(m *flush.Mapping) { m.Take = false },
		"give the column merge: add": func(m *flush.Mapping) { m.Columns[0].Merge = flush.Max },
		"keep_keys is for counters":  func(m *flush.Mapping) { m.Source = flush.Documents },
		"group needs source: stream": func(m *flush.Mapping) { m.Group = "g" },
		"inside JSON":                func(m *flush.Mapping) { m.Source, m.Columns[0].Field = flush.Hashes, "data.views" },
		"move it to key": func(m *flush.Mapping) {
			m.Write, m.Columns, m.SQL = "", nil, []string{"UPDATE post SET seen = :seen WHERE id = :id"}
			m.Values = []flush.Column{{Name: "seen", Field: "value", Type: flush.Timestamp}}
		},
		"choose one way": func(m *flush.Mapping) { m.Changed, m.Follow = "viewed", true },
		"remove changed": func(m *flush.Mapping) { m.Changed, m.Keys = "viewed", "views" },
	} {
		m := flushtest.WithKeepKeys(flushtest.ViewKeys())
		edit(&m)
		assert.ErrorContains(t, m.Check(), want)
	}
}

func TestOnlyEqualConstantsConflict(t *testing.T) {
	t.Parallel()
	mapping := func(keys, typeAndConstant string) flush.Mapping {
		typ, constant, _ := strings.Cut(typeAndConstant, " ")
		m := flushtest.BannedSet()
		m.Keys = keys
		m.Key = []flush.Column{{Name: "list", Type: flush.Type(typ), Constant: &constant}}
		return m
	}
	for _, c := range []struct {
		a, b         string
		wantConflict bool
	}{
		{"bool true", "bool false", false},
		{"bool true", "bool 1", true},
		{"bool true", "int64 1", true},
		{"timestamp 2026-01-01T00:00:00Z", "timestamp 2026-01-02T00:00:00Z", false},
		{"timestamp 2026-01-01T00:00:00Z", "timestamp 2026-01-01T02:00:00+02:00", true},
		{"timestamp(s) 1767225600", "timestamp(ms) 1767225600000", true},
		{"timestamp(s) 1767225600", "timestamp(ms) 1767225601000", false},
	} {
		err := flush.CheckMappings([]flush.Mapping{mapping("a", c.a), mapping("b", c.b)})
		if (err != nil) != c.wantConflict {
			t.Errorf("%s and %s: got %v, want a conflict: %t", c.a, c.b, err, c.wantConflict)
		}
	}
}
