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
	file := monitor.FlushFile("sim.yaml", time.Second)
	job := monitor.NewFlush(file, "sim", s, lockkeeper.State{Held: true}, time.Now())
	return monitor.StateLines(job.States)
}
