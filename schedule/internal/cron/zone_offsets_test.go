package cron

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// The offsets that a scheduler reports are enough for others to compute its ticks for over a year.
func TestOffsetsReproduceTicks(t *testing.T) {
	const horizon = 390 * 24 * time.Hour
	hours := []string{"1", "2", "3", "*", "*/6"}
	rng := rand.New(rand.NewPCG(1, 2))
	for _, zone := range []string{
		"Europe/Berlin", "America/New_York", "Australia/Lord_Howe", "Africa/Casablanca", "Asia/Tokyo", "Antarctica/Troll",
	} {
		loc := loadZone(t, zone)
		for range 50 {
			now := time.Unix(rng.Int64N(40*365*Day), 0)
			original := Parse(fmt.Sprintf("%d %s * * *", rng.IntN(60), hours[rng.IntN(len(hours))]), loc)

			remote := *original
			remote.zone = original.OffsetsAt(now)

			require.True(t, remote.zone.IsValid(), "the offsets must be valid", zone, now, remote.zone)
			for at := now; at.Before(now.Add(horizon)); at = original.Next(at) {
				if got, want := remote.Next(at), original.Next(at); !got.Equal(want) {
					t.Fatalf("%s with offsets as of %s: Next(%s) = %s, want %s", original, now, at, got, want)
				}
			}
		}
	}
}

func TestMalformedOffsetsAreInvalid(t *testing.T) {
	for name, offsets := range map[string]Offsets{
		"empty":                nil,
		"time without offset":  {1},
		"odd length":           {1, 2, 3},
		"repeated time":        {5, 0, 5, 1},
		"decreasing time":      {5, 0, 4, 1},
		"huge offset":          {0, 1 << 40},
		"huge negative offset": {0, -1 << 62},
		"negation overflows":   {0, math.MinInt64},
	} {
		t.Run(name, func(t *testing.T) { assert.False(t, offsets.IsValid(), offsets) })
	}
}
