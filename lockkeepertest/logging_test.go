package lockkeepertest_test

import (
	"bytes"
	"context"
	"log"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/lockkeepertest"
	"github.com/lockkeeper/lockkeeper/schedule"
)

func TestProblemsAreLoggedByDefault(t *testing.T) {
	defer slog.SetDefault(slog.Default())
	defer log.SetOutput(log.Writer()) // SetDefault redirects package log too

	var global, own bytes.Buffer
	tests := []struct {
		name   string
		logger *slog.Logger
		want   *bytes.Buffer
	}{
		{name: "no logger", want: &global},
		{name: "the lock client's logger", logger: slog.New(slog.NewTextHandler(&own, nil)), want: &own},
		{name: "discard handler", logger: slog.New(slog.DiscardHandler)},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			global.Reset()
			own.Reset()

			synctest.Test(t, func(t *testing.T) {
				locks, err := lockkeeper.New(lockkeepertest.NewMemory(), lockkeeper.Config{Logger: tt.logger})
				require.NoError(t, err)
				slog.SetDefault(slog.New(slog.NewTextHandler(&global, nil)))
				loseLeaseAndPanic(t, locks)
				require.NoError(t, locks.Close(t.Context()))
			})

			for _, output := range []*bytes.Buffer{&global, &own} {
				if output != tt.want {
					assert.Equal(t, output.String(), "")
					continue
				}
				assert.Contains(t, output.String(), `msg="lease lost"`)
				assert.Equal(t, strings.Count(output.String(), "a job has panicked"), 10, "repeated warnings are rate-limited")
				assert.NotContains(t, output.String(), "job=healthy")
			}
		})
	}
}

// loseLeaseAndPanic loses a lease, and runs a healthy job and a panicking one 30 times each.
func loseLeaseAndPanic(t *testing.T, locks *lockkeeper.Client) {
	_, err := locks.Mutex("a").Try(t.Context())
	require.NoError(t, err)
	_, err = locks.Conn().Eval(t.Context(), "return redis.call('DEL', KEYS[1])", []string{"lockkeeper:a"}, nil)
	require.NoError(t, err)

	when := schedule.Every(time.Second)
	scheduler, err := schedule.New(locks, schedule.Config{Name: "nightly"},
		schedule.Job{Name: "healthy", When: when, Run: func(context.Context, schedule.Tick) error { return nil }},
		schedule.Job{Name: "broken", When: when, Run: func(context.Context, schedule.Tick) error { panic("no customer") }})
	require.NoError(t, err)

	ctx, cancel := context.WithTimeout(t.Context(), 30500*time.Millisecond)
	defer cancel()
	assert.ErrorIs(t, scheduler.Run(ctx), context.DeadlineExceeded)
}
