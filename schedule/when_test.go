package schedule

import (
	"testing"
	"time"
	_ "time/tzdata" // the tests need these zones on any machine
)

func zone(t testing.TB, name string) *time.Location {
	t.Helper()
	loc, err := time.LoadLocation(name)
	if err != nil {
		t.Fatal(err)
	}
	return loc
}

func TestEvery(t *testing.T) {
	at := time.Date(2025, 6, 1, 12, 34, 56, 789, time.UTC)
	for d, want := range map[time.Duration]string{
		time.Hour:              "13:00:00.000",
		7 * time.Second:        "12:35:00.000",
		250 * time.Millisecond: "12:34:56.250",
	} {
		if got := Every(d).Next(at).Format("15:04:05.000"); got != want {
			t.Errorf("every %s: got %s, want %s", d, got, want)
		}
	}
	if got := Every(time.Hour).Next(time.Unix(-1, 0)); got.Unix() != 0 {
		t.Errorf("before 1970: got %s", got)
	}
	for _, d := range []time.Duration{0, -time.Hour, time.Millisecond, time.Second + 1} {
		if err := every(d).Check(); err == nil {
			t.Errorf("every %s is accepted", d)
		}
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
		if got := latest(counted, got, now); !got.IsZero() {
			t.Errorf("%s: got %s after the last", w, got)
		}
	}
	if calls > 2000 {
		t.Errorf("%d calls", calls)
	}
	if got := latest(stuck{}, now.Add(-time.Hour), now); !got.IsZero() {
		t.Errorf("of a When that goes back: got %s", got)
	}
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
	if got := inWords(Every(90 * time.Second)); got != "every 1m30s" {
		t.Errorf("every 90 s: %q", got)
	}
	if got := inWords(foreignWhen("full moon")); got != "" {
		t.Errorf("a program's own: %q", got)
	}
}
