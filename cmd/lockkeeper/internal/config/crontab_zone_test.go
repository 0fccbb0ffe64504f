package config

import (
	"testing"
	"testing/synctest"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/zonetest"
)

// The zone's name is UTC, and it is winter in London.
func TestCrontabComparesTimesWithTheZoneFile(t *testing.T) {
	const daily = "0 9 * * * x\n"
	for _, tt := range []struct {
		name, zoneFile, crontab string
		wantErrAt               string
		wantNotes               int
	}{
		{name: "same zone", zoneFile: "Etc/UTC", crontab: daily},
		{name: "other zone", zoneFile: "Asia/Tokyo", crontab: "@hourly x\n" + daily + daily, wantErrAt: "ann:2:1: ", wantNotes: 1},
		{name: "not due today", zoneFile: "Asia/Tokyo", crontab: "0 9 1 7 * x", wantErrAt: "ann:1:1: ", wantNotes: 1},
		{name: "on most days", zoneFile: "Asia/Tokyo", crontab: "* * 1-30 * * x", wantErrAt: "ann:1:1: ", wantNotes: 1},
		{name: "half an hour off", zoneFile: "Asia/Kolkata", crontab: "0,30,45 * * * * x", wantErrAt: "ann:1:1: ", wantNotes: 1},
		{name: "same times in both", zoneFile: "Asia/Tokyo", crontab: "*/5 * * * * x\n0 */3 * * * x"},
		{name: "differs only in summer", zoneFile: "Europe/London", crontab: daily + daily, wantNotes: 1},
		{name: "CRON_TZ above the entry", zoneFile: "Asia/Tokyo", crontab: "CRON_TZ=UTC\n" + daily},
		{name: "CRON_TZ below the entry", zoneFile: "Asia/Tokyo", crontab: daily + "CRON_TZ=UTC", wantErrAt: "ann:1:1: ", wantNotes: 1},
	} {
		t.Run(tt.name, func(t *testing.T) {
			local := zonetest.Embedded(t, tt.zoneFile)
			synctest.Test(t, func(t *testing.T) { // its clock starts on January 1
				s := mustParseCrontab(t, tt.crontab, Crontab{LocalTime: local})

				assert.Len(t, s.Notes, tt.wantNotes)
				if tt.wantErrAt == "" {
					assert.NoError(t, s.Check())
					return
				}
				assert.ErrorContains(t, s.Check(), tt.wantErrAt+"this entry's times are in UTC")
			})
		})
	}
}
