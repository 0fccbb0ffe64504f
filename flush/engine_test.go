package flush_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func teamMembers() flush.Mapping {
	return flush.Mapping{
		Keys: "team:{id}", Source: flush.Sets, Table: "team_member", Create: true,
		Key:     []flush.Column{{Name: "id", Type: "int64"}},
		Columns: []flush.Column{{Name: "member", Type: "text"}},
	}
}

func titles() flush.Mapping {
	return flush.Mapping{
		Keys: "title:{id}", Source: flush.Strings, Table: "title", Create: true,
		Key:     []flush.Column{{Name: "id", Type: "int64"}},
		Columns: []flush.Column{{Name: "text", Field: "value", Type: "text"}},
	}
}

func jokes() flush.Mapping {
	m := titles()
	m.Keys, m.Table = "joke:{id}", "joke"
	return m
}

func events() flush.Mapping {
	return flush.Mapping{
		Keys: "events:{id}", Source: flush.Streams, Table: "event", Create: true,
		Key:     []flush.Column{{Name: "id", Type: "int64"}},
		Columns: []flush.Column{{Name: "entry", Field: "id", Type: "text"}, {Name: "text", Type: "text"}},
	}
}

// The sink and the engine get the same mappings in another order. Each row is written to, compared with
// and looked for in the table of its own mapping.
func TestMappingsInAnotherOrder(t *testing.T) {
	t.Parallel()
	rdb := flushtest.StartRedis(t)
	env := flushtest.NewEnv(t, rdb, titles(), jokes(), teamMembers(), events())
	e := env.NewEngine(env.Conn, func(cfg *flush.Config) {
		cfg.Mappings = slices.Clone(cfg.Mappings)
		slices.Reverse(cfg.Mappings)
	})
	ctx := t.Context()
	for _, c := range [][]any{
		{"SET", "title:1", "a title"}, {"SET", "joke:1", "a joke"}, {"SADD", "team:1", "ada"}, {"XADD", "events:1", "1-1", "text", "an event"},
		{"SADD", env.Keys().Changed, "title:1", "joke:1", "team:1", "events:1"},
	} {
		require.NoError(t, rdb.Do(ctx, c...).Err())
	}
	env.RunPassWith(env.Begin(e))
	for table, want := range map[string]string{"title": "a title", "joke": "a joke", "event": "an event"} {
		var text string
		err := env.DB.QueryRowContext(ctx, "SELECT text FROM "+table).Scan(&text)
		assert.NoError(t, err, table)
		assert.Equal(t, text, want, table)
	}
	// its row is then an orphan
	require.NoError(t, rdb.Del(ctx, "joke:1").Err())
	all, err := e.Verify(ctx, env.Sink, flush.VerifyOptions{})
	require.NoError(t, err)
	for _, v := range all {
		orphans := 0
		if v.Table == "joke" {
			orphans = 1
		}
		assert.Equal(t, v.Differ, 0)
		assert.Equal(t, v.Orphans, orphans)
	}
	plan, err := e.Plan(ctx, env.Sink, flush.PlanOptions{})
	require.NoError(t, err)
	for _, table := range plan.Tables {
		if !strings.Contains(table.SQL, `"`+table.Table+`"`) {
			t.Errorf("the plan of table %s has the SQL %q", table.Table, table.SQL)
		}
	}
}

// A wrappedSink embeds a *SQL, as in a program that wants to see the writes.
type wrappedSink struct{ *flush.SQL }

func TestMappingsThatDoNotMatch(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), titles(), teamMembers())
	wide := titles()
	wide.Columns = append(slices.Clone(wide.Columns), flush.Column{Name: "again", Field: "value", Type: "text"})
	keyed := titles()
	keyed.Key = []flush.Column{{Name: "id", Type: flush.Text}}
	other := titles()
	other.Columns = []flush.Column{{Name: "text", Field: "value", Type: "bytes"}}
	for name, c := range map[string]struct {
		mappings []flush.Mapping
		want     string // of the error; "" for none
	}{
		"one of them":        {[]flush.Mapping{teamMembers()}, ""},
		"another key":        {[]flush.Mapping{keyed}, `the column "id" is text in the key in Config.Mappings, and int64 in the key in what NewSQL was given`},
		"another table":      {[]flush.Mapping{titles(), jokes()}, `mapping of "joke:{id}": NewSQL was given no mapping into the table joke`},
		"one column more":    {[]flush.Mapping{wide}, `table title: the column "again" is text in Config.Mappings, and NewSQL was given none`},
		"a column's type":    {[]flush.Mapping{other}, `the column "text" is bytes in Config.Mappings, and text in what NewSQL was given`},
		"the other mappings": {[]flush.Mapping{events()}, "no mapping into the table event"},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := env.Config
			cfg.Mappings = c.mappings
			for _, sink := range []flush.Sink{env.Sink, wrappedSink{env.Sink}} {
				_, err := flush.New(env.Conn, sink, cfg)
				if c.want == "" && err != nil || c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)) {
					t.Errorf("New with a %T: %v; want an error with %q", sink, err, c.want)
				}
			}
		})
	}
}
