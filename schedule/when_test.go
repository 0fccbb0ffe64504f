package schedule

import (
	"testing"
	"time"
	_ "time/tzdata" // the tests need these zones on any machine

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func zone(t testing.TB, name string) *time.Location {
	t.Helper()
	loc, err := time.LoadLocation(name)
	require.NoError(t, err)
	return loc
}

func TestEvery(t *testing.T) {
	at := time.Date(2025, 6, 1, 12, 34, 56, 789, time.UTC)
	for d, want := range map[time.Duration]string{
		time.Hour:              "13:00:00.000",
		7 * time.Second:        "12:35:00.000",
		250 * time.Millisecond: "12:34:56.250",
	} {
		assert.Equal(t, Every(d).Next(at).Format("15:04:05.000"), want, d)
	}
	got := Every(time.Hour).Next(time.Unix(-1, 0))
	assert.Equal(t, got.Unix(), 0, "before 1970", got)
	for _, d := range []time.Duration{0, -time.Hour, time.Millisecond, time.Second + 1} {
		assert.Error(t, every(d).Check(), d)
	}
}

// Even after a long time, latest does not walk through all ticks.
func TestLatest(t *testing.T) {
	now := time.Date(2025, 6, 1, 12, 34, 56, 0, time.UTC)
	calls := 0
	for _, w := range []When{Every(100 * time.Millisecond), Every(time.Hour), Cron("*/5 3 * * *", time.UTC), Cron("0 0 1 1 *", time.UTC)} {
		counted := counting{w, &calls}
		got := latest(counted, now.AddDate(-10, 0, 0), now)
		if got.IsZero() || got.After(now) || !w.Next(got).After(now) {
			t.Errorf("%s: got %s", w, got)
		}
		got = latest(counted, got, now)
		assert.True(t, got.IsZero(), w, got)
	}
	assert.LessOrEqual(t, calls, 2000)
	got := latest(stuck{}, now.Add(-time.Hour), now)
	assert.True(t, got.IsZero(), "of a When that goes back", got)
}

type counting struct {
	When
	calls *int
}

func (c counting) Next(after time.Time) time.Time {
	*c.calls++
	return c.When.Next(after)
}

// stuck breaks the contract of a When: it goes back.
type stuck struct{}

func (stuck) Next(after time.Time) time.Time { return after.Add(-time.Minute) }

func (stuck) String() string { return "stuck" }

func TestInWords(t *testing.T) {
	assert.Equal(t, inWords(Every(90*time.Second)), "every 1m30s", "every 90 s")
	assert.Equal(t, inWords(foreignWhen("full moon")), "", "a program's own")
}
