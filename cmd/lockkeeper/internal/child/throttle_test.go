//go:build unix

package child

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestThrottledCommandCanBeCanceled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		full := &Throttle{slots: make(chan struct{})}
		command := Command{Args: []string{"true"}, Throttle: full}
		if _, err := command.Run(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v, want the context's error", err)
		}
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
		command.Throttle = NewThrottle()
		_, _ = command.Run(t.Context())
		if got := len(command.Throttle.slots); got != 0 {
			t.Errorf("%s: got %d slots in use, want 0", name, got)
		}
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
		if waited := time.Since(began); err != nil || waited != slotTimeout {
			t.Fatalf("got error %v after %s, want a slot after %s", err, waited, slotTimeout)
		}
		defer release()
		releaseHung()
		if got := len(throttle.slots); got != 1 {
			t.Errorf("got %d slots in use after the late release, want 1", got)
		}
	})
}
