//go:build unix

package child

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestThrottledCommandCanBeCanceled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		full := &Throttle{slots: make(chan struct{})}
		command := Command{Args: []string{"true"}, Throttle: full}

		_, err := command.Run(ctx)

		assert.ErrorIs(t, err, context.DeadlineExceeded)
	})
}

func TestCommandsReleaseTheThrottle(t *testing.T) {
	background := NewBackground()
	defer background.Close(t.Context())

	for name, command := range map[string]Command{
		"started":                     {Args: []string{"true"}},
		"not found":                   {Args: []string{"/missing"}},
		"started with a background":   {Args: []string{"true"}, Background: background},
		"not found with a background": {Args: []string{"/missing"}, Background: background},
	} {
		t.Run(name, func(t *testing.T) {
			command.Throttle = NewThrottle()

			_, _ = command.Run(t.Context())

			assert.Equal(t, len(command.Throttle.slots), 0, "slots in use")
		})
	}
}

func TestHungStartDoesNotBlockOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		throttle := &Throttle{slots: make(chan struct{}, 1)}
		releaseHung, err := throttle.acquire(ctx)
		require.NoError(t, err)

		began := time.Now()
		release, err := throttle.acquire(ctx)
		require.NoError(t, err)
		require.Equal(t, time.Since(began), slotTimeout)
		defer release()

		releaseHung()
		assert.Equal(t, len(throttle.slots), 1, "the late release must not free another command's slot")
	})
}
