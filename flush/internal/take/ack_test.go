package take_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
)

// A renamed job looks only in Redis for the entries of its predecessor. A batch must therefore stay staged for as long
// as Redis has no copy of the entries that it parked.
func TestBatchStaysStagedUntilItsParkedEntriesArePublished(t *testing.T) {
	t.Parallel()
	cases := map[string]struct {
		batchSize     int
		failedWorkers int
	}{
		"the next worker fails too":      {batchSize: 10, failedWorkers: 2},
		"the next batch is acknowledged": {batchSize: 2, failedWorkers: 1},
	}
	for name, tc := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			queue := flushtest.LogQueue()
			queue.Create = false
			w := flushtest.NewWorld(t, flushtest.StartRedis(t), queue)
			w.Exec("CREATE TABLE log (id integer PRIMARY KEY, line text CONSTRAINT short_line CHECK (length(line) = 1))")
			w.Pass()
			w.Do("RPUSH", "log", "too long", "a", "b")

			errPublish := errors.New("connection reset")
			conn := flushtest.NewTap(w)
			conn.Before = func(step flushtest.Step, args []string) error {
				publishesEntry := step == flushtest.StepAck && strings.Contains(strings.Join(args, " "), "short_line")
				if publishesEntry {
					return errPublish
				}
				return nil
			}
			for range tc.failedWorkers {
				engine := w.NewEngine(conn, func(cfg *flush.Config) { cfg.Batch = tc.batchSize })
				if _, err := w.Begin(engine).Pass(t.Context()); !errors.Is(err, errPublish) {
					t.Fatalf("Pass() = %v, want %v", err, errPublish)
				}
			}
			w.WantRows(flushtest.SelectLines, "a;b")
			w.WantRows("SELECT count(*) FROM lockkeeper_parked", "1")

			renamed := w.Renamed("renamed")
			renamed.Pass()
			renamed.WantPauses("log*")

			// A healthy worker publishes the entry and drops the batches, without writing them again.
			w.Pass()
			w.WantDirtyAndParked(0, 1)
			w.WantReply("1", "HLEN", stagingLogKey) // only the field "ids"
			w.WantRows(flushtest.SelectLines, "a;b")
		})
	}
}
