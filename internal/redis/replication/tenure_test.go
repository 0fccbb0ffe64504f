package replication_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/redis/replication"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestHadOnePrimaryFor(t *testing.T) {
	const maxDemotion = 30 * time.Second
	for name, tt := range map[string]struct {
		event      func(*fakePrimary)
		isFailover bool
	}{
		"nothing happens":                      {event: func(*fakePrimary) {}},
		"the server is promoted a second time": {event: func(p *fakePrimary) { p.replID = "second" }, isFailover: true},
		"another server responds for a moment": {isFailover: true, event: func(p *fakePrimary) {
			p.runID = "former primary"
			p.changeAfter(time.Millisecond, func(p *fakePrimary) { p.runID = "primary" })
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				primary := &fakePrimary{runID: "primary", replID: "first", isReplicated: true}
				r := withSentinel(primary, dialSentinel)
				defer r.Close()
				check := func() {
					ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
					defer cancel()
					_, err := r.Ensure(ctx, replication.Need{OnlyPrimary: true}, increment, []string{"key"}, nil)
					require.NoError(t, err)
				}
				assert.False(t, r.HadOnePrimaryFor(0), "before the first request")

				check()
				time.Sleep(time.Minute)
				assert.True(t, r.HadOnePrimaryFor(time.Minute-time.Second), "after the first request")
				assert.False(t, r.HadOnePrimaryFor(time.Minute+time.Second), "for longer than it has known the primary")

				tt.event(primary)
				check()
				time.Sleep(maxDemotion - time.Second)
				assert.Equal(t, r.HadOnePrimaryFor(0), !tt.isFailover, "while a former primary may accept writes")

				time.Sleep(3 * time.Second)
				assert.True(t, r.HadOnePrimaryFor(time.Second), "once the failover is over")
				assert.Equal(t, r.HadOnePrimaryFor(time.Minute), !tt.isFailover, "since before the event")
			})
		})
	}
}
