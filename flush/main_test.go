package flush_test

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
)

func TestMain(m *testing.M) {
	flush.PrintStatus = printStatus
	flushtest.Main(m)
}

func printStatus(s flush.Status) []string {
	return monitor.StateLines(monitor.NewFlush(monitor.FlushFile("sim.yaml", time.Second), "sim", s, lockkeeper.State{Held: true}, time.Now()).States)
}
