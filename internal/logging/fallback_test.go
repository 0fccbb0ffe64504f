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

// These repeat the limiter's constants, so that a change to those fails the tests.
const repeatLimit, subjectLimit = 10, 1000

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

		for attempt := range repeatLimit + 90 {
			log.With("job", "noisy").Warn("failed", "attempt", attempt)
		}
		log.Warn("failed", "job", "quiet")

		assert.Equal(t, strings.Count(output.String(), "job=noisy"), repeatLimit)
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
			for i := range subjectLimit + 100 {
				log.Warn(fmt.Sprint(minute, i))
			}
			time.Sleep(time.Minute)
		}

		assert.Equal(t, strings.Count(output.String(), "\n"), 2*(subjectLimit+repeatLimit), "the excess shares one quota")
	})
}
