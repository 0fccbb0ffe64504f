package sqlfence_test

import (
	"fmt"
	"os"
	"testing"
)

// TestMain lets the test binary double as a worker subprocess.
func TestMain(m *testing.M) {
	workers := map[string]func(url string) error{envCountURL: countingWorkerMain, envStopURL: stoppedWorkerMain}
	for name, run := range workers {
		if url := os.Getenv(name); url != "" {
			if err := run(url); err != nil {
				fmt.Fprintln(os.Stderr, err)
				os.Exit(1)
			}
			os.Exit(0)
		}
	}

	os.Exit(m.Run())
}

// These environment variables select a subprocess's main function. The value is the database URL.
const (
	envCountURL = "STORE_TEST_COUNT_IN"
	envStopURL  = "STORE_TEST_STOP_IN"
)
