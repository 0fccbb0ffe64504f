package flushcmd

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
)

func TestRunExportsMetrics(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").Migrate()
	env.App.SetPoints(1, 10)
	env.App.SetPoints(2, 20)

	worker := startActiveWorker(env, clitest.WithMetrics...)

	worker.WaitForMetrics(`lockkeeper_leader{name="flush:{players}"} 1`,
		`lockkeeper_flush_rows_total{name="players",op="upsert",table="player"} 2`,
		`lockkeeper_flush_rows_total{name="players",op="delete",table="player"} 0`,
		`lockkeeper_flush_transaction_seconds_count{name="players"} 1`)
}
