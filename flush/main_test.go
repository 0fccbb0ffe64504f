package flush_test

import (
	"os"
	"runtime/debug"
	"testing"
	"time"

	"github.com/redis/go-redis/v9/logging"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/monitor"
)

func TestMain(m *testing.M) {
	logging.Disable() // go-redis logs to standard error when a test stops its server
	flush.PrintStatus = printStatus
	debug.SetGCPercent(400) // the tests make much garbage
	os.Exit(m.Run())
}

func printStatus(s flush.Status) []string {
	return monitor.StateLines(monitor.NewFlush(monitor.FlushFile("sim.yaml", time.Second), "sim", s, lockkeeper.State{Held: true}, time.Now()).States)
}
