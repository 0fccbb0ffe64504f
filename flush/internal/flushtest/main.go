package flushtest

import (
	"runtime/debug"
	"testing"
	"time"
	_ "time/tzdata" // the host may have no zones

	"github.com/redis/go-redis/v9/logging"
)

// Main prepares the process, and runs the tests. Each package that uses an Env calls it in its TestMain.
func Main(m *testing.M) {
	logging.Disable()       // go-redis logs to standard error when a test stops its server
	debug.SetGCPercent(400) // the tests allocate heavily

	// In UTC, which CI hosts use, code that confuses local time with UTC would pass.
	time.Local = time.FixedZone("UTC+5:45", (5*60+45)*60)
	m.Run()
}

// SampleIfShort returns every fifth case under -short, and otherwise all.
func SampleIfShort[T any](cases []T) (sample []T) {
	for i, c := range cases {
		if i%5 == 0 || !testing.Short() {
			sample = append(sample, c)
		}
	}

	return sample
}
