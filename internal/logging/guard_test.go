package logging

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/hosttest"
)

// A gatedBuffer is a log output that can block.
type gatedBuffer struct {
	gate *hosttest.Gate
	text bytes.Buffer
}

func (b *gatedBuffer) Write(p []byte) (int, error) {
	b.gate.Pass()
	return b.text.Write(p)
}

func TestGuardWritesRecordBeforeReturning(t *testing.T) {
	var output bytes.Buffer
	log := Guard(slog.New(slog.NewTextHandler(&output, &slog.HandlerOptions{AddSource: true})))

	log.Debug("hidden")
	log.With("job", "a").WithGroup("run").Info("ended", "attempt", 1)

	assert.NotContains(t, output.String(), "hidden")
	assert.Contains(t, output.String(), "msg=ended job=a run.attempt=1")
	assert.Contains(t, output.String(), "guard_test.go")
}

func TestGuardWaitsOnlyOnceForBlockedHandler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gate := hosttest.NewGate(t)
		log := Guard(gate.Logger())
		gate.Block()
		start := time.Now()

		for range 5000 {
			log.With("job", "a").WithGroup("run").Warn("failed")
		}
		Flush(t.Context(), log)
		synctest.Wait()

		assert.Equal(t, time.Since(start), 2*time.Second)
		assert.Equal(t, gate.Blocked(), 2, "the first record and the head of the queue")
	})
}

func TestGuardQueuesAndCountsRecordsWhileBlocked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const queueLimit, excess = 1000, 25
		output := &gatedBuffer{gate: hosttest.NewGate(t)}
		log := Guard(slog.New(slog.NewTextHandler(output, nil)))
		log.Debug("disabled")
		output.gate.Block()
		NoWait(log).Warn("failed")
		time.Sleep(time.Minute)

		for range queueLimit + excess - 1 {
			log.Debug("disabled")
			log.Warn("failed")
		}
		output.gate.Unblock()
		synctest.Wait()

		assert.Equal(t, strings.Count(output.text.String(), "msg=failed"), queueLimit)
		assert.Contains(t, output.text.String(), `the logger was blocked" count=25`)
	})
}
