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

// A subscription hears when a request is answered after the server had gone, and only then.
func TestFinderFound(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name string
		err  error
		want bool
	}{
		{"no answer", context.DeadlineExceeded, true},
		{"a replica", line("READONLY You can't write against a read only replica."), true},
		{"cancelled by the caller", context.Canceled, false},
		{"refused", line("NOPERM no permissions"), false},
	} {
		var f script.Finder
		found := f.Found()
		f.Record("a", test.err)
		select {
		case <-found:
			t.Errorf("%s: found before a request was answered", test.name)
		default:
		}
		f.Record("a", nil)
		select {
		case <-found:
			if !test.want {
				t.Errorf("%s: found, though the server had not gone", test.name)
			}
		default:
			assert.False(t, test.want, test.name)
		}
	}
}

// While one primary of a cluster fails, the answers of the others must not end the subscription again and again.
func TestFinderWaitsForTheServerThatHasGone(t *testing.T) {
	t.Parallel()
	f := script.Finder{IsSameServer: func(a, b string) bool { return a[0] == b[0] }}
	f.Record("a1", context.DeadlineExceeded)
	f.Record("b1", nil)
	assert.True(t, f.Lost(), "the answer of another server counts")
	f.Record("a2", nil)
	assert.False(t, f.Lost(), "the answer of the same server does not count")
}

// The client looks while a request has no answer.
func TestFinderLooks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var looks atomic.Int32
		f := script.Finder{MaxLookups: 1, Lookup: func() { looks.Add(1) }}
		stop := f.WatchRequest()
		time.Sleep(199 * time.Millisecond)
		synctest.Wait()
		if n := looks.Load(); n != 0 {
			t.Fatalf("%d looks before the time", n)
		}
		time.Sleep(time.Millisecond)
		synctest.Wait()
		require.Equal(t, looks.Load(), 1)
		stop()
		for range 2 { // too soon for another look
			err := f.Find(t.Context())
			require.NoError(t, err)
			assert.Equal(t, looks.Load(), 1)
		}
		time.Sleep(200 * time.Millisecond)
		if err := f.Find(t.Context()); err != nil || looks.Load() != 2 {
			t.Errorf("%d looks have ended, want 2: %v", looks.Load(), err)
		}
	})
}

func TestFinderElsewhere(t *testing.T) {
	t.Parallel()
	count := func(n int64) func() (any, error) {
		return func() (any, error) { return []any{"channel", n}, nil }
	}
	var f script.Finder
	if f.IsSubscriptionStale(count(0)) {
		t.Error("a server that has never counted a subscriber proves nothing")
	}
	if f.IsSubscriptionStale(count(1)) || !f.IsSubscriptionStale(count(0)) {
		t.Error("a subscriber that has gone from the count is elsewhere")
	}
	if f.IsSubscriptionStale(func() (any, error) { return nil, line("NOPERM no permissions") }) {
		t.Error("a refused question proves nothing")
	}
	f.IsSubscriptionStale(func() (any, error) { t.Error("a refused question is asked again"); return nil, nil })
}
