package configguard_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestWhichParkedEntriesMayOverwrite(t *testing.T) {
	t.Parallel()
	kinds := orderKinds()
	counter := kinds["keyed list"].withColumns()
	counter.Columns[0].Merge = flush.Add
	statement := flush.Mapping{
		Name: "orders", Keys: "orders", Source: flush.Lists, Each: counter.Each, Take: true,
		Values: flushtest.Columns("n int64"), SQL: []string{"UPDATE orders SET n = :n"},
	}
	for name, tt := range map[string]struct {
		mapping flush.Mapping
		want    bool
	}{
		"upsert":      {mapping: kinds["keyed list"].withColumns(), want: true},
		"key pattern": {mapping: kinds["hash"].withColumns(), want: true},
		"custom SQL":  {mapping: statement, want: true},
		"insert":      {mapping: kinds["list"].withColumns(), want: false},
		"counter":     {mapping: counter, want: false},
		"mirror":      {mapping: kinds["kept hash"].withColumns(), want: false},
	} {
		t.Run(name, func(t *testing.T) {
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), tt.mapping)
			env.Exec(createOrders)
			env.Do("RPUSH", "orders", `{"n":"x"}`)
			env.Do("HSET", "order:1", "n", "x")

			env.RunPass()

			parked := env.AllParked()
			require.Len(t, parked, 1)
			require.Equal(t, parked[0].MayOverwrite, tt.want)

			observer, err := flush.NewObserver(env.Conn, "", flushtest.JobName)
			env.RequireNoError(err)
			observed, err := observer.GetParked(t.Context(), parked[0].Name())
			env.RequireNoError(err)
			require.Len(t, observed, 1)
			assert.Equal(t, observed[0].MayOverwrite, tt.want, "as seen by an observer")
		})
	}
}
