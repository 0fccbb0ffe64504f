package sink_test

import (
	"context"
	"errors"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

func TestIncrementsForAMissingRowAddUp(t *testing.T) {
	t.Parallel()
	m := flush.Mapping{
		Keys: "stats:{id}", Take: true, Table: "stats", Write: flush.Update, Key: flushtest.Players().Key,
		Columns: []flush.Column{
			{Name: "n", Type: flush.Int64, Merge: flush.Add}, {Name: "cost", Type: "decimal(10,2)", Merge: flush.Add},
			{Name: "top", Type: flush.Int64, Merge: flush.Max}, {Name: "page", Type: flush.Text},
		},
	}
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		storetest.Exec(t, env.DB,
			"CREATE TABLE stats (id bigint PRIMARY KEY, n bigint, cost decimal(10,2), top bigint, page varchar(9))")

		session := env.NewSession()
		for i, fields := range [][]any{
			{"n", 1, "top", 9, "page", "a"}, {"n", 2, "cost", "0.25", "top", 3, "page", "b"},
			{"n", -7, "cost", "1.5", "page", "c"},
		} {
			if i == 2 {
				session = env.NewSession()
			}
			env.Do(append([]any{"HSET", "stats:1"}, fields...)...)
			env.RunPassWith(session)
		}
		env.AssertDirtyAndParked(0, 1)
		env.AssertRows("SELECT count(*) FROM lockkeeper_parked", "1")

		storetest.Exec(t, env.DB, "INSERT INTO stats VALUES (1, 10, 1, 5, '')")
		env.RetryEntries()
		env.RunPassWith(session)
		env.AssertRows("SELECT n, cost, top, page FROM stats", "6 2.75 9 c")
		env.AssertDirtyAndParked(0, 0)
	}, m)
}

// A repeatingSink runs each Write twice. It calls before ahead of the first attempt, and between ahead of the second.
type repeatingSink struct {
	*flush.SQL
	before, between func()
}

type repeatingTerm struct {
	flush.Term
	sink repeatingSink
}

func (s repeatingSink) Claim(ctx context.Context, job string, holder sqlfence.Holder) (flush.Term, error) {
	term, err := s.SQL.Claim(ctx, job, holder)
	return repeatingTerm{term, s}, err
}

func (t repeatingTerm) Write(ctx context.Context, number int64, rows []flush.Row) error {
	t.sink.before()
	if t.Term.Write(ctx, number, rows) == nil {
		return errors.New("the first write has not failed")
	}
	t.sink.between()
	return t.Term.Write(ctx, number, rows)
}

// The first transaction fails, and a user-defined Term retries it.
func TestSumThatGrowsAfterItWasReadIsWrittenWhole(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.CounterCases()["added"].Mapping)
	env.CreateCounts()
	env.Do("HSET", "n", 4, 5)
	env.RunPass()
	storetest.Exec(t, env.DB, "INSERT INTO counts (id, n) VALUES (4, 0)")
	env.RetryEntries()
	growAndReject := func() {
		storetest.Exec(t, env.DB, "UPDATE lockkeeper_parked SET value = '8'")
		storetest.Exec(t, env.DB, "CREATE TRIGGER refuse BEFORE UPDATE ON counts BEGIN SELECT RAISE(ABORT, 'no'); END")
	}
	accept := func() { storetest.Exec(t, env.DB, "DROP TRIGGER refuse") }
	engine, err := flush.New(env.Conn, repeatingSink{SQL: env.Sink, before: growAndReject, between: accept}, env.Config)
	env.RequireNoError(err)

	env.RunPassWith(env.Begin(engine))
	env.AssertRows(flushtest.SelectCounts, "0;0;0;8")
}
