package flushcmd

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
)

func TestMetrics(t *testing.T) {
	t.Parallel()
	s := clitest.NewFlushEnv(t, "").Migrate()
	s.App.SetPoints(1, 10)
	s.App.SetPoints(2, 20)
	p := works(s, clitest.WithMetrics...)
	p.WaitForMetrics(`lockkeeper_leader{name="flush:{players}"} 1`,
		`lockkeeper_flush_rows_total{name="players",op="upsert",table="player"} 2`,
		`lockkeeper_flush_rows_total{name="players",op="delete",table="player"} 0`,
		`lockkeeper_flush_transaction_seconds_count{name="players"} 1`)
}
