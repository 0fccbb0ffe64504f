package worker

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestParkLogOmitsRepeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		j := &job.Job{
			Log:     slog.New(slog.NewTextHandler(&out, nil)),
			Command: func(subcommand string) string { return "" },
		}
		var log parkLog

		// park returns the number of lines that have been logged so far.
		park := func(key, reason string) int {
			log.add(j, &batch.Parking{Mark: ledger.Mark{Key: key}, Reason: reason})
			return strings.Count(out.String(), "\n")
		}

		for range 5 * 60 {
			park("hits:9", "no parent")
			time.Sleep(time.Second)
		}

		assert.Equal(t, park("hits:9", "no parent"), 1, "five minutes of retries")
		assert.Equal(t, park("hits:8", "no parent"), 2, "another key")
		assert.Equal(t, park("hits:9", "not a number"), 3, "another reason")
		time.Sleep(time.Hour)
		assert.Equal(t, park("hits:9", "no parent"), 4, "an hour later")
		assert.Equal(t, len(log.recent), 1, "old messages are forgotten")
	})
}
