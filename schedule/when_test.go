package schedule

import (
	"testing"
	"time"
	_ "time/tzdata" // the host may have no time zone database

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func loadZone(t testing.TB, name string) *time.Location {
	t.Helper()
	loc, err := time.LoadLocation(name)
	require.NoError(t, err)
	return loc
}

func TestEveryAlignsTicksToUnixEpoch(t *testing.T) {
	now := time.Date(2025, 6, 1, 12, 34, 56, 789, time.UTC)
	next := func(interval time.Duration) string { return Every(interval).Next(now).Format("15:04:05.000") }

	assert.Equal(t, next(time.Hour), "13:00:00.000")
	assert.Equal(t, next(7*time.Second), "12:35:00.000")
	assert.Equal(t, next(250*time.Millisecond), "12:34:56.250")
	assert.Equal(t, Every(time.Hour).Next(time.Unix(-1, 0)).Unix(), 0, "before 1970")
}

func TestEveryRejectsInvalidIntervals(t *testing.T) {
	for _, interval := range []time.Duration{0, -time.Hour, time.Millisecond, time.Second + time.Nanosecond} {
		assert.Error(t, every(interval).Check(), interval)
	}
}

func TestLatestDoesNotVisitEveryTick(t *testing.T) {
	now := time.Date(2025, 6, 1, 12, 34, 56, 0, time.UTC)
	calls := 0
	for _, when := range []When{
		Every(100 * time.Millisecond), Every(time.Hour), Cron("*/5 3 * * *", time.UTC), Cron("0 0 1 1 *", time.UTC),
	} {
		t.Run(when.String(), func(t *testing.T) {
			counted := countingWhen{When: when, calls: &calls}

			got := latest(counted, now.AddDate(-10, 0, 0), now)

			assert.NotEqual(t, got.UTC(), time.Time{})
			assert.LessOrEqual(t, got.Sub(now), 0, "the tick must be due")
			assert.Greater(t, when.Next(got).Sub(now), 0, "the following tick must not be due")
			assert.Equal(t, latest(counted, got, now), time.Time{})
		})
	}

	assert.LessOrEqual(t, calls, 2000)
	assert.Equal(t, latest(backwardWhen{}, now.Add(-time.Hour), now), time.Time{})
}

// A countingWhen counts the calls of Next.
type countingWhen struct {
	When
	calls *int
}

func (c countingWhen) Next(after time.Time) time.Time {
	*c.calls++
	return c.When.Next(after)
}

// backwardWhen breaks the contract of When by returning an earlier time.
type backwardWhen struct{}

func (backwardWhen) Next(after time.Time) time.Time { return after.Add(-time.Minute) }
func (backwardWhen) String() string                 { return "backward" }

func TestInWordsDescribesOnlyBuiltInWhens(t *testing.T) {
	assert.Equal(t, inWords(Every(90*time.Second)), "every 1m30s")
	assert.Equal(t, inWords(foreignWhen("full moon")), "")
}
