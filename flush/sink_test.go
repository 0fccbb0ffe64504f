package flush_test

import (
	"context"
	"slices"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/lockkeepertest"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// An editingSink changes each row before its sink writes it.
type editingSink struct {
	*flush.SQL
	edit func(*flush.Row)
}

func (s editingSink) Claim(ctx context.Context, job string, h sqlfence.Holder) (flush.Term, error) {
	term, err := s.SQL.Claim(ctx, job, h)
	return editingTerm{term, s.edit}, err
}

type editingTerm struct {
	flush.Term
	edit func(*flush.Row)
}

func (t editingTerm) Write(ctx context.Context, number int64, rows []flush.Row) error {
	rows = slices.Clone(rows)
	for i := range rows {
		t.edit(&rows[i])
	}
	return t.Term.Write(ctx, number, rows)
}

// Released versions write a mirror's rows as a custom Term has left them, and programs may rely on that.
func TestWrappingTermCanEditRows(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		edit            func(*flush.Row)
		players, events string
	}{
		"nothing":     {edit: func(*flush.Row) {}, players: "1 Amy -", events: "1-0"},
		"no children": {edit: func(r *flush.Row) { r.Children = nil }, players: "1 Amy -"},
		"no values":   {edit: func(r *flush.Row) { r.Values = nil }, players: "1 Ann -", events: "1-0"},
		"no deletes":  {edit: func(r *flush.Row) { r.Delete = false }, players: "1 Amy -;2 Bob -", events: "1-0"},
		"tombstones":  {edit: func(r *flush.Row) { r.Delete = r.Mapping.Table == "player" }, events: "1-0"},
		"more children": {players: "1 Amy -", events: "1-0;copy", edit: func(r *flush.Row) {
			if r.Children != nil {
				r.Children = append(r.Children, []any{"copy", "x"})
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.Players(), events())
			env.SetMarked("player:1", "name", "Ann")
			env.SetMarked("player:2", "name", "Bob")
			env.RunPass()
			env.SetMarked("player:1", "name", "Amy")
			env.DeleteMarked("player:2")
			env.DoMarked("events:1", "XADD", "1-0", "text", "hello")

			e, err := flush.New(env.Conn, editingSink{env.Sink, tt.edit}, env.Config)
			env.RequireNoError(err)
			env.RunPassWith(env.Begin(e))

			env.AssertRows(flushtest.SelectPlayers, tt.players)
			env.AssertRows("SELECT entry FROM event ORDER BY entry", tt.events)
			env.AssertDirtyAndParked(0, 0)
		})
	}
}

func TestNilSQLMeansTheEnginesOwnSink(t *testing.T) {
	t.Parallel()
	server := lockkeepertest.NewMemory()
	locks, db, cfg := newViewsJob(t, server, "")
	opened, err := flush.Open(t.Context(), locks, db, sqlfence.SQLite, cfg)
	require.NoError(t, err)
	sink, err := flush.NewSQL(db, sqlfence.SQLite, cfg.Mappings)
	require.NoError(t, err)
	embedding, err := flush.New(server, struct{ *flush.SQL }{sink}, cfg)
	require.NoError(t, err)
	custom, err := flush.New(server, struct{ flush.Sink }{sink}, cfg)
	require.NoError(t, err)
	observer, err := flush.NewObserver(server, "", cfg.Job)
	require.NoError(t, err)

	for name, tt := range map[string]struct {
		engine  *flush.Engine
		wantErr string
	}{
		"from Open":     {engine: opened},
		"embedded sink": {engine: embedding},
		"custom sink":   {engine: custom, wantErr: "pass a sink from NewSQL"},
		"observer":      {engine: observer, wantErr: "an observer has no database"},
	} {
		t.Run(name, func(t *testing.T) {
			_, planErr := tt.engine.Plan(t.Context(), nil, flush.PlanOptions{})
			_, verifyErr := tt.engine.Verify(t.Context(), nil, flush.VerifyOptions{})
			_, emptiedErr := tt.engine.IsEmptied(t.Context(), nil)
			_, loadErr := tt.engine.Load(t.Context(), nil, flush.LoadOptions{})

			for method, err := range map[string]error{"Plan": planErr, "Verify": verifyErr, "IsEmptied": emptiedErr, "Load": loadErr} {
				if tt.wantErr == "" {
					assert.NoError(t, err, method)
				} else {
					assert.ErrorContains(t, err, tt.wantErr, method)
				}
			}
		})
	}
}
