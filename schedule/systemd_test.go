package schedule_test

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/binarytest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
	"github.com/lockkeeper/lockkeeper/schedule"
)

var (
	// calendarRow matches an OnCalendar expression, the CronJob's schedule if it has one, and our cron expression.
	calendarRow = regexp.MustCompile("(?m)^\\| `OnCalendar=([^`]+)` \\|(?: `schedule: \"(.+?)\"`)? \\| `cron: \"(.+)\"` \\|$")

	calendarElapse = regexp.MustCompile(`(?:Next elapse|#\d+): \w+ (\S+ \S+) UTC`)
)

// systemd itself is the reference. For skipped times, see also https://github.com/systemd/systemd/issues/5595.
func TestTimerRecipeCalendarsMatchSystemd(t *testing.T) {
	testcost.Long(t, "the comparison with systemd")
	binarytest.RequireProgram(t, "systemd-analyze")
	guide, err := os.ReadFile("../docs/guides/schedule.md")
	require.NoError(t, err)

	rows := calendarRow.FindAllStringSubmatch(string(guide), -1)
	require.Greater(t, len(rows), 0)
	require.Equal(t, len(rows), strings.Count(string(guide), "`OnCalendar="))

	berlin, err := time.LoadLocation("Europe/Berlin")
	require.NoError(t, err)
	start := time.Date(2027, 3, 27, 12, 0, 0, 0, berlin) // the next night has no 02:30

	for _, row := range rows {
		calendar, kubernetes, cron := row[1], row[2], row[3]
		if kubernetes != "" {
			assert.Equal(t, kubernetes, cron)
		}

		when, tick := schedule.Cron(cron, berlin), start
		for _, want := range systemdElapses(t, calendar, start) {
			tick = when.Next(tick)
			require.Equal(t, tick.UTC().Format(time.DateTime), want, calendar)
		}
	}

	t.Run("only Lockkeeper runs a time that the clock change skips", func(t *testing.T) {
		assert.Equal(t, systemdElapses(t, "02:30", start)[0], "2027-03-29 00:30:00")
		assert.Equal(t, schedule.Cron("30 2 * * *", berlin).Next(start).UTC().Format(time.DateTime), "2027-03-28 01:00:00")
	})
}

// systemdElapses returns the UTC times after start at which a timer in start's time zone elapses.
func systemdElapses(t *testing.T, calendar string, start time.Time) (times []string) {
	t.Helper()
	const iterations = 200 // even a weekday timer passes both clock changes
	cmd := exec.Command("systemd-analyze", "calendar", fmt.Sprint("--iterations=", iterations),
		fmt.Sprint("--base-time=@", start.Unix()), calendar+" "+start.Location().String())
	cmd.Env = append(os.Environ(), "TZ=UTC", "SYSTEMD_COLORS=0")
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, string(out))

	for _, match := range calendarElapse.FindAllStringSubmatch(string(out), -1) {
		times = append(times, match[1])
	}
	require.Equal(t, len(times), iterations, string(out))
	return times
}
