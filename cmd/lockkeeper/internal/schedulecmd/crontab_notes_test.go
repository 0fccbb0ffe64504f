package schedulecmd

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/config"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestCopiedZoneFileIsNoted(t *testing.T) {
	t.Parallel()
	const zones, entry = "/usr/share/zoneinfo/", "30 2 * * * report\n"
	if _, err := os.Stat(zones); err != nil {
		t.Skip("tzdata is not installed")
	}
	winter := time.Date(2026, time.January, 1, 0, 0, 0, 0, time.UTC)
	tests := []struct {
		name, zoneFile, crontab string
		wantNotes               int
	}{
		{name: "same zone", zoneFile: "Etc/UTC", crontab: entry},
		{name: "no file", zoneFile: "missing", crontab: entry},
		{name: "other zone", zoneFile: "Asia/Shanghai", crontab: entry + entry, wantNotes: 1},
		{name: "differs only in summer", zoneFile: "Europe/London", crontab: entry, wantNotes: 1},
		{name: "CRON_TZ above the entry", zoneFile: "Asia/Shanghai", crontab: "CRON_TZ=UTC\n" + entry},
		{name: "CRON_TZ below the entry", zoneFile: "Asia/Shanghai", crontab: entry + "CRON_TZ=UTC\n", wantNotes: 1},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			s, err := config.ParseCrontab([]byte(tt.crontab), "app", config.Crontab{Name: "app", Location: time.UTC})
			require.NoError(t, err)

			noteIgnoredZoneFile(s, zones+tt.zoneFile, winter)

			assert.Len(t, s.Notes, tt.wantNotes)
		})
	}
}

func TestMissingHomeIsNotedByCheckAndAtStartup(t *testing.T) {
	t.Parallel()
	missing := filepath.Join(t.TempDir(), "missing")
	file := clitest.WriteFile(t, "app.crontab", "CRON_TZ=UTC\nHOME=/\n@yearly true 1\nHOME="+missing+"\n@yearly true 2\n@yearly true 3\n")

	check := clitest.Run(t, "schedule", "check", "--crontab", file)
	scheduler := clitest.Start(t, nil, "schedule", "run", "--crontab", file, "--redis", redistest.Start(t).URL())

	check.Assert(t, cli.ExitOK, `app.crontab:5: entries with HOME="`+missing+`" run in /`, "")
	assert.Equal(t, strings.Count(check.Stdout, "note:"), 1)
	scheduler.WaitForLog("app.crontab:5: entries with HOME=")
}

// For Capistrano's layout, see https://capistranorb.com/documentation/getting-started/structure/.
func TestCheckNotesReleaseDirectoryOnce(t *testing.T) {
	t.Parallel()
	entries := func(dir string) string {
		return "0 3 * * * cd " + dir + " && rake purge\n0 4 * * * cd " + dir + " && rake mail\n"
	}
	for _, tt := range []struct {
		name, crontab string
		wantNotes     int
	}{
		{name: "timestamp", crontab: entries("/srv/app/releases/20270104120000"), wantNotes: 1},
		{name: "timestamp with a separator", crontab: entries("/srv/releases/20270104-120000/web"), wantNotes: 1},
		{name: "commit", crontab: entries("/srv/releases/" + strings.Repeat("0a", 20)), wantNotes: 1},
		{name: "symlink", crontab: entries("/srv/app/current")},
		{name: "year", crontab: entries("/srv/releases/2027")},
		{name: "variable line", crontab: "APP=/srv/app/releases/20270104120000\n" + entries("$APP")},
	} {
		t.Run(tt.name, func(t *testing.T) {
			file := clitest.WriteFile(t, "app.crontab", "CRON_TZ=UTC\n"+tt.crontab)

			r := clitest.Run(t, "schedule", "check", "--crontab", file)

			r.Assert(t, cli.ExitOK, "", "")
			assert.Equal(t, strings.Count(r.Stdout, `such as the "current" symlink`), tt.wantNotes, r.Stdout)
			assert.NotContains(t, r.Stdout, "warning")
		})
	}
}
