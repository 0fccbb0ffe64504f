package take_test

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func newOrdersEnv(t *testing.T, m flush.Mapping) *flushtest.Env {
	m.Take = true
	m.Table = "orders"
	m.Write = flush.Insert
	m.Columns = flushtest.Columns("n int64", "amount int64 price.net")
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), m)
	env.Exec("CREATE TABLE orders (id bigint UNIQUE, n bigint, amount bigint)")
	return env
}

func orderQueue() flush.Mapping {
	return flush.Mapping{Keys: "orders", Source: flush.Lists, Each: &flush.Each{Value: flush.EachJSON}}
}

func TestDiscardedFieldsAreLoggedOnce(t *testing.T) {
	t.Parallel()
	stream := flush.Mapping{Keys: "orders", Source: flush.Streams}
	hash := flush.Mapping{Keys: "order:{id}", Key: flushtest.Columns("id int64")}
	for name, tt := range map[string]struct {
		mapping flush.Mapping
		command []any
		want    string
	}{
		"list": {
			mapping: orderQueue(),
			command: []any{"RPUSH", "orders", `{"n":1,"total":5}`},
			want:    "[total]",
		},
		"nested field": {
			mapping: orderQueue(),
			command: []any{"RPUSH", "orders", `{"n":1,"price":{"gross":5}}`},
			want:    "[price.gross]",
		},
		"stream": {
			mapping: stream,
			command: []any{"XADD", "orders", "*", "n", 1, "total", 5},
			want:    "[total]",
		},
		"all fields mapped": {
			mapping: orderQueue(),
			command: []any{"RPUSH", "orders", `{"n":1,"price":{"net":5}}`},
		},
		"parked entry": {
			mapping: orderQueue(),
			command: []any{"RPUSH", "orders", `{"n":"x","total":5}`},
		},
		"field stays in Redis": {
			mapping: hash,
			command: []any{"HSET", "order:1", "n", 1, "total", 5},
		},
	} {
		t.Run(name, func(t *testing.T) {
			env := newOrdersEnv(t, tt.mapping)
			var log strings.Builder
			env.Config.Logger = slog.New(slog.NewTextHandler(&log, nil))
			session := env.NewSession()

			for range 2 {
				env.Do(tt.command...)
				env.RunPassWith(session)
			}

			env.AssertPauses()
			got := ""
			for line := range strings.Lines(log.String()) {
				_, fields, _ := strings.Cut(line, " fields=")
				got += strings.TrimSpace(fields)
			}
			assert.Equal(t, got, tt.want, &log)
		})
	}
}

func TestDiscardedFieldsAreCounted(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		entry   string
		entries int
		want    int
	}{
		"missing optional field": {entry: `{"n":1}`, entries: 3},
		"parked entry":           {entry: `{"n":"x","total":5}`, entries: 1},
		"two fields":             {entry: `{"n":1,"total":5,"price":{"gross":5}}`, entries: 3, want: 2 * 3},
		"sampled entries":        {entry: `{"n":1,"total":5}`, entries: 150, want: 150},
	} {
		t.Run(name, func(t *testing.T) {
			env := newOrdersEnv(t, orderQueue())
			discarded := 0
			env.Config.Trace.Transaction = func(tx flush.TransactionTrace) { discarded += tx.Discarded["orders"] }
			for range tt.entries {
				env.Do("RPUSH", "orders", tt.entry)
			}

			env.RunPass()

			assert.Equal(t, discarded, tt.want)
		})
	}
}

func TestDiscardedNamesAreBounded(t *testing.T) {
	t.Parallel()
	env := newOrdersEnv(t, orderQueue())
	var ids strings.Builder
	for id := range 1000 {
		fmt.Fprintf(&ids, `,"%d%s":1`, id, strings.Repeat("x", 200))
	}
	env.Do("RPUSH", "orders", `{"n":1`+ids.String()+"}", `{"n":2,"total":5}`)

	env.StartWorker("worker", env.Sink, nil)
	env.WaitForStatus("the newest field is reported", func(s flush.Status) bool {
		return len(s.Members) > 0 && slices.Contains(s.Members[0].Discarded["orders"], "total")
	})

	const maxNames, maxLength = 200, 100
	names := env.ReadStatus().Members[0].Discarded["orders"]
	require.Len(t, names, maxNames)
	assert.Equal(t, len(names[0]), maxLength)
}
