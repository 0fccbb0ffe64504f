package cron

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// The zones that a process reports are enough to compute its ticks.
func TestToldZones(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	for _, name := range []string{"Europe/Berlin", "America/New_York", "Australia/Lord_Howe", "Africa/Casablanca", "Asia/Tokyo", "Antarctica/Troll"} {
		place := zone(t, name)
		for range 50 {
			now := time.Unix(rnd.Int64N(40*365*Day), 0)
			c := Parse(fmt.Sprintf("%d %s * * *", rnd.IntN(60), []string{"1", "2", "3", "*", "*/6"}[rnd.IntN(5)]), place)
			there := *c
			there.zone = c.OffsetsAt(now)
			if !there.zone.IsValid() {
				t.Fatalf("%s at %s: %v", name, now, there.zone)
			}
			for at := now; at.Before(now.Add(390 * 24 * time.Hour)); at = c.Next(at) {
				if a, b := c.Next(at), there.Next(at); !a.Equal(b) {
					t.Fatalf("%s, told at %s: %s comes after %s, not %s", c, now, a, at, b)
				}
			}
		}
	}
	for _, bad := range []Offsets{nil, {1}, {1, 2, 3}, {5, 0, 5, 1}, {5, 0, 4, 1}, {0, 1 << 40}, {0, -1 << 62}, {0, math.MinInt64}} {
		assert.False(t, bad.IsValid(), bad)
	}
}
