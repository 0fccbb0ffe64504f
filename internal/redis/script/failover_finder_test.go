package script_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func isClosed(signal <-chan struct{}) bool {
	select {
	case <-signal:
		return true
	default:
		return false
	}
}

func TestFinderSignalsFirstReplyAfterServerWasLost(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		err        error
		wantSignal bool
	}{
		"timeout":  {err: context.DeadlineExceeded, wantSignal: true},
		"demoted":  {err: replyError("READONLY You can't write against a read only replica."), wantSignal: true},
		"canceled": {err: context.Canceled},
		"rejected": {err: replyError("NOPERM no permissions")},
	} {
		t.Run(name, func(t *testing.T) {
			var finder script.Finder
			found := finder.Found()

			finder.Record("a", tt.err)
			assert.False(t, isClosed(found), "no request has succeeded yet")

			finder.Record("a", nil)
			assert.Equal(t, isClosed(found), tt.wantSignal)
		})
	}
}

// While one primary of a cluster is down, replies from the others must not keep restarting the subscription.
func TestFinderIgnoresRepliesFromOtherServers(t *testing.T) {
	t.Parallel()
	finder := script.Finder{IsSameServer: func(a, b string) bool { return a[0] == b[0] }}
	finder.Record("a1", context.DeadlineExceeded)

	finder.Record("b1", nil)
	assert.True(t, finder.Lost(), "a reply from another server must not count")

	finder.Record("a2", nil)
	assert.False(t, finder.Lost(), "a reply from the same server must count")
}

func TestFinderLooksUpPrimaryWhileRequestIsPending(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const interval = 200 * time.Millisecond
		var lookups atomic.Int32
		finder := script.Finder{MaxLookups: 1, Lookup: func() { lookups.Add(1) }}

		stop := finder.WatchRequest()
		time.Sleep(interval - time.Millisecond)
		synctest.Wait()
		require.Equal(t, lookups.Load(), 0)

		time.Sleep(time.Millisecond)
		synctest.Wait()
		require.Equal(t, lookups.Load(), 1)
		stop()

		for range 2 {
			require.NoError(t, finder.Find(t.Context()))
			assert.Equal(t, lookups.Load(), 1, "it is too soon for another lookup")
		}

		time.Sleep(interval)
		assert.NoError(t, finder.Find(t.Context()))
		assert.Equal(t, lookups.Load(), 2)
	})
}

func TestFinderDetectsStaleSubscription(t *testing.T) {
	t.Parallel()
	subscribers := func(n int64) func() (any, error) {
		return func() (any, error) { return []any{"channel", n}, nil }
	}
	denied := func() (any, error) { return nil, replyError("NOPERM no permissions") }
	var finder script.Finder

	assert.False(t, finder.IsSubscriptionStale(subscribers(0)), "the server may never count subscribers")
	assert.False(t, finder.IsSubscriptionStale(subscribers(1)), "the subscriber is counted")
	assert.True(t, finder.IsSubscriptionStale(subscribers(0)), "the subscriber is no longer counted")

	assert.False(t, finder.IsSubscriptionStale(denied), "a denied check proves nothing")
	finder.IsSubscriptionStale(func() (any, error) {
		t.Error("a denied check must not be repeated")
		return nil, nil
	})
}
