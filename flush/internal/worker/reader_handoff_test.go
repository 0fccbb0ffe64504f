package worker_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
)

func TestRestartBehindAWaitingStreamEntry(t *testing.T) {
	t.Parallel()
	cases := map[string]struct {
		whileStopped func(*flushtest.Env)
		wantRows     string
	}{
		"a clean stop keeps the application's edit": {
			whileStopped: func(*flushtest.Env) {},
			wantRows:     "1 shipped;2 paid",
		},
		"so does a second one": {
			whileStopped: func(env *flushtest.Env) { env.RunPass() },
			wantRows:     "1 shipped;2 paid",
		},
		"a resync writes every entry again": {
			whileStopped: func(env *flushtest.Env) { env.Resync() },
			wantRows:     "1 paid;2 paid",
		},
		"a crashed worker outdates the handoff": {
			whileStopped: func(env *flushtest.Env) { env.NewSession() },
			wantRows:     "1 paid;2 paid",
		},
	}
	for name, tc := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const selectOrders = "SELECT id, state FROM orders ORDER BY id"
			buyers := flush.Mapping{
				Name: "buyers", Keys: "order:{id}", Table: "orders",
				Key:     []flush.Column{{Name: "id", Type: flush.Int64}},
				Columns: []flush.Column{{Name: "buyer", Type: flush.Text}},
			}
			payments := flush.Mapping{
				Name: "payments", Keys: "payments", Source: flush.Streams,
				Table: "orders", Write: flush.Update, NoRow: flush.NoRowDrop,
				Key:     []flush.Column{{Name: "id", Field: "order", Type: flush.Int64}},
				Columns: []flush.Column{{Name: "state", Type: flush.Text}},
			}
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), buyers, payments)
			env.Exec("CREATE TABLE orders (id bigint PRIMARY KEY, buyer text, state text)", "INSERT INTO orders (id) VALUES (1)")
			env.RequireNoError(env.NewEngine(env.Conn, nil).Pause(t.Context(), flush.Pause{Table: "buyers"}))
			env.SetMarked("order:2", "buyer", "Ann")
			env.Do("XADD", "payments", "*", "order", 2, "state", "paid")
			env.Do("XADD", "payments", "*", "order", 1, "state", "paid")
			first := env.StartWorker("first", env.Sink, nil)
			env.WaitForRows(selectOrders, "1 paid")
			env.Exec("UPDATE orders SET state = 'shipped'")

			first.Stop()
			tc.whileStopped(env)
			env.StartWorker("second", env.Sink, nil)
			env.Resume("buyers")

			env.WaitForRows("SELECT state FROM orders WHERE id = 2", "paid")
			env.AssertRows(selectOrders, tc.wantRows)
		})
	}
}
