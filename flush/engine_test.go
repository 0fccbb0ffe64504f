package flush_test

import (
	"slices"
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

// Writes, Verify and Plan must all use the table of each row's own mapping.
func TestSinkAndEngineMayOrderMappingsDifferently(t *testing.T) {
	t.Parallel()
	rdb := flushtest.StartRedis(t)
	env := flushtest.NewEnv(t, rdb, titles(), jokes(), teamMembers(), events())
	e := env.NewEngine(env.Conn, func(cfg *flush.Config) {
		cfg.Mappings = slices.Clone(cfg.Mappings)
		slices.Reverse(cfg.Mappings)
	})
	ctx := t.Context()
	env.Do("SET", "title:1", "a title")
	env.Do("SET", "joke:1", "a joke")
	env.Do("SADD", "team:1", "ada")
	env.Do("XADD", "events:1", "1-1", "text", "an event")
	env.Do("SADD", env.Keys().Changed, "title:1", "joke:1", "team:1", "events:1")

	env.RunPassWith(env.Begin(e))
	env.AssertRows("SELECT text FROM title", "a title")
	env.AssertRows("SELECT text FROM joke", "a joke")
	env.AssertRows("SELECT text FROM event", "an event")

	env.Do("DEL", "joke:1") // makes its row an orphan
	all, err := e.Verify(ctx, env.Sink, flush.VerifyOptions{})
	require.NoError(t, err)
	wantOrphans := map[string]int{"joke": 1}
	for _, result := range all {
		assert.Equal(t, result.Differ, 0, result.Table)
		assert.Equal(t, result.Orphans, wantOrphans[result.Table], result.Table)
	}

	plan, err := e.Plan(ctx, env.Sink, flush.PlanOptions{})
	require.NoError(t, err)
	for _, table := range plan.Tables {
		assert.Contains(t, table.SQL, `"`+table.Table+`"`)
	}
}

// A wrappedSink embeds a *SQL, as in a program that wants to see the writes.
type wrappedSink struct{ *flush.SQL }

func TestNewRejectsMappingsThatDifferFromSink(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), titles(), teamMembers())
	extraColumn := titles()
	extraColumn.Columns = append(extraColumn.Columns, flush.Column{Name: "again", Field: "value", Type: "text"})
	textKey := titles()
	textKey.Key = []flush.Column{{Name: "id", Type: flush.Text}}
	bytesColumn := titles()
	bytesColumn.Columns = []flush.Column{{Name: "text", Field: "value", Type: "bytes"}}

	for name, tt := range map[string]struct {
		mappings []flush.Mapping
		wantErr  string
	}{
		"subset": {mappings: []flush.Mapping{teamMembers()}},
		"different key type": {
			mappings: []flush.Mapping{textKey},
			wantErr:  `the column "id" is text in the key in Config.Mappings, and int64 in the key in what NewSQL was given`,
		},
		"extra table": {
			mappings: []flush.Mapping{titles(), jokes()},
			wantErr:  `mapping of "joke:{id}": NewSQL was given no mapping into the table joke`,
		},
		"extra column": {
			mappings: []flush.Mapping{extraColumn},
			wantErr:  `table title: the column "again" is text in Config.Mappings, and NewSQL was given none`,
		},
		"different column type": {
			mappings: []flush.Mapping{bytesColumn},
			wantErr:  `the column "text" is bytes in Config.Mappings, and text in what NewSQL was given`,
		},
		"no common table": {mappings: []flush.Mapping{events()}, wantErr: "no mapping into the table event"},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := env.Config
			cfg.Mappings = tt.mappings
			for kind, sink := range map[string]flush.Sink{"plain sink": env.Sink, "wrapped sink": wrappedSink{env.Sink}} {
				_, err := flush.New(env.Conn, sink, cfg)

				if tt.wantErr == "" {
					assert.NoError(t, err, kind)
				} else {
					assert.ErrorContains(t, err, tt.wantErr, kind)
				}
			}
		})
	}
}
