package cron

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"time"
	_ "time/tzdata" // the host may have no time zone database

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/zonetest"
)

// The offsets that a scheduler reports are enough for others to compute its ticks for over a year.
func TestOffsetsReproduceTicks(t *testing.T) {
	const horizon = 390 * 24 * time.Hour
	hours := []string{"1", "2", "3", "*", "*/6"}
	rng := rand.New(rand.NewPCG(1, 2))
	for _, zone := range []string{
		"Europe/Berlin", "America/New_York", "Australia/Lord_Howe", "Africa/Casablanca", "Asia/Tokyo", "Antarctica/Troll",
	} {
		loc := zonetest.Embedded(t, zone)
		for range 50 {
			now := time.Unix(rng.Int64N(80*365*Day), 0)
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

// For years that a zone describes with a rule, ZoneBounds assumes 365 days: see tzset in Go's src/time/zoneinfo.go.
// The rule applies today in the embedded data, and from 2038 in databases that list every clock change until then.
func TestEveryInstantIsInsideItsPeriod(t *testing.T) {
	from, to := time.Date(2023, 1, 1, 0, 0, 0, 0, time.UTC), time.Date(2045, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, zone := range zones {
		ofHost, err := time.LoadLocation(zone)
		require.NoError(t, err)

		for source, loc := range map[string]*time.Location{"embedded": zonetest.Embedded(t, zone), "host": ofHost} {
			t.Run(zone+"/"+source, func(t *testing.T) {
				expr := Parse("@daily", loc)
				for at := from; at.Before(to); at = at.Add(12 * time.Hour) {
					p := expr.periodAt(at.Unix())

					require.LessOrEqual(t, p.start, at.Unix(), at)
					require.True(t, p.end > at.Unix(), "the period must end after the instant", at)
				}
			})
		}
	}
}

func TestTicksContinueAfterLeapYear(t *testing.T) {
	for _, zone := range []string{"Europe/Berlin", "America/New_York", "Australia/Lord_Howe"} {
		for _, year := range []int{2028, 2036, 2040, 2096} {
			t.Run(fmt.Sprint(zone, "/", year), func(t *testing.T) {
				loc := zonetest.Embedded(t, zone)
				from, to := time.Date(year, 12, 30, 0, 0, 0, 0, loc), time.Date(year+1, 1, 3, 0, 0, 0, 0, loc)
				june := time.Date(year, 6, 1, 0, 0, 0, 0, loc)

				assert.Len(t, ticksBetween(t, Parse("@hourly", loc), from, to), 4*24)
				assert.Len(t, ticksBetween(t, Parse("0 0-23 * * *", loc), from, to), 4*24)
				assert.Equal(t, Parse("0 3 1 5 *", loc).Next(june).UTC(), time.Date(year+1, 5, 1, 3, 0, 0, 0, loc).UTC())
				assert.True(t, Parse("@daily", loc).OffsetsAt(june).IsValid(), "the offsets must be valid")
			})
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
