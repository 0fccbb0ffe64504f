package sqlfence_test

import (
	"encoding/json"
	"log"
	"os"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

// TestMain lets the test binary double as a worker subprocess.
func TestMain(m *testing.M) {
	workers := map[string]func(storetest.Database) error{envCountIn: countingWorkerMain, envStopIn: stoppedWorkerMain}
	for name, run := range workers {
		if encoded := os.Getenv(name); encoded != "" {
			var database storetest.Database
			if err := json.Unmarshal([]byte(encoded), &database); err != nil {
				log.Fatal(err)
			}
			if err := run(database); err != nil {
				log.Fatal(err)
			}
			os.Exit(0)
		}
	}

	os.Exit(m.Run())
}

// These environment variables select a subprocess's main function. The value is a storetest.Database in JSON.
const (
	envCountIn = "STORE_TEST_COUNT_IN"
	envStopIn  = "STORE_TEST_STOP_IN"
)

// workerEnv returns the environment of a subprocess that runs the main function which variable selects.
func workerEnv(variable string, database storetest.Database) []string {
	encoded, _ := json.Marshal(database) // it has only plain fields
	return append(os.Environ(), variable+"="+string(encoded), "GORACE=atexit_sleep_ms=0")
}
