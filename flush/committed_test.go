package flush_test

import (
	"context"
	"database/sql"
	"fmt"
	"io"
	"slices"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// recordCommitted sets Trace.Committed, and returns a function that describes the rows reported since its last call.
func recordCommitted(env *flushtest.Env) (reported func() []string) {
	var kept []flush.Row
	env.Config.Trace.Committed = func(rows []flush.Row) {
		assert.NotEqual(env.T, len(rows), 0, "a transaction without rows must not be reported")
		kept = append(kept, rows...)
	}
	return func() (lines []string) {
		for _, row := range kept {
			if row.Delete {
				lines = append(lines, fmt.Sprint("delete ", row.Key))
			} else {
				lines = append(lines, fmt.Sprint(row.Key, row.Values, row.Children))
			}
		}
		kept = nil
		slices.Sort(lines)
		return slices.Compact(lines)
	}
}

func TestCommittedReportsEachShapeOfRow(t *testing.T) {
	t.Parallel()
	columns := flushtest.Columns
	for name, tt := range map[string]struct {
		mapping     flush.Mapping
		command     []string
		want        string
		wantDeletes []string // after the Redis key is deleted
	}{
		"hash with a kept column": {
			mapping: flush.Mapping{
				Absent: flush.AbsentKeep, Key: columns("id int64"), Columns: columns("name text", "n int64"),
			},
			command: []string{"HSET", "n", "3"},
			want:    "[7] [<nil> 3] []", wantDeletes: []string{"delete [7]"},
		},
		"set": {
			mapping: flush.Mapping{Source: flush.Sets, Key: columns("id int64"), Columns: columns("member text")},
			command: []string{"SADD", "go"},
			want:    "[7] [] [[go]]", wantDeletes: []string{"delete [7]"},
		},
		"stream": {
			mapping: flush.Mapping{
				Source: flush.Streams, Key: columns("id int64"), Columns: columns("entry text id", "n int64"),
			},
			command: []string{"XADD", "1-0", "n", "3"},
			want:    "[7] [] [[1-0 3]]",
		},
		"primary key that starts with the hash field": {
			mapping: flush.Mapping{
				Each: &flush.Each{Name: "{sku}"}, Missing: flush.Delete,
				Key: columns("sku text", "id int64"), Columns: columns("n int64 value"),
			},
			command: []string{"HSET", "pen", "3"},
			want:    "[pen 7] [3] []", wantDeletes: []string{"delete [pen 7]"},
		},
		"JSON array with a kept column": {
			mapping: flush.Mapping{
				Source: flush.Strings, Each: &flush.Each{Value: flush.EachJSON, Path: "items"},
				Missing: flush.Delete, Absent: flush.AbsentKeep,
				Key: columns("sku text", "id int64"), Columns: columns("name text", "n int64"),
			},
			command: []string{"SET", `{"items": [{"sku": "pen", "n": 3}]}`},
			want:    "[] [] [[pen 7 <nil> 3]]", wantDeletes: []string{"delete [pen 7]"},
		},
		"function": {
			mapping: flush.Mapping{
				Name: "items", Source: flush.Strings, Take: true, Key: columns("id int64"), Values: columns("n int64"),
				Func: func(context.Context, *sql.Tx, []flush.Entry) error { return nil },
			},
			command: []string{"INCRBY", "3"},
			want:    "[7] [3] []",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := tt.mapping
			m.Keys = "item:{id}"
			if m.Func == nil {
				m.Table = "items"
				m.Create = true
			}
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), m)
			reported := recordCommitted(env)
			session := env.NewSession()

			env.DoMarked("item:7", tt.command[0], tt.command[1:]...)
			env.PassUntilFlushed(session)
			assert.SliceEqual(t, reported(), []string{tt.want})

			env.DeleteMarked("item:7")
			env.PassUntilFlushed(session)
			assert.SliceEqual(t, reported(), tt.wantDeletes)
		})
	}
}

func committedCounter() flush.Mapping {
	return flush.Mapping{
		Keys: "views:{id}", Source: flush.Strings, Take: true, Table: "article", Write: flush.Update,
		Key: flushtest.Columns("id int64"), Columns: []flush.Column{{Name: "n", Type: flush.Int64, Merge: flush.Add}},
	}
}

func TestCommittedOmitsRowsThatWereNotWritten(t *testing.T) {
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		env.Exec("CREATE TABLE article (id bigint PRIMARY KEY, n bigint CHECK (n < 100))",
			"INSERT INTO article VALUES (1, 10), (2, 10), (3, 10)")
		reported := recordCommitted(env)
		session := env.NewSession()

		env.Do("MSET", "views:1", "1", "views:2", "500", "views:3", "invalid", "views:404", "4")
		env.PassUntilFlushed(session)
		assert.SliceEqual(t, reported(), []string{"[1] [1] []"})

		if env.Database.Kind == sqlfence.SQLite {
			return // it has no row locks
		}
		locked := env.HoldLocks("UPDATE article SET n = n + 1 WHERE id = 1")
		env.Do("MSET", "views:1", "5", "views:3", "6")
		worker := env.StartWorker("a", env.Sink, nil)
		env.WaitForRows("SELECT n FROM article WHERE id = 3", "16")
		worker.Stop()
		assert.SliceEqual(t, reported(), []string{"[3] [6] []"})

		env.RequireNoError(locked.Rollback())
		worker = env.StartWorker("b", env.Sink, nil)
		env.WaitForRows("SELECT n FROM article WHERE id = 1", "16")
		worker.Stop()
		assert.SliceEqual(t, reported(), []string{"[1] [5] []"})
	}, committedCounter())
}

func TestCommittedRunsAfterCommitAndIncludesUnchangedRows(t *testing.T) {
	t.Parallel()
	players := flushtest.Players()
	players.Absent = flush.AbsentKeep // makes the worker compare rows before it writes them
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		var visible []string
		env.Config.Trace.Committed = func(rows []flush.Row) {
			visible = append(visible, flushtest.QueryText(t, env.DB, "SELECT score FROM "+rows[0].Mapping.Table))
		}

		for _, points := range []string{"1", "2", "2"} {
			env.SetMarked("player:1", "points", points)
			env.PassUntilFlushed(env.NewSession())
		}

		assert.SliceEqual(t, visible, []string{"1", "2", "2"})
	}, players)
}

// A lossySink commits its next write but reports a failure, if losesReply is set.
type lossySink struct {
	*flush.SQL
	losesReply bool
}

type lossyTerm struct {
	flush.Term
	sink *lossySink
}

func (s *lossySink) Claim(ctx context.Context, job string, holder sqlfence.Holder) (flush.Term, error) {
	term, err := s.SQL.Claim(ctx, job, holder)
	return lossyTerm{Term: term, sink: s}, err
}

func (t lossyTerm) Write(ctx context.Context, number int64, rows []flush.Row) error {
	if err := t.Term.Write(ctx, number, rows); err != nil || !t.sink.losesReply {
		return err
	}
	t.sink.losesReply = false
	return io.ErrUnexpectedEOF
}

func TestCommittedReportsUnchangedEntriesOnce(t *testing.T) {
	t.Parallel()
	board := flushtest.Leaderboard()
	board.Create = false
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		env.Exec("CREATE TABLE board (name varchar(20) PRIMARY KEY, points bigint CHECK (points < 100))")
		reported := recordCommitted(env)
		sink := &lossySink{SQL: env.Sink}
		engine, err := flush.New(env.Conn, sink, env.Config)
		env.RequireNoError(err)
		session := env.Begin(engine)
		flushScores := func(args ...string) []string {
			env.DoMarked("board", "ZADD", args...)
			env.PassUntilFlushed(session)
			return reported()
		}
		assert.Len(t, flushScores("1", "ann", "1", "bob", "1", "cy"), 3)

		assert.SliceEqual(t, flushScores("2", "ann"), []string{"[ann] [2] []"})

		env.Exec("UPDATE board SET points = 9 WHERE name = 'bob'")
		assert.SliceEqual(t, flushScores("3", "ann"), []string{"[ann] [3] []", "[bob] [1] []"}, "after an edit in SQL")

		env.Exec("UPDATE board SET points = 9 WHERE name = 'bob'")
		env.DoMarked("board", "ZADD", "4", "ann")
		sink.losesReply = true
		_, err = session.Pass(t.Context())
		assert.ErrorIs(t, err, io.ErrUnexpectedEOF)
		assert.SliceEqual(t, flushScores("4", "ann"), []string{"[ann] [4] []", "[bob] [1] []"}, "after a lost reply")

		assert.SliceEqual(t, flushScores("5", "ann", "500", "dee"), []string{"[ann] [5] []"}, "after a rollback")

		session = env.NewSession()
		assert.Len(t, flushScores("6", "ann"), 3, "after a takeover")
	}, board)
}
