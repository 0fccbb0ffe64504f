package logging

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func newFallback(level slog.Level) (*slog.Logger, *bytes.Buffer) {
	output := new(bytes.Buffer)
	target := slog.New(slog.NewTextHandler(output, &slog.HandlerOptions{Level: level}))
	return Fallback(func() *slog.Logger { return target }), output
}

func TestFallbackForwardsOnlyWarningsAndErrors(t *testing.T) {
	log, output := newFallback(slog.LevelDebug)

	log.Info("started")
	log.With("job", "a").WithGroup("run").Warn("failed", "attempt", 1)

	assert.NotContains(t, output.String(), "started")
	assert.Contains(t, output.String(), "msg=failed job=a run.attempt=1")
}

func TestFallbackRespectsLevelOfTarget(t *testing.T) {
	log, output := newFallback(slog.LevelError)

	log.Warn("failed")

	assert.Equal(t, output.String(), "")
}

func TestFallbackLimitsRepeatsPerJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, output := newFallback(slog.LevelInfo)

		for attempt := range 100 {
			log.With("job", "noisy").Warn("failed", "attempt", attempt)
		}
		log.Warn("failed", "job", "quiet")

		assert.Equal(t, strings.Count(output.String(), "job=noisy"), 10)
		assert.Contains(t, output.String(), "job=quiet")

		time.Sleep(time.Minute)
		log.Warn("failed", "job", "noisy")

		assert.Contains(t, output.String(), "job=noisy suppressed=90")
	})
}

func TestFallbackLimitsDistinctMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, output := newFallback(slog.LevelInfo)

		for minute := range 2 {
			for i := range 1100 {
				log.Warn(fmt.Sprint(minute, i))
			}
			time.Sleep(time.Minute)
		}

		assert.Equal(t, strings.Count(output.String(), "\n"), 2*(1000+10))
	})
}
