package config

import (
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestErrorsHidePasswords(t *testing.T) {
	const job = "schedule: s\njobs:\n  - name: a\n    every: 1h\n    "
	for name, tt := range map[string]struct{ setting, want string }{
		"assignment":            {setting: "env: {A=secret}", want: `5:11: env: expected "NAME: value"`},
		"assignment with colon": {setting: "env: {A=secret: b}", want: `5:11: env: expected "NAME: value"`},
		"no separator":          {setting: "env: {A secret}", want: `5:11: env: expected "NAME: value"`},
		"unquoted comma":        {setting: "env: {A: b,secret}", want: `5:16: env: expected "NAME: value"`},
		"alias":                 {setting: "env: {A: *secret}", want: "a value that begins with * must be quoted"},
		"command as a string":   {setting: "run: redis-cli -a secret", want: `replace "run" with "shell"`},
		"continued value":       {setting: "  PGPASSWORD=secret", want: `invalid duration "1h PGPASSWORD=***"`},
		"URL as a key":          {setting: "mysql://u:secret@h: x", want: `unknown key "mysql://u:***@h"`},
		"long URL":              {setting: "timezone: mysql://u:" + strings.Repeat("secret", 500) + "@h", want: "u:***@h"},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := ParseSchedule([]byte(job+tt.setting), "x")

			require.ErrorContains(t, err, tt.want)
			assert.NotContains(t, err.Error(), "secret")
		})
	}

	t.Run("crontab with a missing field", func(t *testing.T) {
		_, err := ParseCrontab([]byte("CRON_TZ=UTC\n* * * * PGPASSWORD=secret psql"), "x", Crontab{Name: "s"})

		require.ErrorContains(t, err, `day of the week "PGPASSWORD=***"`)
		assert.NotContains(t, err.Error(), "secret")
	})
}
