package worker

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestBlockedJobIsLoggedOncePerStreak(t *testing.T) {
	type passes struct {
		count         int // one each second
		hasLockedRows bool
		upserts       int
	}
	blocked := passes{count: 60, hasLockedRows: true}
	brief := passes{count: 5, hasLockedRows: true}
	busy := passes{count: 60, hasLockedRows: true, upserts: 1}
	unlocked := passes{count: 1}

	for _, tt := range []struct {
		name   string
		phases []passes
		want   int
	}{
		{name: "blocked", phases: []passes{blocked}, want: 1},
		{name: "blocked twice", phases: []passes{blocked, unlocked, blocked}, want: 2},
		{name: "some progress in between", phases: []passes{blocked, busy, blocked}, want: 1},
		{name: "brief locks", phases: []passes{brief, unlocked, brief, unlocked, brief}},
		{name: "other rows are written", phases: []passes{busy}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var out strings.Builder
				log := slog.New(slog.NewTextHandler(&out, nil))
				var streak lockStreak

				for _, phase := range tt.phases {
					for range phase.count {
						streak.update(log, phase.hasLockedRows, Stats{Upserts: phase.upserts})
						time.Sleep(time.Second)
					}
				}

				assert.Equal(t, strings.Count(out.String(), "locked rows"), tt.want)
			})
		})
	}
}
