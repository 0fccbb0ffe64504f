package config

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestOneOffTimes(t *testing.T) {
	const berlin = "timezone: Europe/Berlin, "
	for _, tt := range []struct{ name, settings, want, wantErr string }{
		{name: "local time", settings: berlin + "at: 2027-03-01 09:00", want: "2027-03-01T08:00:00Z"},
		{name: "local time with seconds", settings: berlin + "at: 2040-07-01T09:00:30", want: "2040-07-01T07:00:30Z"},
		{name: "UTC offset wins", settings: berlin + "at: 2027-03-01 09:00 -05:00", want: "2027-03-01T14:00:00Z"},
		{name: "offset without a colon", settings: berlin + "at: 2027-03-01 09:00 +0200", want: "2027-03-01T07:00:00Z"},
		{name: "output of date +%FT%T%z", settings: "at: 2027-03-01T09:00:00-0330", want: "2027-03-01T12:30:00Z"},
		{name: "UTC", settings: berlin + "at: 2027-03-01 09:00 UTC", want: "2027-03-01T09:00:00Z"},
		{name: "lowercase UTC", settings: "at: 2027-03-01t09:00:30utc", want: "2027-03-01T09:00:30Z"},
		{name: "both UTC and an offset", settings: "at: 2027-03-01 09:00 +0200 UTC", wantErr: "invalid time"},
		{name: "other abbreviation", settings: berlin + "at: 2027-03-01 09:00 CST", wantErr: "invalid time"},
		{name: "RFC 3339", settings: "at: 2027-03-01T09:00:00.5Z", want: "2027-03-01T09:00:00.5Z"},
		{name: "just after a clock change", settings: berlin + "at: 2027-03-28 03:00", want: "2027-03-28T01:00:00Z"},
		{name: "skipped time", settings: berlin + "at: 2027-03-28 02:30", wantErr: "doesn't exist in Europe/Berlin"},
		{name: "repeated time", settings: berlin + "at: 2027-10-31 02:30", wantErr: "use 2027-10-31T02:30:00+02:00 or 2027-10-31T02:30:00+01:00"},
		{name: "no time zone", settings: "at: 2027-03-01 09:00", wantErr: "no time zone is set"},
		{name: "date only", settings: berlin + "at: 2027-03-01", wantErr: "use a date and time"},
		{name: "time only", settings: `at: "09:00"`, wantErr: `replace "at" with cron: "0 9 * * *"`},
		{name: "time with seconds", settings: "at: 2:30:00", wantErr: `cron: "30 2 * * *"`},
		{name: "12-hour clock", settings: "at: 9:15 pm", wantErr: `cron: "15 21 * * *"`},
		{name: "time and interval", settings: "every: 24h, at: 9am", wantErr: `replace "at" and "every" with cron: "0 9 * * *"`},
		{name: "weekday and time", settings: "at: Monday 09:00", wantErr: `"cron" for a recurring job`},
		{name: "Unix time", settings: "at: 1803888000", wantErr: "use a date and time"},
		{name: "zero time", settings: "at: 0001-01-01T00:00:00Z", wantErr: "after the Unix epoch"},
		{name: "jitter", settings: "at: 2027-03-01T09:00Z, jitter: 1m", wantErr: "can't have jitter"},
		{name: "interval too", settings: "at: 2027-03-01T09:00Z, every: 1h", wantErr: "either every or at, not both"},
		{name: "no times", settings: "leader: true", wantErr: `"at" to run once`},
		{name: "year in a cron expression", settings: berlin + "cron: 0 9 1 3 * 2027", wantErr: "(at: 2027-03-01 09:00) to run once"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s, err := ParseSchedule([]byte("schedule: s\njobs: [{name: j, shell: x, "+tt.settings+"}]"), "s.yaml")

			if tt.wantErr != "" {
				assert.ErrorContains(t, err, tt.wantErr)
				return
			}
			require.NoError(t, err)
			assert.Equal(t, s.Jobs[0].When.String(), "at "+tt.want)
		})
	}
}
