package scan_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
)

// TestRunScans: the active process scans by itself, and reports the result.
func TestRunScans(t *testing.T) {
	t.Parallel()
	m := flushtest.Players()
	m.Scan, m.ScanDeletes = time.Second, 0.5
	w := flushtest.NewWorld(t, flushtest.StartRedis(t), m)
	for i := range 4 {
		w.Do("HSET", fmt.Sprintf("player:%d", i), "points", "1")
	}
	w.StartWorker("a", w.Sink, nil)
	w.AwaitRows(flushtest.SelectScoreSum, "4 4")
	w.Do("HSET", "player:0", "points", "2")
	w.Do("DEL", "player:1")
	w.AwaitRows(flushtest.SelectScoreSum, "3 4")
	w.AwaitStatus("the member says so", func(st flush.Status) bool {
		return len(st.Members) == 1 && len(st.Members[0].Scans) == 1 && st.Members[0].Scans[0].Keys == 3
	})
}
